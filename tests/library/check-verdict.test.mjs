// What the device check tells a bidder, and what its report holds.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { reportOf } from '../../origin/web/js/check-report.js';
import { stepsOf } from '../../origin/web/js/check-steps.js';
import { verdictOf } from '../../origin/web/js/check-verdict.js';

const DEVICE = {
  protocols: { webrtc: true, http: true, native: true },
  hasH264: true,
  details: { 'Wake lock': false },
};
const GOOD = {
  device: DEVICE,
  hasToken: true,
  server: { node: 'a', roundTripMs: 30 },
  room: { rights: ['read', 'bid'], roundTripMs: 30 },
  webrtc: { latencyMs: 150 },
  http: { latencyMs: 900 },
  native: { latencyMs: 3000 },
};

const failed = (code, reason = '') => ({ failure: { code, reason } });
const stoppedBy = (code, reason) => ({ webrtc: failed(code, reason), http: undefined, native: undefined });
const allFail = (code) => ({ webrtc: failed(code), http: failed(code), native: failed(code) });
const gradeOf = (changes) => verdictOf({ ...GOOD, ...changes }).grade;

function wordsOf(changes) {
  const { summary, advice } = verdictOf({ ...GOOD, ...changes });
  return [summary, ...advice].join(' ');
}

test('only the protocol that the player would choose counts', () => {
  assert.equal(gradeOf({}), 'good');
  assert.equal(gradeOf({ http: failed('playback-failed'), native: failed('no-start') }), 'good');
  assert.equal(gradeOf({ ...allFail('unsupported'), native: {} }), 'slower');
  assert.equal(gradeOf({ ...allFail('playback-failed'), native: {} }), 'bad');
  assert.equal(gradeOf({ webrtc: undefined, http: undefined }), 'slower');
});

test('HTTP is slower, unless it holds the target latency', () => {
  const webrtc = failed('no-start');
  assert.equal(gradeOf({ webrtc }), 'slower');
  assert.equal(gradeOf({ webrtc, http: { latencyMs: 1250, targetMs: 1200 } }), 'good');
});

test('another network is advised only if it may help', () => {
  assert.match(wordsOf({ webrtc: failed('media-unreachable') }), /mobile data/);
  assert.doesNotMatch(wordsOf({ webrtc: failed('unsupported') }), /mobile data/);
  assert.doesNotMatch(wordsOf(allFail('unsupported')), /mobile data/);
});

test('late video, stalls, a freeze and a long round trip are slower, but one stall is not', () => {
  const slow = [
    { latencyMs: 2000 },
    { stalls: 1, reconnects: 1 },
    { freezeMs: 2500 },
    { notices: ['slow-connection'] },
  ];
  for (const webrtc of slow) assert.equal(gradeOf({ webrtc }), 'slower');
  assert.equal(gradeOf({ room: { ...GOOD.room, roundTripMs: 900 } }), 'slower');
  assert.equal(gradeOf({ webrtc: { stalls: 1 } }), 'good');
  assert.equal(gradeOf({ webrtc: { latencyMs: 2000, targetMs: 2000 } }), 'good');
});

test('what is not the fault of the device gives no verdict on it', () => {
  const codes = [
    'not-live',
    'token-required',
    'token-expired',
    'token-invalid',
    'payment-required',
    'autoplay-blocked',
  ];
  for (const code of codes) assert.equal(gradeOf(stoppedBy(code)), 'unknown', code);
  assert.equal(gradeOf(allFail('overloaded')), 'unknown');
  assert.equal(gradeOf({ room: failed('overloaded') }), 'unknown');
  assert.match(wordsOf(stoppedBy('not-allowed', 'the token’s max_sessions are in use')), /already in use/);
});

test('before the stream is live, it says what is known', () => {
  const early = stoppedBy('not-live');
  assert.match(wordsOf(early), /connection for bids works/);
  assert.match(wordsOf({ ...early, device: { ...DEVICE, hasH264: false } }), /lacks the usual video format/);
  assert.equal(gradeOf({ ...early, room: failed('unreachable') }), 'bad');
  const tones = stepsOf({ ...GOOD, ...early }, null).map(({ tone }) => tone);
  assert.deepEqual(tones, ['good', 'good', 'good', '', '', '']);
});

test('a link that may not bid, and a stream without video, are named', () => {
  for (const room of [failed('not-allowed'), { rights: ['read'] }]) {
    assert.equal(gradeOf({ room }), 'good');
    assert.match(wordsOf({ room }), /does not let you bid/);
  }
  assert.match(wordsOf({ webrtc: { isAudioOnly: true } }), /video was not tested/);
});

test('no server, no protocol and an unknown code will not do', () => {
  assert.match(wordsOf({ server: failed('offline') }), /is offline/);
  assert.equal(gradeOf({ server: failed('unreachable') }), 'bad');
  assert.equal(gradeOf({ device: { ...DEVICE, protocols: {} } }), 'bad');
  assert.equal(gradeOf(allFail('a-new-code')), 'bad');
  assert.match(wordsOf(allFail('a-new-code')), /mobile data.*Update this browser/);
});

test('the report has codes, reasons and features, but no token or pass', () => {
  const native = failed('playback-failed', 'SECRET at /hls/a/-/~PASS/v.m3u8?token=ENCODED&x=1');
  const report = reportOf({ ...GOOD, native }, { page: 'https://host/check/a', token: 'SECRET', time: new Date(0) });
  assert.match(report, /^Native HLS: playback-failed \(.*v\.m3u8/m);
  assert.match(report, /^Server: ok\n {2}node=a roundTripMs=30$/m);
  assert.match(report, /^Wake lock: no$/m);
  assert.doesNotMatch(report, /SECRET|PASS|ENCODED/);
});
