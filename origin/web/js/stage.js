// The example of a guest beside a host. Each publishes one stream and plays the other's; the audience plays both.
import '/sdk/headwater.js';
import { streamOfPage, tokenOfPage } from './address.js';
import { copy, find } from './ui.js';

/** @import { HeadwaterPlayer } from '../sdk/headwater.js' */

const ADVICE = {
  host: 'Go live, then send the guest’s link to your guest. The audience sees your guest beside you once they go live.',
  guest: 'Check your camera and microphone, then go live to join the host. Headphones prevent echo.',
  audience: '',
};

const stream = streamOfPage('examples/stage');
const given = new URLSearchParams(window.location.search).get('role');
const role = given === 'host' || given === 'guest' ? given : 'audience';

/**
 * @param {'host' | 'guest'} seat
 * @param {string} name its stream
 */
function fill(seat, name) {
  const element = document.createElement(seat === role ? 'headwater-publisher' : 'headwater-player');
  element.setAttribute('src', `${window.location.origin}/${name}`);
  element.setAttribute('token', tokenOfPage() ?? '');
  if (seat !== role) {
    element.setAttribute('autoplay', '');
    // Rewinding one of the two streams would put them out of step.
    element.setAttribute('dvr', '0');
  }
  // Those on stage talk to each other, so they must not wait for the audience's target latency.
  if (seat !== role && role !== 'audience') element.setAttribute('target-latency', '0');
  find(`#${seat}`).append(element);
  return element;
}

document.title = `${stream} · Stage`;
find('#stream').textContent = stream;
find('#advice').textContent = ADVICE[role];
find('#advice').hidden = role === 'audience';
fill('host', stream);
const guest = /** @type {HeadwaterPlayer} */ (fill('guest', `${stream}/guest`));
if (role === 'audience') {
  const seat = find('#guest');
  seat.hidden = true;
  guest.addEventListener('state', ({ detail: { state } }) => {
    if (['playing', 'waiting', 'ended', 'failed'].includes(state)) seat.hidden = state !== 'playing';
  });
} else {
  // Only those on stage need the publisher's library.
  import('/sdk/publisher.js');
}
if (role === 'host') guest.texts = { 'not-live': 'Waiting for your guest', 'stream-ended': 'Your guest has left' };

// The host's token is never in these links. On a protected node, add one of the guest's own to theirs.
const page = window.location.origin + window.location.pathname;
find('#links').hidden = role !== 'host';
find('#invite').addEventListener('click', () => copy(`${page}?role=guest`, find('#invite')));
find('#share').addEventListener('click', () => copy(page, find('#share')));
