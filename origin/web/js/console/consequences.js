// What deleting an entry or turning it off does, in sentences for the operator who confirms it.
import { listEntries, listSections, streamsOf } from './entries.js';
import { counted, valueText } from './format.js';
import { firstCovering } from './precedence.js';
import { session } from './session.js';
import { signedInUser } from './signin.js';

/** @import { Entry, Section } from './types.js' */

const PATTERNS_SHOWN = 5;
/** @type {Partial<Record<string, string>>} */
const AUDIENCES = { anyone: 'anyone', nobody: 'nobody' };
/** @type {Partial<Record<string, string>>} what holds where no other entry takes over */
const EFFECTS = {
  pull: 'The cluster disconnects from the camera, and its viewers lose the stream.',
  push: 'The restream stops, also while its stream is live.',
  fallback: 'A fallback that is on ends, and its stream with it. Streams then end soon after their publisher leaves.',
  record:
    'Recording stops. The recordings stay playable, and old ones are no longer deleted. To go on deleting them, turn the entry off instead.',
  renditions: 'Viewers get only what the publisher sends.',
  'play.rules': 'Players use the default settings.',
  'auth.users': 'This user can no longer sign in, publish or play.',
  'auth.keys': 'Tokens signed with this key are refused. If you signed in with one, you are locked out.',
  webhooks: 'This address gets no more events.',
  drm: 'The media is no longer encrypted.',
  ads: 'Ads are no longer inserted.',
  captions: 'These caption settings no longer apply.',
  angles: 'Players no longer offer these angles.',
  'steering.pathways': 'Players are no longer steered to this CDN.',
  regions: 'Its viewers are no longer sent to this region.',
};

/** @type {Partial<Record<string, string>>} of the sections that have `enabled` */
export const EFFECTS_OF_TURNING_OFF = {
  pull: EFFECTS.pull,
  push: EFFECTS.push,
  fallback: EFFECTS.fallback,
  record: 'Recording stops. The recordings can still be played, for as long as this entry keeps them.',
};

/** @param {Entry} entry of `record` */
export function storageOf({ to, keep }) {
  const retention = !keep || keep === '0s' ? 'without limit' : `for ${keep}`;
  return `in ${to}, kept ${retention}`;
}

/**
 * The networks and countries to which a rule limits viewers; empty for anywhere.
 * @param {Entry} [rule]
 */
export const limitsOf = (rule) => [rule?.networks, rule?.countries].map(valueText).filter(Boolean).join(' and ');

/** @param {Entry} [rule] */
function accessUnder(rule) {
  if (!rule) {
    const who = session.node.open ? 'anyone' : 'only clients with credentials';
    return `No rule then applies, so ${who} may watch and publish.`;
  }
  const [play, publish] = [rule.play, rule.publish].map((who) => AUDIENCES[String(who)] ?? 'clients with credentials');
  return `The rule ${rule.id} then applies: ${play} may watch from ${limitsOf(rule) || 'anywhere'}, and ${publish} may publish.`;
}

/**
 * @param {string} section
 * @param {Entry} [next] the entry that takes over
 */
function effectOf(section, next) {
  if (section === 'auth.rules') return accessUnder(next);
  if (!next) return EFFECTS[section] ?? 'The entry no longer applies.';
  if (section !== 'record') return `The entry ${next.id} then applies.`;
  const state = next.enabled === false ? ', which is turned off,' : '';
  return `The entry ${next.id}${state} then applies: recordings are ${storageOf(next)}. Those stored elsewhere may no longer be listed.`;
}

/**
 * @param {string} section one in which the first match applies
 * @param {Entry} entry
 */
async function effectsByPattern(section, entry) {
  const { entries } = await listEntries(section);
  const others = entries.filter(({ id }) => id !== entry.id);
  const patterns = streamsOf(entry);
  const effects = patterns.slice(0, PATTERNS_SHOWN).map((pattern) => {
    const exception = pattern.includes('*') && others.length > 0 ? ', except where a narrower entry applies' : '';
    return `${pattern}${exception}: ${effectOf(section, firstCovering(others, pattern))}`;
  });
  const unshown = patterns.length - effects.length;
  return unshown > 0 ? [...effects, `This also affects ${counted(unshown, 'other name')}.`] : effects;
}

async function hasOneAccessEntry() {
  const sections = (await listSections()).filter(({ name }) => name.startsWith('auth.'));
  return sections.reduce((sum, { entries }) => sum + entries, 0) === 1;
}

/**
 * @param {Section} section
 * @param {Entry} entry
 */
export async function consequencesOfDeleting({ name, ordered }, entry) {
  const isOwnUser = name === 'auth.users' && entry.name === signedInUser();
  const lockout = isOwnUser
    ? [
        'You are signed in as this user, so this locks you out. You then need another admin, or an origin’s own machine.',
      ]
    : [];
  if (name.startsWith('auth.') && (await hasOneAccessEntry())) {
    const who = session.node.open ? 'anyone' : 'only a node’s own machine';
    return [
      ...lockout,
      `This is the last rule, user or key. Unless a configuration file protects the cluster, this turns off access control: ${who} may then watch and publish, without a token.`,
    ];
  }
  const effects = ordered ? await effectsByPattern(name, entry) : [effectOf(name)];
  return [...lockout, ...effects];
}
