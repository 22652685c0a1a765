// Words each step of the check for a bidder, without jargon.
import {
  PROTOCOLS,
  SLOW_ROUND_TRIP_MS,
  isUnsteady,
  obstacleOf,
  protocolInUse,
  secondsText,
  videoObstacleOf,
} from './check-verdict.js';

/** @import { Device, PlaybackResult, Results, RoomResult, ServerResult } from './check-types.js' */
/** @import { Step, StepName } from './check-types.js' */
/** @import { Obstacle } from './check-verdict.js' */
/** @typedef {Omit<Step, 'title'>} Outcome */

/** @type {Record<StepName, string>} */
const TITLES = {
  server: 'Reaching the server',
  room: 'Connection for bids',
  webrtc: 'Fastest video',
  http: 'Standard video',
  native: 'Backup video',
};

/** @type {Record<Obstacle, string>} */
const UNTESTED = {
  'no-token': 'Not tested: it needs your personal link.',
  expired: 'Not tested: your link has expired.',
  refused: 'Not tested: your link does not allow it.',
  'in-use': 'Not tested: your link is in use elsewhere.',
  unpaid: 'Not tested: it needs a ticket.',
  busy: 'Not tested: the server is busy.',
  autoplay: 'Not tested: the browser did not let it start.',
  'not-live': 'Not tested yet: the stream is not live.',
};

/**
 * @param {Device} device
 * @returns {Outcome}
 */
function describeBrowser({ protocols, hasH264 }) {
  if (!PROTOCOLS.some((protocol) => protocols[protocol])) return { tone: 'bad', text: 'Cannot play live video.' };
  if (!hasH264) return { tone: 'warn', text: 'Lacks the usual video format.' };
  return { tone: 'good', text: 'Has what live video needs.' };
}

/**
 * @param {ServerResult | RoomResult} result
 * @returns {Outcome}
 */
function describeConnection({ failure, roundTripMs = 0 }) {
  if (failure) return { tone: 'bad', text: 'Does not get through.' };
  const tone = roundTripMs > SLOW_ROUND_TRIP_MS ? 'warn' : 'good';
  return { tone, text: `Answers in ${secondsText(roundTripMs)}.` };
}

/**
 * @param {PlaybackResult} playback
 * @param {boolean} playsOtherwise whether another protocol works
 * @returns {Outcome}
 */
function describePlayback(playback, playsOtherwise) {
  if (playback.failure && playsOtherwise) return { tone: 'warn', text: 'Does not play here, but another kind does.' };
  if (playback.failure) return { tone: 'bad', text: 'Does not play here.' };
  if (isUnsteady(playback)) return { tone: 'warn', text: 'Plays, but stops now and then.' };
  if (playback.isAudioOnly) return { tone: 'good', text: 'Plays. The stream has only audio.' };
  if (!playback.latencyMs) return { tone: 'good', text: 'Plays.' };
  return { tone: 'good', text: `Plays, ${secondsText(playback.latencyMs)} behind live.` };
}

/**
 * @param {StepName} name
 * @param {Results} results
 * @param {string | null} running
 * @returns {Outcome}
 */
function describe(name, results, running) {
  if (name === running) return { tone: 'busy', text: 'Testing…' };
  const isConnection = name === 'server' || name === 'room';
  if (!isConnection && !results.device.protocols[name]) return { tone: '', text: 'This browser does not have it.' };

  const result = results[name];
  if (!result && running) return { tone: '', text: 'Waiting' };
  const obstacle = result ? obstacleOf(result.failure) : videoObstacleOf(results);
  if (obstacle) return { tone: '', text: UNTESTED[obstacle] };
  if (!result) return { tone: '', text: 'Not tested.' };
  return isConnection ? describeConnection(result) : describePlayback(result, protocolInUse(results) !== null);
}

/**
 * @param {Results} results
 * @param {string | null} running the step under way; null once the check has ended
 * @returns {Step[]}
 */
export function stepsOf(results, running) {
  /** @type {StepName[]} */
  const names = ['server', 'room', 'webrtc', 'http'];
  // Nobody need miss the browser's own HLS.
  if (results.device.protocols.native) names.push('native');
  const steps = names.map((name) => ({ title: TITLES[name], ...describe(name, results, running) }));
  return [{ title: 'Your browser', ...describeBrowser(results.device) }, ...steps];
}
