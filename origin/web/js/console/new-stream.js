// The form that sets up a stream: an access rule for it, and its recording.
import { explain } from './api.js';
import { limitsOf, storageOf } from './consequences.js';
import { h } from './dom.js';
import { createEntry, deleteEntry, firstMatch, idFor } from './entries.js';
import { field, form, input, listIn, option, select, streamNameIn, textarea } from './forms.js';
import { notify } from './notice.js';
import { protectionConsent } from './protection.js';
import { streamAddress } from './routes.js';
import { loadSession, mayManage, session } from './session.js';
import { linkButton, pageHead } from './widgets.js';

/** @import { Entry, Value, View } from './types.js' */
/** @typedef {{section: string, body?: Record<string, Value>, remark?: string}} Draft without a body, nothing is stored */

/**
 * The `order` that puts a new entry before the one that applies so far.
 * @param {Entry} [first]
 */
const orderBefore = (first) => (first?.source === 'api' ? (first.order ?? 0) - 1 : undefined);

/**
 * @param {string} stream
 * @param {string} play
 * @returns {Promise<Draft>}
 */
async function draftRule(stream, play) {
  const first = await firstMatch('auth.rules', stream);
  if (first?.source === 'file') {
    const fixed = { play: first.play || 'token', publish: first.publish || 'token' };
    if (fixed.play !== play || fixed.publish !== 'token') {
      throw new Error(
        `A rule in the configuration file decides for ${stream} (play: ${fixed.play}, publish: ${fixed.publish}). Choose “As it is now”, or another name.`,
      );
    }
  }
  // The new rule must not lift the limits of the one that it precedes.
  const limits = { networks: first?.networks, countries: first?.countries };
  return {
    section: 'auth.rules',
    body: { streams: [stream], play, publish: 'token', ...limits, order: orderBefore(first) },
    remark: limitsOf(first) && `Viewers stay limited to ${limitsOf(first)}, as in the rule ${first?.id}.`,
  };
}

/**
 * @param {string} stream
 * @param {Draft['body']} storage
 * @returns {Promise<Draft>}
 */
async function draftRecording(stream, storage) {
  const first = await firstMatch('record', stream);
  if (!first) return { section: 'record', body: { streams: [stream], ...storage } };
  if (first.enabled === false) {
    throw new Error(
      `The recording entry ${first.id} applies to ${stream}, and is turned off. Turn it on under Settings first.`,
    );
  }
  // An entry before that one could hide the stream's recordings, or have them deleted sooner.
  const start = first.automatic === false ? ' It starts a recording only when the API asks for one.' : '';
  return {
    section: 'record',
    remark: `The entry ${first.id} already records this stream ${storageOf(first)}. That stays, in place of the storage and time in the form.${start}`,
  };
}

/**
 * Stores all of the entries or none, and returns their warnings.
 * @param {string} id
 * @param {Draft[]} drafts
 * @returns {Promise<string[]>}
 */
async function store(id, [draft, ...rest]) {
  if (!draft) return [];
  if (!draft.body) return store(id, rest);
  const entry = await createEntry(draft.section, id, draft.body);
  try {
    const laterWarnings = await store(id, rest);
    return [...(entry.warnings ?? []), ...laterWarnings];
  } catch (error) {
    await deleteEntry(draft.section, entry).catch((cause) =>
      notify(`Delete ${id} from ${draft.section} under Settings`, [explain(cause)]),
    );
    throw error;
  }
}

/**
 * A hidden fieldset is disabled too, or its required fields would block the form.
 * @param {HTMLFieldSetElement} fieldset
 * @param {boolean} shown
 */
function reveal(fieldset, shown) {
  fieldset.hidden = !shown;
  fieldset.disabled = !shown;
}

