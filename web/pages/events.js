// Recent events.

import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { badge, eventLink, heading, tabs, time } from '../parts/basics.js';
import { jobEventList } from '../parts/job-events.js';
import { column, list, scopeOf, twoLines } from '../parts/list.js';

function clusterEvents(page, scope) {
  return list(page, {
    label: 'Events',
    query: { view: 'events', ...scope },
    sort: '-at',
    states: ['task', 'agent', 'framework', 'cluster'],
    none: 'No events yet.',
    columns: [
      column('Time', '-at', ({ at }) => time(at)),
      column('Type', null, ({ kind }) => words(kind), 'minor'),
      column('Subject', 'name', (event) => twoLines(eventLink(event))),
      column('Event', 'state', ({ state }) => badge(state)),
      column('Message', null, ({ message }) => h('div.quiet.message', message), 'minor'),
    ],
  });
}

export async function index(page) {
  const [scope, text] = scopeOf(page);
  if (text) return [heading('Events', { text }), clusterEvents(page, scope)];
  return [
    heading('Events', { text: 'The latest events of jobs, and the changes of tasks and hosts since this master was elected.' }),
    await tabs(page, { jobs: () => jobEventList(page), cluster: () => clusterEvents(page, scope) }),
  ];
}
