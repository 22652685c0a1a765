// The dialogs that add, change and delete an entry of any section. Their fields come from the API's description.
import { hasStatus } from '../../sdk/request.js';
import { explain } from './api.js';
import { EFFECTS_OF_TURNING_OFF, consequencesOfDeleting } from './consequences.js';
import { ask } from './dialog.js';
import { withCode } from './dom.js';
import { changeEntry, createEntry, deleteEntry, idFor, readEntry, setEnabled, streamsOf } from './entries.js';
import { valueText } from './format.js';
import { field, input, listIn, select, textarea } from './forms.js';
import { notify } from './notice.js';
import { protectionConsent } from './protection.js';
import { session } from './session.js';
import { actions, banner, note, rowButton } from './widgets.js';

/** @import { Entry, Key, Section, Value } from './types.js' */

/** @type {Key} */
const ORDER = { name: 'order', type: 'integer', description: 'Entries with a lower number apply first.', default: 0 };
export const CONNECT_CHOICES = { always: 'Always', watched: 'Only while it has viewers' };
/** @type {Partial<Record<string, string>>} as in the forms that add a camera or a restream */
const SOURCE_LABELS = {
  stream: 'Stream name',
  streams: 'Streams',
  from: 'Address',
  to: 'Address',
  when: 'Connect',
  token: 'Bearer token',
  fingerprint: 'Certificate fingerprint',
};

/**
 * The stream's name for a camera, or if the id was made from it. Otherwise the id.
 * @param {Entry} entry
 */
const nameOf = (entry) => streamsOf(entry).find((stream) => entry.stream || idFor(stream) === entry.id) ?? entry.id;

/**
 * A description of the API, in which backticks mark code.
 * @param {string} text
 */
export const described = (text) => withCode(text.replace(/; repeat the section for more/, ''));

export const idInput = () =>
  input({ required: true, maxlength: 128, pattern: '[A-Za-z0-9._~@\\-]+', title: 'Letters, digits and . _ ~ @ -' });

/** @param {Key} key */
function controlFor({ name, type, default: preset }) {
  const placeholder = valueText(preset);
  if (type === 'boolean') return select({ '': `default (${placeholder})`, true: 'true', false: 'false' });
  if (type === 'integer') return input({ type: 'number', placeholder });
  if (name === 'password') return input({ type: 'password', autocomplete: 'new-password' });
  // A public key in PEM has several lines.
  return type === 'list' || name === 'public' ? textarea({ placeholder }) : input({ placeholder });
}

/** The field for one key. */
class KeyField {
  #stored = '';

  /**
   * @param {Key} key
   * @param {Entry} [entry]
   * @param {string} [label]
   */
  constructor(key, entry, label = key.name) {
    this.key = key;
    const hasChoices = label === SOURCE_LABELS.when;
    this.control = hasChoices ? select(CONNECT_CHOICES) : controlFor(key);
    this.control.name = key.name;
    this.rebase(entry?.[key.name]);
    this.element = field(label, this.control, [
      !hasChoices && described(key.description),
      key.type === 'list' && ' One on each line.',
      this.#stored.includes('<hidden>') && ' Leave it as it is to keep the secret, or enter the whole value anew.',
      label === SOURCE_LABELS.from && ' A new address needs its user name and password too.',
    ]);
  }

  get isEdited() {
    return this.control.value !== this.#stored;
  }

  /** @returns {Value} null for the default */
  get value() {
    const text = this.control.value;
    if (text === '') return null;
    if (this.key.type === 'list') return listIn(this.control, '\n');
    if (this.key.type === 'boolean') return text === 'true';
    return this.key.type === 'integer' ? Number(text) : text;
  }

  /**
   * Takes the value that is stored now, and shows it unless the operator has typed another.
   * @param {Value} value
   */
  rebase(value) {
    const typed = this.isEdited ? this.control.value : null;
    this.control.value = [value ?? []].flat().join('\n');
    this.#stored = this.control.value;
    if (typed !== null) this.control.value = typed;
  }
}

/**
 * @param {Section} section
 * @param {Entry} [entry]
 */
