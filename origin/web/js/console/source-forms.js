// The dialogs that add a camera or a restream.
import { ask } from './dialog.js';
import { h } from './dom.js';
import { createEntry, idFor } from './entries.js';
import { CONNECT_CHOICES, idInput } from './entry-editor.js';
import { field, input, listIn, select, streamNameIn } from './forms.js';
import { notify } from './notice.js';

/** @param {string} protocol the one that takes a bearer token */
function rareFields(protocol) {
  const token = input();
  const fingerprint = input();
  const element = h(
    'details',
    {},
    h('summary', {}, 'More options'),
    h(
      'div',
      { class: 'stack' },
      field('Bearer token', token, `Only for ${protocol}.`),
      field('Certificate fingerprint', fingerprint, 'The SHA-256 of a self-signed certificate to trust.'),
    ),
  );
  return {
    element,
    values: () => ({ token: token.value.trim() || undefined, fingerprint: fingerprint.value.trim() || undefined }),
  };
}

/** @param {(id: string) => void} added */
export function askForCamera(added) {
  const name = input({ required: true, placeholder: 'cam/gate' });
  const from = input({ name: 'from', required: true, placeholder: 'rtsp://user:password@10.0.0.9/main' });
  const when = select(CONNECT_CHOICES);
  const rare = rareFields('WHEP');
  ask('Add a camera', {
    content: [
      field('Stream name', name, 'The name under which it plays.'),
      field('Address', from, 'RTSP, SRT, RTMP, HLS or WHEP. Only its host is shown again.'),
      field('Connect', when),
      rare.element,
    ],
    action: 'Add',
    async submit() {
      const stream = streamNameIn(name);
      const { id, warnings } = await createEntry('pull', idFor(stream), {
        stream,
        from: from.value.trim(),
        when: when.value,
        ...rare.values(),
      });
      notify(`Added ${stream}`, warnings);
      added(id);
    },
  });
}

/** @param {(id: string) => void} added */
export function askForRestream(added) {
  const name = idInput();
  const streams = input({ name: 'streams', required: true, placeholder: 'live/studio' });
  const to = input({ name: 'to', required: true, placeholder: 'rtmps://live.example.com/app/KEY' });
  const rare = rareFields('WHIP');
  ask('Add a restream', {
    content: [
      field('Name', name, 'Your name for this target, without spaces.'),
      field('Streams', streams, 'Names or patterns such as events/*, separated by commas.'),
      field(
        'Address',
        to,
        'RTMP with the stream key at its end, SRT or WHIP. {stream} stands for the stream’s name. Only the host is shown again.',
      ),
      rare.element,
    ],
    action: 'Add',
    async submit() {
      const { id, warnings } = await createEntry('push', name.value, {
        streams: listIn(streams, ','),
        to: to.value.trim(),
        ...rare.values(),
      });
      notify(`Added ${id}`, warnings);
      added(id);
    },
  });
}
