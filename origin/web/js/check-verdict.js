// Decides from a check's results whether the device and its network will do, and words that for a bidder.

/** @import { Failure, PlaybackResult, Protocol, Results, Verdict } from './check-types.js' */
/** @typedef {keyof typeof OBSTACLES} Obstacle what keeps a check from telling, and is not the device's fault */

/**
 * In the order in which the player tries them.
 * @type {Protocol[]}
 */
export const PROTOCOLS = ['webrtc', 'http', 'native'];

/** Video that is this much later than its target latency, or than live, puts a bidder behind the others. */
const LATE_MS = 1500;
/** Video by HTTP that comes this near its target latency is as early as everybody's. */
const ON_TARGET_MS = 250;
const FREEZE_MS = 2000;
/** One stall is usual while a player finds its buffer. */
const STALLS_MAX = 1;
export const SLOW_ROUND_TRIP_MS = 600;

const OTHER_NETWORK = 'Switch between Wi-Fi and mobile data, and turn off any VPN. Then check again.';
const OTHER_BROWSER = 'Update this browser, or open this link in Safari, Chrome or Firefox.';
const BETTER_SIGNAL = 'Move closer to your Wi-Fi or try mobile data, and stop other downloads.';
const BID_EARLY = 'Go by the price on the page, not by the video, and bid early.';
const SEND_REPORT = 'If that does not help, send the report below to the organiser.';
const NEW_LINK = 'Ask the organiser for a new link, and open it on this device.';

const OBSTACLES = {
  'no-token': {
    summary: 'This check needs your personal link.',
    advice: ['Open the link that the organiser sent you. If you have none, ask for one.'],
  },
  expired: { summary: 'Your link has expired.', advice: [NEW_LINK] },
  refused: {
    summary: 'The server does not accept your link.',
    advice: ['If you copied the link, make sure that you have all of it.', NEW_LINK],
  },
  'in-use': {
    summary: 'Your link is already in use in another tab or on another device.',
    advice: ['Close it there, wait ten seconds, and check again.'],
  },
  unpaid: { summary: 'The video needs a ticket.', advice: ['Get your ticket, then check again.'] },
  busy: {
    summary: 'The server is full or busy. That is not the fault of your device.',
    advice: ['Check again in a few minutes.'],
  },
  autoplay: {
    summary: 'This browser did not let the video start.',
    advice: ['Turn off Low Power Mode or the battery saver, then press “Check again”.'],
  },
  'not-live': {
    summary: 'The stream is not live, so the video could not be tested.',
    advice: ['Keep this page open: it tests the video when the stream starts. Or come back then.'],
  },
};

/** @type {Partial<Record<string, Obstacle>>} */
const OBSTACLE_BY_CODE = {
  'token-required': 'no-token',
  'token-expired': 'expired',
  'token-invalid': 'refused',
  'not-allowed': 'refused',
  kicked: 'refused',
  'payment-required': 'unpaid',
  overloaded: 'busy',
  'access-unavailable': 'busy',
  'autoplay-blocked': 'autoplay',
  'not-live': 'not-live',
  'stream-ended': 'not-live',
};

/** Failures that another network does not mend. */
const BROWSER_FAILURES = ['unsupported', 'no-frames', 'no-licence', 'blocked-by-policy'];
/** Failures that another browser does not mend. */
const NETWORK_FAILURES = ['unreachable', 'offline', 'media-unreachable', 'no-start'];

/**
 * Null for a failure of the device or its network, and for an unknown code.
 * @param {Failure | undefined} failure
 * @returns {Obstacle | null}
 */
export function obstacleOf(failure) {
  if (!failure) return null;
  if (failure.code === 'not-allowed' && failure.reason.includes('max_sessions')) return 'in-use';
  return OBSTACLE_BY_CODE[failure.code] ?? null;
}

/**
 * The obstacle that the last trial has met, if any.
 * @param {Results} results
 */
export function videoObstacleOf(results) {
  const obstacles = PROTOCOLS.map((protocol) => obstacleOf(results[protocol]?.failure));
  return obstacles.filter(Boolean).pop() ?? null;
}

/**
 * The protocol by which the player would play here; null if none.
 * @param {Results} results
 */
export function protocolInUse(results) {
  const working = PROTOCOLS.find((protocol) => results[protocol] && !results[protocol].failure);
  // The player turns to the browser's own HLS only if Media Source Extensions are missing, or lack the codec.
  const staysWithHttp = results.http && results.http.failure?.code !== 'unsupported';
  if (working === 'native' && staysWithHttp) return null;
  return working ?? null;
}

/** @param {PlaybackResult} playback */
export function isUnsteady({ stalls = 0, reconnects = 0, freezeMs = 0, keyframesOnly = false, notices = [] }) {
  const interruptions = stalls + reconnects;
  return interruptions > STALLS_MAX || freezeMs > FREEZE_MS || keyframesOnly || notices.includes('slow-connection');
}

/**
 * @param {Protocol} protocol
 * @param {PlaybackResult} playback
 */
function isLate(protocol, { latencyMs = null, targetMs = null }) {
  if (protocol === 'webrtc') return (latencyMs ?? 0) > (targetMs ?? 0) + LATE_MS;
  if (latencyMs === null || targetMs === null) return true;
  return latencyMs > targetMs + ON_TARGET_MS;
}

