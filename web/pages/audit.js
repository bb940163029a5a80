// The end of the leading master's audit log.

import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { heading, quiet, time } from '../parts/basics.js';
import { column, list, twoLines } from '../parts/list.js';

function outcome({ status }) {
  const [tone, text] = [401, 403, 429].includes(status)
    ? ['bad', 'Denied']
    : status >= 400
      ? ['warn', 'Failed']
      : ['good', 'Accepted'];
  return h('span.badge', { class: tone }, text, h('span.minor', ` ${status}`));
}

const objects = ({ object = {} }) => Object.entries(object).map(([kind, names]) => h('div', quiet(`${kind} `), names.join(', ')));

export function index(page) {
  const request = ({ call, method, path }) =>
    call ? twoLines(words(call), path && `${method} ${path}`) : twoLines(`${method} ${path}`);
  const entries = list(page, {
    label: 'Requests',
    query: { view: 'audit' },
    sort: '-time',
    states: ['accepted', 'denied', 'failed'],
    none: 'The audit log is empty.',
    columns: [
      column('Time', '-time', (entry) => time(entry.time)),
      column('Principal', 'principal', ({ principal, role }) =>
        principal ? twoLines(principal, role) : quiet(role || 'anonymous'),
      ),
      column('Request', 'path', request),
      column('Object', null, objects),
      column('Result', '-status', outcome),
      column('Client', 'client', ({ client }) => client, 'minor'),
    ],
  });
  return [heading('Audit', { text: 'The latest changes, logins and rejected requests at this master.' }), entries];
}
