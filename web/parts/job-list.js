// The columns of tables of jobs, with the words of `meseta status`.

import { h } from '../lib/dom.js';
import { number, words } from '../lib/format.js';
import { applicationOf } from '../lib/jobs.js';
import { badge, link, quiet, time } from './basics.js';
import { meter } from './charts.js';
import { scaleAction } from './job-actions.js';
import { column, twoLines } from './list.js';

const owner = ({ team, submitter }) => `team ${team}, submitted by ${submitter ?? 'an administrator'}`;

export const applicationLink = (job) => job.application && link(['applications', applicationOf(job)], job.application);

export function progress({ kind, desired, running, healthy, succeeded }) {
  if (kind === 'scheduled') return running ? `${number(running)} running` : quiet('–');
  const [done, word] = kind === 'batch' ? [succeeded, 'succeeded'] : [healthy, 'ready'];
  return h('div.gauge', h('div', number(done), quiet(` / ${number(desired)} ${word}`)), meter(done, desired));
}

export const JOB_COLUMNS = [
  column('Job', null, ({ name, message }) => twoLines(link(['jobs', name], name), message)),
  column('State', null, ({ state }) => badge(state)),
  column('Type', null, ({ kind }) => words(kind), 'minor'),
  column('Tasks', null, progress, 'minor'),
  column('Application', null, (job) => applicationLink(job) || quiet('–'), 'extra'),
  column('User', null, (job) => h('span', { title: owner(job) }, job.user || quiet('–')), 'extra'),
  column('Submitted', null, (job) => time(job.submitted_at), 'numeric minor'),
  column('Actions', null, scaleAction, 'numeric extra'),
];
