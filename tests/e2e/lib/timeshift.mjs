// A recorded stream in two languages, and what tests expect of the player with the id `player`.
import { loopedClip } from './clips.mjs';
import { toneOfPlayer, untilElement } from './customer.mjs';
import { Program } from './processes.mjs';
import { sign } from './tokens.mjs';
import { until } from './wait.mjs';

const TONES = { en: 440, de: 880 };

export function publishLanguages(node, stream) {
  const tones = Object.values(TONES).map((hertz) => `frequency=${hertz}`);
  const clip = loopedClip({ size: '320x180', rate: 15, tones, more: ['-b:v', '300k'] });
  const target = `srt://127.0.0.1:${node.ports.srt}?streamid=publish:${stream}:${sign({ publish: [stream] })}`;
  const output = `-metadata:s:a:0 language=eng -metadata:s:a:1 language=deu -f mpegts ${target}`.split(' ');
  return new Program(`${node.name}-${stream}`, 'ffmpeg', ['-nostdin', '-v', 'warning', ...clip, ...output]);
}

/** Waits until so much is recorded, and returns the recording. */
export function untilRecorded(node, stream, seconds, timeoutMs = 30_000 + seconds * 1000) {
  const probe = async () => {
    const [recording] = (await node.api(`/api/v1/recordings?stream=${stream}`)).recordings;
    return Date.parse(recording.end) - Date.parse(recording.start) >= seconds * 1000 && recording;
  };
  return until(`${seconds} s of ${stream} are recorded`, probe, timeoutMs);
}

export const player = (page, what, isWanted) => untilElement(page, 'player', what, isWanted);
export const playsLive = (page, protocol) =>
  player(
    page,
    `plays live by ${protocol}`,
    ({ state, live, stats }) => state === 'playing' && live && stats.protocol === protocol,
  );
export const playsAt = (page, time) =>
  player(
    page,
    `plays at ${time}`,
    ({ state, mediaTime }) => state === 'playing' && mediaTime > time - 500 && mediaTime < time + 4000,
  );
export const speaks = (page, language) =>
  until(`it speaks ${language}`, async () => Math.abs((await toneOfPlayer(page, 'player')) - TONES[language]) < 30);
export const call = (page, method, ...values) =>
  page.locator('#player').evaluate((element, [name, given]) => element[name](...given), [method, values]);