/** @param {number} milliseconds */
export function secondsText(milliseconds) {
  if (milliseconds < 100) return 'under 0.1 seconds';
  return `${(milliseconds / 1000).toFixed(1)} seconds`;
}

/**
 * @param {string} summary
 * @param {string[]} advice
 * @returns {Verdict}
 */
function willNotDo(summary, advice) {
  return { grade: 'bad', headline: 'This will not work yet', summary, advice: [...advice, SEND_REPORT] };
}

/**
 * @param {Obstacle} obstacle
 * @param {Results} results
 * @returns {Verdict}
 */
function cannotTell(obstacle, { device, room }) {
  const { summary, advice } = OBSTACLES[obstacle];
  const sentences = [summary];
  if (room && !room.failure) sentences.push('The connection for bids works.');
  const warnings = device.hasH264 ? [] : [`This browser lacks the usual video format. ${OTHER_BROWSER}`];
  return {
    grade: 'unknown',
    headline: 'We cannot tell yet',
    summary: sentences.join(' '),
    advice: [...warnings, ...advice],
  };
}

/** @param {Results} results */
function withoutVideo(results) {
  const code = (results.http ?? results.native ?? results.webrtc)?.failure?.code ?? '';
  const advice = [];
  if (!BROWSER_FAILURES.includes(code)) advice.push(OTHER_NETWORK);
  if (!NETWORK_FAILURES.includes(code)) advice.push(OTHER_BROWSER);
  return willNotDo('The video does not play on this device and network.', advice);
}

/**
 * What makes a working device slower than it could be.
 * @param {Protocol} protocol
 * @param {Results} results
 */
function drawbacksOf(protocol, results) {
  const playback = results[protocol] ?? {};
  const drawbacks = [];
  if (isLate(protocol, playback)) {
    const delay = playback.latencyMs ? secondsText(playback.latencyMs) : 'a few seconds';
    const media = playback.isAudioOnly ? 'audio' : 'video';
    drawbacks.push({ text: `The ${media} is ${delay} behind live.`, advice: [BID_EARLY, ...remediesOf(results)] });
  }
  if (isUnsteady(playback)) drawbacks.push({ text: 'Playback stops now and then.', advice: [BETTER_SIGNAL] });
  if ((results.room?.roundTripMs ?? 0) > SLOW_ROUND_TRIP_MS) {
    drawbacks.push({ text: 'Your bids take a moment to arrive.', advice: [BID_EARLY, BETTER_SIGNAL] });
  }
  return drawbacks;
}

/**
 * What may bring late video nearer to live.
 * @param {Results} results
 */
function remediesOf({ webrtc }) {
  if (!webrtc) return [OTHER_BROWSER];
  if (!webrtc.failure) return [BETTER_SIGNAL];
  // Other failures of WebRTC mostly lie with the stream's codec or with the node.
  const isBlocked = NETWORK_FAILURES.includes(webrtc.failure.code);
  return isBlocked ? [`This network seems to block the fastest video. ${OTHER_NETWORK}`] : [];
}

/**
 * @param {Protocol} protocol
 * @param {Results} results
 * @returns {Verdict}
 */
function willDo(protocol, results) {
  const { room, hasToken } = results;
  const mayBid = Boolean(room?.rights?.includes('bid'));
  const notes = [];
  if (results[protocol]?.isAudioOnly) notes.push('The stream has only audio now, so video was not tested.');
  if (room?.failure || (hasToken && !mayBid)) {
    notes.push('Your link does not let you bid. That is not the fault of your device: to bid, ask the organiser.');
  }

  const drawbacks = drawbacksOf(protocol, results);
  if (drawbacks.length === 0) {
    const summary = `You can ${mayBid ? 'follow the stream and bid' : 'follow the stream'} on this device and network.`;
    return { grade: 'good', headline: 'This device will do', summary, advice: notes };
  }
  const advice = new Set(drawbacks.flatMap((drawback) => drawback.advice));
  return {
    grade: 'slower',
    headline: 'This device will do, but is slower',
    summary: drawbacks.map(({ text }) => text).join(' '),
    advice: [...advice, ...notes],
  };
}

/**
 * @param {Results} results those of a check that has ended
 * @returns {Verdict}
 */
export function verdictOf(results) {
  const { device, server, room } = results;
  if (!PROTOCOLS.some((protocol) => device.protocols[protocol])) {
    return willNotDo('This browser cannot play live video.', [OTHER_BROWSER]);
  }
  if (server?.failure?.code === 'offline') {
    return willNotDo('This device is offline.', ['Connect to Wi-Fi or mobile data, then check again.']);
  }
  if (server?.failure) return willNotDo('This device cannot reach the server.', [OTHER_NETWORK]);

  const roomObstacle = obstacleOf(room?.failure);
  if (room?.failure && !roomObstacle) {
    return willNotDo('The connection for bids does not get through, so you could not bid.', [OTHER_NETWORK]);
  }

  const protocol = protocolInUse(results);
  if (!protocol) {
    const obstacle = videoObstacleOf(results);
    return obstacle ? cannotTell(obstacle, results) : withoutVideo(results);
  }
  if (roomObstacle === 'busy' || roomObstacle === 'expired') return cannotTell(roomObstacle, results);
  return willDo(protocol, results);
}
