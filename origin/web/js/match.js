// The match page: a score over the video, cameras, replays and the room.
import { showChat } from './chat.js';
import { joinRoom } from './room-page.js';
import { element, find } from './ui.js';

/** @import { HeadwaterPlayer } from '../sdk/headwater.js' */
/** @import { DataEvent } from '../sdk/types.js' */

const GOALS_MAX = 5;
const BEFORE_GOAL_MS = 3000;
/** The live playlist's length with keyframes every two seconds. Older goals need a recording. */
const LIVE_WINDOW_MS = 18_000;

showChat(joinRoom('match'));
const player = /** @type {HeadwaterPlayer} */ (find('headwater-player'));
const cameras = find('#cameras');
const goals = find('#goals');
let isReplaying = false;
if (!player.hasAttribute('captions')) player.captions = '';

/** @param {{home: number, away: number, teams?: string[]} | null} score */
function showScore(score) {
  find('#score').hidden = !score;
  find('#home').textContent = score?.teams?.[0] ?? 'Home';
  find('#away').textContent = score?.teams?.[1] ?? 'Away';
  find('#score b').textContent = `${score?.home ?? 0} : ${score?.away ?? 0}`;
}

/** @param {DataEvent} event */
function overlay({ track, data }) {
  if (track === 'score') showScore(data);
  if (track === 'goal') find('#banner').animate({ opacity: [1, 1, 1, 0] }, 1800);
}

/** @param {DataEvent} goal */
function listGoal({ id, at, data }) {
  if (goals.querySelector(`[data-id="${id}"]`)) return;
  const button = element('button', { type: 'button', class: 'small', 'data-at': String(at) }, 'Replay');
  button.addEventListener('click', () => player.replay({ from: at - BEFORE_GOAL_MS, to: at + 1000, rate: 0.5 }));
  const words = element(
    'span',
    {},
    `${new Date(at).toLocaleTimeString()} · `,
    element('bdi', {}, String(data?.team ?? 'Goal')),
  );
  goals.prepend(element('li', { 'data-id': String(id) }, words, button));
  if (goals.childElementCount > GOALS_MAX) goals.lastElementChild?.remove();
}

/** @param {string} angle */
function cameraButton(angle) {
  const button = element('button', { type: 'button', value: angle }, `${angle.split('/').at(-1)} camera`);
  button.addEventListener('click', () => {
    player.angle = angle;
  });
  return button;
}

player.addEventListener('data', ({ detail }) => {
  if (!isReplaying) overlay(detail);
  if (detail.track === 'goal') listGoal(detail);
});
player.addEventListener('replay-data', ({ detail }) => overlay(detail));
player.addEventListener('replay', ({ detail }) => {
  isReplaying = detail.replay !== null;
  showScore(isReplaying ? null : player.data.score);
});
player.addEventListener('angle', ({ detail: { angle, angles } }) => {
  const listed = [...cameras.querySelectorAll('button')].map(({ value }) => value);
  if (listed.join() !== angles.join()) cameras.replaceChildren(...angles.map(cameraButton));
  for (const button of cameras.querySelectorAll('button')) button.ariaPressed = String(button.value === angle);
});
player.addEventListener('time', ({ detail: { position, seekable } }) => {
  const oldest = Math.min(seekable?.start ?? Infinity, (position ?? 0) - LIVE_WINDOW_MS);
  for (const button of goals.querySelectorAll('button')) button.hidden = Number(button.dataset.at) < oldest;
});
find('#again').addEventListener('click', () => player.replay());
find('#slow').addEventListener('click', () => player.replay({ from: (player.mediaTime ?? 0) - 4000, rate: 0.4 }));
