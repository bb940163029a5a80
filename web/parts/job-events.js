// The events of jobs, as `meseta job events` prints them. They survive a change of the leader.

import { h } from '../lib/dom.js';
import { sentence } from '../lib/format.js';
import { eventsOf, statusOf } from '../lib/jobs.js';
import { badge, link, live, quiet, time, timeline, tone, withTimes } from './basics.js';
import { column, list, twoLines } from './list.js';

const MAX_EVENTS = 500;
const RECENT_EVENTS = 8;

function subject({ job, agent_id, team }) {
  if (job) return link(['jobs', job], job);
  return agent_id ? link(['agents', agent_id], 'Host') : link(['teams', team], team);
}

/** Lists the events of a job, or of all jobs. */
export function jobEventList(page, job) {
  const row = (event) => ({ ...event, state: ['bad', 'warn'].includes(tone(event.kind)) ? 'problems' : 'normal' });
  const columns = [
    column('Time', '-id', ({ at }) => time(at), 'narrow'),
    !job && column('Job', null, (event) => twoLines(subject(event))),
    column('Event', 'kind', ({ kind }) => badge(kind), 'minor narrow'),
    column('Message', null, ({ message }) => h('div.message', withTimes(sentence(message)))),
  ];
  return list(page, {
    label: 'Events',
    query: eventsOf(job, MAX_EVENTS),
    rowsOf: ({ events }) => events.map(row),
    sort: '-id',
    states: ['problems'],
    none: 'No events yet. They appear when a job starts, changes or ends.',
    columns: columns.filter(Boolean),
  });
}

/** Shows the last events of a job, or of all jobs. */
export function recentJobEvents(page, job) {
  const item = (event) => ({
    at: event.at,
    state: event.kind,
    title: job ? withTimes(sentence(event.message)) : [subject(event), ' ', quiet(withTimes(event.message))],
  });
  // The record of a job has its last events too, without their kinds. They remain when the log has dropped them.
  const queries = [eventsOf(job, RECENT_EVENTS), job && statusOf(job)].filter(Boolean);
  return live(page, queries, (log, status) => {
    const events = log.events.length ? log.events : (status?.events ?? []);
    return timeline(events.slice(-RECENT_EVENTS).map(item).reverse());
  });
}
