// One row of the matrix: a publisher stops and reconnects, optionally at another size, and each of its players must
// decode video and audio before and after.
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../e2e/lib/wait.mjs';
import { PLAYERS } from './players.mjs';
import { FPS, PUBLISHERS } from './publishers.mjs';

const SIZE = [320, 180];
const LARGER = [480, 270];
/** Players without low-latency support need three segments to start. */
const FILLED_MS = 8000;
/** How long the publisher stays away: longer than a segment. */
const AWAY_MS = 4000;
/** After this time, players have played out what they had buffered before the restart. */
const PLAYED_OUT_MS = 12_000;
const TIMEOUT_MS = 30_000;
/** Decoded frames and audio are counted over this window. */
const WINDOW_MS = 4000;
const MIN_FPS = 0.75 * FPS;

/** Publishes until stopped. Retries when refused: the node may not have noticed yet that the last publisher left. */
async function publish(publisher, name, fixture, stream, size) {
  let wanted = true;
  let program = await PUBLISHERS[publisher](name, fixture, stream, size);
  const again = (async () => {
    while (program.exited) {
      await program.exited;
      if (!wanted) return;
      await sleep(500);
      program = await PUBLISHERS[publisher](name, fixture, stream, size);
    }
  })();
  return async () => {
    wanted = false;
    await program.stop();
    if (program.exited) await again;
  };
}

/** Waits until a player decodes audio and most video frames of one window. On failure, `why` says what was missing. */
async function plays(player) {
  const samples = [];
  const deadline = Date.now() + TIMEOUT_MS;
  for (;;) {
    const now = { at: Date.now(), ...(await player.seen()) };
    samples.push(now);
    const from = samples.findLast(({ at }) => at <= now.at - WINDOW_MS);
    const [frames, audio, errors] = ['video', 'audio', 'errors'].map((what) => (from ? now[what] - from[what] : 0));
    const rate = from ? frames / ((now.at - from.at) / 1000) : 0;
    if (rate >= MIN_FPS && audio > 0 && errors === 0) return { ok: true, size: now.size };
    if (now.ended !== undefined || now.at > deadline) {
      const why = [
        now.ended !== undefined && `ended (${now.ended})`,
        rate < MIN_FPS && `${rate.toFixed(1)} fps`,
        audio <= 0 && 'no audio',
        errors > 0 && `${errors} decoding errors`,
        ...(now.messages ?? []),
      ];
      return { ok: false, size: now.size, why: why.filter(Boolean).join(', ') };
    }
    await sleep(250);
  }
}

/**
 * Plays `publisher`'s stream with all `players` at once. Returns each player's result at the start (`began`) and after
 * the publisher has reconnected (`returned`), with `larger` at another size.
 */
export async function runRow(fixture, publisher, players, { larger = false } = {}) {
  const stream = `matrix/${publisher}${larger ? '-larger' : ''}`;
  const name = stream.replaceAll('/', '-');
  let end = await publish(publisher, `${name}-1`, fixture, stream, SIZE);
  const started = [];
  try {
    await fixture.node.live(stream);
    await sleep(FILLED_MS);
    for (const player of players) {
      started.push([player, await PLAYERS[player](`${name}-${player.replace(/\W+/g, '-')}`, fixture, stream)]);
    }
    const began = await Promise.all(started.map(([, player]) => plays(player)));
    await end();
    await sleep(AWAY_MS);
    end = await publish(publisher, `${name}-2`, fixture, stream, larger ? LARGER : SIZE);
    await until(
      `${stream} is live again`,
      async () => (await fixture.node.api(`/api/v1/streams/${stream}`)).state === 'live',
    );
    await sleep(PLAYED_OUT_MS);
    const went = await Promise.all(started.map(([, player]) => plays(player)));
    return started.map(([player], i) => ({ publisher, player, larger, began: began[i], returned: went[i] }));
  } finally {
    await Promise.all(started.map(([, player]) => player.stop()));
    await end();
  }
}