function fieldsOf({ name: section, keys, ordered }, entry) {
  const labels = entry && ['pull', 'push'].includes(section) ? SOURCE_LABELS : {};
  // A stored entry is turned off by its row's button, which says what follows.
  const own = keys.filter(({ name }) => name !== 'id' && !(entry && name === 'enabled'));
  return (ordered ? [...own, ORDER] : own).map((key) => new KeyField(key, entry, labels[key.name]));
}

/** @param {KeyField[]} fields */
const editsIn = (fields) =>
  Object.fromEntries(fields.filter(({ isEdited }) => isEdited).map(({ key, value }) => [key.name, value]));

/** @param {Section} section */
export function askToAdd(section) {
  const id = idInput();
  const fields = fieldsOf(section);
  ask(`Add to ${section.name}`, {
    content: [
      field('id', id, 'Your name for this entry.'),
      fields.map(({ element }) => element),
      section.name.startsWith('auth.') && !session.node.protected && protectionConsent(),
    ],
    action: 'Save',
    async submit() {
      const { warnings } = await createEntry(section.name, id.value, editsIn(fields));
      notify(`Added ${id.value}`, warnings);
    },
  });
}

/**
 * @param {KeyField[]} fields
 * @param {Entry} read
 * @param {Entry} current
 */
function conflictText(fields, read, current) {
  const changed = fields
    .map(({ key }) => key.name)
    .filter((name) => valueText(read[name]) !== valueText(current[name]));
  const list = changed.map((name) => `${name} is now “${valueText(current[name])}”`).join(', ');
  return `Not saved: this entry was changed while you edited it (${list || 'perhaps a secret'}). The form now has the new values, except where you typed. Check it, and save again.`;
}

/**
 * @param {Section} section
 * @param {Entry} entry
 */
function askToEdit(section, entry) {
  const fields = fieldsOf(section, entry);
  let read = entry;
  ask(`Edit ${nameOf(entry)}`, {
    content: fields.map(({ element }) => element),
    action: 'Save',
    async submit() {
      try {
        const { warnings } = await changeEntry(section.name, read, editsIn(fields));
        notify(`Saved ${nameOf(entry)}`, warnings);
      } catch (error) {
        if (!hasStatus(error, 404, 412)) throw error;
        const current = await readEntry(section.name, entry.id);
        if (!current) throw new Error('Not saved: this entry was deleted while you edited it.', { cause: error });
        const text = conflictText(fields, read, current);
        for (const keyField of fields) keyField.rebase(current[keyField.key.name]);
        read = current;
        throw new Error(text, { cause: error });
      }
    },
  });
}

/**
 * @param {Section} section
 * @param {Entry} entry
 */
async function askToDelete(section, entry) {
  const consequences = await consequencesOfDeleting(section, entry);
  ask(`Delete ${nameOf(entry)}?`, {
    content: [consequences.map((text) => banner('warn', text)), note('This applies on all nodes, at once.')],
    action: 'Delete',
    isDestructive: true,
    async submit() {
      await deleteEntry(section.name, entry);
      notify(`Deleted ${nameOf(entry)}`);
    },
  });
}

/**
 * @param {Section} section
 * @param {Entry} entry
 */
function switchButton({ name: section }, entry) {
  const effect = EFFECTS_OF_TURNING_OFF[section];
  const name = nameOf(entry);
  if (!effect) return null;
  async function submit() {
    await setEnabled(section, entry, !entry.enabled);
    notify(`Turned ${name} ${entry.enabled ? 'off' : 'on'}`);
  }
  if (!entry.enabled) {
    return rowButton('Turn on', name, () =>
      submit().catch((error) => notify(`Cannot turn on ${name}`, [explain(error)])),
    );
  }
  return rowButton('Turn off', name, () =>
    ask(`Turn off ${name}?`, {
      content: [
        banner('warn', effect),
        note('The entry keeps its address and credentials, so you can turn it on again.'),
      ],
      action: 'Turn off',
      submit,
    }),
  );
}

/**
 * @param {Section} section
 * @param {Entry} entry
 */
export function entryActions(section, entry) {
  if (entry.source === 'file') return actions(note('Set in the file'));
  return actions(
    switchButton(section, entry),
    rowButton('Edit', nameOf(entry), () => askToEdit(section, entry)),
    rowButton('Delete', nameOf(entry), () => askToDelete(section, entry)),
  );
}
