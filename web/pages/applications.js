// Applications: the jobs and volumes that `meseta up` has created from one file.

import { API } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, sum } from '../lib/format.js';
import { applicationOf, exact, jobsOf } from '../lib/jobs.js';
import { endpoint } from '../lib/live.js';
import { badge, card, code, columns, empty, facts, heading, link, live, load, notice } from '../parts/basics.js';
import { JOB_COLUMNS, progress } from '../parts/job-list.js';
import { column, table } from '../parts/list.js';

/** An application has the first of these states that one of its jobs has. */
const STATES = ['failed', 'failing', 'paused', 'pending', 'updating', 'stopping', 'stopped', 'running', 'scheduled'];

const stateOf = (jobs) => STATES.find((state) => jobs.some((job) => job.state === state)) ?? jobs[0]?.state ?? 'stopped';

function instances(jobs) {
  const total = (field) => sum(jobs.filter(({ kind }) => kind === 'service').map((job) => job[field]));
  return progress({ kind: 'service', desired: total('desired'), healthy: total('healthy') });
}

function jobLink({ name, application }, index) {
  return [index > 0 && ', ', link(['jobs', name], name.slice(application.length + 1).split('@')[0])];
}

function overview(...lists) {
  const members = lists.flatMap(({ jobs = [] }) => jobs).filter(({ application }) => application);
  members.sort((one, other) => one.name.localeCompare(other.name));
  const rows = [...Map.groupBy(members, applicationOf)].map(([name, jobs]) => ({ name, jobs }));
  const guide = link(['help', 'services', 'applications'], 'application file');
  const none = empty('No applications yet. Run ', code('meseta up'), ' beside a Compose file or an ', guide, '.');
  const parts = [
    column('Application', null, ({ name }) => link(['applications', name], name)),
    column('State', null, ({ jobs }) => badge(stateOf(jobs))),
    column('Instances', null, ({ jobs }) => instances(jobs), 'minor'),
    column('Jobs', null, ({ jobs }) => jobs.map(jobLink), 'minor'),
  ];
  return [
    lists[0].next && notice('info', 'This list covers only the newest services. Each job links to its application.'),
    h('section.card', rows.length ? table('Applications', parts, rows) : none),
  ];
}

export function index(page) {
  return [
    heading('Applications', { text: 'Jobs that start and change together, because one file describes them.' }),
    live(page, [jobsOf('service', 500), jobsOf('scheduled', 200), jobsOf('batch', 100)], overview),
  ];
}

function application({ name, jobs, volumes }) {
  const text = `Application with ${count(jobs.length, 'job')} and ${count(volumes.length, 'volume')}`;
  const logs = column('Logs', null, (job) => link(['jobs', job.name], 'Logs', { tab: 'logs' }), 'numeric');
  const parts = [...JOB_COLUMNS.filter(({ title }) => title !== 'Application'), logs];
  const volume = (volume) => h('li', link(['volumes'], volume, { search: volume }));
  const commands = facts({
    Update: code('meseta up'),
    'Follow all logs': code(`meseta logs -f ${name}`),
    'Stop and remove': code(`meseta down ${name}`),
  });
  return [
    heading(name, { state: badge(stateOf(jobs)), text }),
    card('Jobs', jobs.length ? table('Jobs', parts, jobs) : empty('Only the volumes of this application remain.')),
    columns(
      card('Volumes', volumes.length ? h('ul.rows', volumes.map(volume)) : empty('This application has no named volumes.')),
      card('Commands', commands),
    ),
  ];
}

export async function detail(page, name) {
  const query = endpoint(`/${API}/jobs/applications/status`, { name: exact(name) });
  await load(page, query);
  return live(page, [query], application);
}