function accessFields() {
  const preset = session.node.protected && mayManage() ? 'token' : '';
  const radios = ['token', 'anyone', ''].map((value) =>
    input({ type: 'radio', name: 'play', value, checked: value === preset }),
  );
  const chosen = () => radios.find(({ checked }) => checked)?.value;
  const consent = protectionConsent();
  const update = () => reveal(consent, !session.node.protected && Boolean(chosen()));
  const unprotected = session.node.open
    ? 'Everybody may watch and publish.'
    : 'Only this machine may watch and publish.';
  const element = h(
    'fieldset',
    { class: 'options', onchange: update },
    h('legend', {}, 'Who may watch'),
    option(radios[0], 'Viewers with a token', 'For paid or private streams. Publishing needs a stream key.'),
    option(radios[1], 'Anyone', 'For public streams. Publishing needs a stream key.'),
    option(
      radios[2],
      'As it is now',
      `Adds no access rule. ${session.node.protected ? 'The existing rules decide.' : unprotected}`,
    ),
    consent,
  );
  update();
  return { element, chosen };
}

function recordingFields() {
  const folders = session.node.recording_folders ?? [];
  const wanted = input({ type: 'checkbox' });
  const to = input({ name: 'to', required: true, value: folders[0], placeholder: 's3://bucket/prefix' });
  const keep = select({ '1d': '1 day', '7d': '7 days', '30d': '30 days', '365d': '1 year', '0s': 'Unlimited' }, '30d');
  const options = textarea({ name: 'options', rows: 3, placeholder: 'region=…\naccess_key_id=…\nsecret_access_key=…' });
  const optionsField = field(
    'Storage options',
    options,
    'One on each line. Without any, the nodes’ environment variables apply.',
  );
  const folderHint =
    folders.length > 0
      ? `Or a folder in ${folders.join(', ')}.`
      : 'For a folder, first list it in [recording] folders in the configuration file.';
  const details = h(
    'fieldset',
    { class: 'stack' },
    h(
      'div',
      { class: 'fields' },
      field('Store in', to, `A bucket: s3://, gs:// or az://. ${folderHint}`),
      field('Keep for', keep),
    ),
    optionsField,
  );
  function update() {
    reveal(details, wanted.checked);
    optionsField.hidden = !to.value.includes('://');
  }
  update();
  return {
    element: h(
      'fieldset',
      { class: 'options', oninput: update },
      h('legend', {}, 'Recording'),
      option(wanted, 'Record this stream', 'A stream that is already recorded keeps its storage and retention.'),
      details,
    ),
    chosen: () =>
      wanted.checked && {
        to: to.value.trim(),
        keep: keep.value,
        options: optionsField.hidden ? undefined : listIn(options, '\n'),
      },
  };
}

/** @returns {View} */
export function newStreamView() {
  const name = input({ required: true, autofocus: true, placeholder: 'live/studio' });
  const access = accessFields();
  const recording = recordingFields();

  async function submit() {
    const stream = streamNameIn(name);
    const play = access.chosen();
    const storage = recording.chosen();
    const drafts = [];
    // The rule comes last, since it may turn on access control.
    if (storage) drafts.push(await draftRecording(stream, storage));
    if (play) drafts.push(await draftRule(stream, play));
    if (drafts.length > 0) {
      const warnings = new Set(await store(idFor(stream), drafts));
      notify(`${stream} is set up`, [...drafts.flatMap(({ remark }) => remark || []), ...warnings]);
      await loadSession();
    }
    window.location.hash = streamAddress(stream, 'connect');
  }

  const fields = [
    field('Stream name', name, 'Part of the stream’s addresses. A slash groups streams, as in events/final.'),
    mayManage() && [access.element, recording.element],
  ];
  const content = [
    pageHead('New stream', 'Next you get what to paste into OBS, a link for a browser’s camera, and the embed code.'),
    h(
      'div',
      { class: 'card pad narrow' },
      form({
        content: fields,
        action: mayManage() ? 'Set up the stream' : 'Show its addresses',
        submit,
        cancel: linkButton('Cancel', '#/streams'),
      }),
    ),
  ];
  return { title: 'New stream', content };
}
