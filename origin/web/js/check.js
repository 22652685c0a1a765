// The page that checks whether a device and its network will do. `docs/device-check.md` describes it.
import { parseDuration } from '../sdk/source.js';
import { playerAttributes, streamOfPage } from './address.js';
import { keepScreenOn } from './awake.js';
import { inspectDevice } from './check-device.js';
import { reportOf } from './check-report.js';
import { CheckRun } from './check-run.js';
import { stepsOf } from './check-steps.js';
import { PROTOCOLS, protocolInUse, verdictOf, videoObstacleOf } from './check-verdict.js';
import { copy, element, find, setText } from './ui.js';

/** @import { Step, Subject, Verdict } from './check-types.js' */
/** @import { Tone } from './ui.js' */

/** @type {Record<Verdict['grade'], Tone>} */
const TONES = { good: 'good', slower: 'warn', bad: 'bad', unknown: '' };
const INVITATION = {
  headline: 'Will this device do?',
  summary:
    'Use the device and the network that you will use on the day. The check takes about 20 seconds, and places no bid.',
};
const UNDER_WAY = { headline: 'Checking…', summary: 'Keep this page in front until the result appears.' };
const BROKEN = { headline: 'The check could not finish', advice: ['Update this browser, or try another one.'] };

const subject = subjectOfPage();
const video = find('video', HTMLVideoElement);
const startButton = find('#start');
const copyButton = find('#copy');
const report = find('#report', HTMLTextAreaElement);
/** Ends the current check, or its wait for the stream. */
let current = new AbortController();
let finished = Promise.resolve();

/** @returns {Subject} */
function subjectOfPage() {
  const stream = streamOfPage('check');
  const attributes = playerAttributes(stream, new URLSearchParams(window.location.search));
  return {
    stream,
    src: attributes.src,
    token: attributes.token,
    servers: attributes.servers?.split(',') ?? [],
    targetLatency: parseDuration(attributes['target-latency']),
  };
}

/**
 * @param {{headline: string, summary: string, advice?: string[]}} words
 * @param {Tone} tone
 */
function showVerdict({ headline, summary, advice = [] }, tone) {
  find('#verdict').dataset.tone = tone;
  setText('#headline', headline);
  setText('#summary', summary);
  const list = find('#advice');
  list.replaceChildren(...advice.map((text) => element('li', {}, text)));
  list.hidden = advice.length === 0;
}

/** @param {Step} step */
function stepItem({ title, text, tone }) {
  const mark = element('span', { class: 'mark', 'aria-hidden': 'true' });
  const outcome = element('span', { class: 'note' }, text);
  return element('li', { 'data-tone': tone }, mark, element('strong', {}, title), outcome);
}

/** @param {CheckRun} run */
function showSteps({ results, step }) {
  const list = find('#steps');
  list.replaceChildren(...stepsOf(results, step).map(stepItem));
  list.hidden = false;
  // Phones do not play muted video that is out of sight.
  find('#preview').hidden = !PROTOCOLS.some((protocol) => protocol === step);
}

/** @param {CheckRun} run */
function showResults(run) {
  const verdict = verdictOf(run.results);
  const page = window.location.origin + window.location.pathname;
  showVerdict(verdict, TONES[verdict.grade]);
  showSteps(run);
  startButton.textContent = 'Check again';
  report.value = reportOf(run.results, { page, token: subject.token, time: new Date() });
  find('#support').hidden = false;
}

/**
 * Checks, and checks again whenever a stream that was not live starts.
 * @param {AbortSignal} signal
 */
async function check(signal) {
  for (;;) {
    showVerdict(UNDER_WAY, 'busy');
    startButton.textContent = 'Start over';
    find('#support').hidden = true;
    const results = { device: inspectDevice(video), hasToken: Boolean(subject.token) };
    const run = new CheckRun(subject, results, { video, signal, onChange: () => showSteps(run) });
    await run.run();
    showResults(run);

    const awaitsStream = !protocolInUse(results) && videoObstacleOf(results) === 'not-live';
    if (!awaitsStream) return;
    await run.awaitStream();
  }
}

/**
 * @param {Promise<void>} previous the check before, which must release the video and its session first
 * @param {AbortSignal} signal
 */
async function checkAfter(previous, signal) {
  await previous;
  keepScreenOn(true);
  try {
    await check(signal);
  } catch (error) {
    if (!signal.aborted) showVerdict({ ...BROKEN, summary: String(error) }, 'bad');
  } finally {
    keepScreenOn(false);
  }
}

startButton.addEventListener('click', () => {
  current.abort();
  current = new AbortController();
  // A `play()` during the tap lets this element play later, also in Low Power Mode. It rejects for want of a source.
  video.play().catch(() => null);
  video.pause();
  startButton.classList.remove('main');
  finished = checkAfter(finished, current.signal);
});
copyButton.addEventListener('click', () => copy(report.value, copyButton));

showVerdict(INVITATION, 'busy');
startButton.hidden = false;
