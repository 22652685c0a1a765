// The question before the first rule, user or key, which makes a cluster protected.
import { h } from './dom.js';
import { input, option } from './forms.js';
import { session } from './session.js';

/** Its form cannot be submitted until the box is ticked, or the fieldset is disabled. */
export function protectionConsent() {
  const effect = session.node.open
    ? 'Streams that no rule matches stay open to everybody, because [auth] open is set.'
    : 'From then on, every other stream needs a token, a password or a rule to be published or played, also on this machine. Other machines with such credentials are let in.';
  return h(
    'fieldset',
    { class: 'banner warn stack' },
    h('p', {}, h('strong', {}, 'This turns on access control for the whole cluster. '), effect),
    option(input({ type: 'checkbox', required: true }), 'Turn on access control'),
  );
}
