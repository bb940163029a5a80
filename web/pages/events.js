// Recent events.

import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { badge, eventLink, heading, time } from '../parts/basics.js';
import { column, list, scopeOf, twoLines } from '../parts/list.js';

export function index(page) {
  const [scope, text] = scopeOf(page);
  const events = list(page, {
    label: 'Events',
    query: { view: 'events', ...scope },
    sort: '-at',
    states: ['task', 'agent', 'framework', 'cluster'],
    none: 'No events yet.',
    columns: [
      column('Time', '-at', ({ at }) => time(at)),
      column('Kind', null, ({ kind }) => words(kind), 'minor'),
      column('Subject', 'name', (event) => twoLines(eventLink(event))),
      column('Event', 'state', ({ state }) => badge(state)),
      column('Message', null, ({ message }) => h('div.quiet.message', message), 'minor'),
    ],
  });
  return [heading('Events', { text: text ?? 'The latest changes since this master was elected.' }), events];
}
