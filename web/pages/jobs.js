// Services, batch jobs and scheduled jobs.

import { API, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { number, words } from '../lib/format.js';
import { endpoint, first } from '../lib/live.js';
import {
  badge,
  card,
  code,
  columns,
  empty,
  facts,
  heading,
  link,
  live,
  load,
  notice,
  quiet,
  tabs,
  time,
  timeline,
  withTimes,
} from '../parts/basics.js';
import { allocationFigures, meter } from '../parts/charts.js';
import { action, field } from '../parts/dialog.js';
import { column, list, twoLines } from '../parts/list.js';
import { taskList } from '../parts/task-list.js';
import { taskTabs } from '../parts/task-tabs.js';
import { estimatedStart } from '../parts/why.js';

const hasEnded = ({ state }) => ['succeeded', 'failed', 'stopping', 'stopped'].includes(state);
const owner = ({ team, submitter }) => `team ${team}, submitted by ${submitter ?? 'an administrator'}`;
// Without a team, a name could also stand for the job of another team.
const exact = (name) => (name.includes('@') ? name : name.replace(/:|$/, '@default$&'));

function progress({ kind, desired, running, succeeded }) {
  if (kind === 'scheduled') return running ? `${number(running)} running` : quiet('–');
  const [done, word] = kind === 'batch' ? [succeeded, 'done'] : [running, 'running'];
  return h('div.gauge', h('div', number(done), quiet(` / ${number(desired)} ${word}`)), meter(done, desired));
}

function scaleAction(job) {
  if (job.kind !== 'service' || hasEnded(job) || !may('run_tasks')) return null;
  return action('Scale', {
    title: `Scale ${job.name}`,
    text: 'Missing instances are started, and surplus ones are stopped.',
    fields: () => field('Instances', { name: 'instances', type: 'number', min: 0, required: true, value: job.desired }),
    done: `${job.name} is being scaled.`,
    run: ({ instances }) =>
      post(`${API}/jobs/change`, { name: exact(job.name), action: { scale: { instances: Number(instances) } } }),
  });
}

function actions(job) {
  const { name } = job;
  const change = (label, wanted, text, done, danger) =>
    action(label, {
      title: `${label} ${name}?`,
      text,
      danger,
      done: `${name} ${done}.`,
      run: () => post(`${API}/jobs/change`, { name: exact(name), action: wanted }),
    });
  return [
    scaleAction(job),
    job.kind === 'service' &&
      job.state === 'paused' &&
      change('Promote', 'promote', 'The update continues with all other instances.', 'is updating'),
    job.kind === 'scheduled' && !hasEnded(job)
      ? change('Run', 'trigger', 'A run starts now, in addition to the scheduled ones.', 'has started')
      : change('Restart', 'restart', 'New tasks replace all tasks of the job.', 'is restarting'),
    job.kind === 'batch' &&
      !hasEnded(job) &&
      (job.held
        ? change('Release', 'release', 'The job returns to the queue.', 'is released')
        : change('Hold', 'hold', 'The job starts no further tasks. Its running tasks continue.', 'is held')),
    job.versions.length > 1 &&
      change('Roll back', { rollback: {} }, 'The job returns to its previous version.', 'is rolling back'),
    !hasEnded(job) && change('Stop', 'stop', 'All tasks of the job are killed, and no others are started.', 'is stopping', true),
  ];
}

export async function index(page) {
  const query = endpoint('/meseta/v1/jobs', { limit: '50' });
  const title = heading('Jobs', { text: 'Services, batch jobs and scheduled jobs.' });
  if ((await first(query, page.signal)).status === 404)
    return [title, h('div.card', empty('This master runs with ', code('--no-jobs')))];
  const jobs = list(page, {
    label: 'Jobs',
    query,
    pageOf: ({ jobs }) => jobs,
    states: ['running', 'pending', 'failing', 'failed'],
    none: ['No jobs yet. Start one with ', code('meseta submit FILE')],
    columns: [
      column('Job', null, ({ name, message }) => twoLines(link(['jobs', name], name), message)),
      column('State', null, ({ state }) => badge(state)),
      column('Kind', null, ({ kind }) => words(kind), 'minor'),
      column('Tasks', null, progress, 'minor'),
      column('User', null, (job) => (job.team === 'default' ? job.user : twoLines(job.user, owner(job))), 'extra'),
      column('Submitted', null, (job) => time(job.submitted_at), 'numeric minor'),
      column('Actions', null, scaleAction, 'numeric extra'),
    ],
  });
  return [title, jobs];
}

function details(job) {
  return facts({
    Tasks: progress(job),
    Healthy: job.kind === 'service' && job.healthy,
    Pending: job.pending,
    'Place in the queue':
      job.queue &&
      link(['queue'], number(job.queue.position), { offset: job.queue.position > 10 ? job.queue.position - 10 : null }),
    'Estimated start': job.queue && estimatedStart(job.queue, job.waiting),
    Class: job.spec.class && words(job.spec.class),
    'Time limit': typeof job.spec.time_limit === 'number' ? `${job.spec.time_limit} s` : job.spec.time_limit,
    Failed: job.failed,
    User: job.user,
    Team: job.team !== 'default' && job.team,
    Submitter: job.submitter,
    Image: job.images.join(', '),
    'Service ports': job.service_ports.join(', '),
    Versions: job.versions
      .slice(-5)
      .reverse()
      .map(({ version, submitted_at }) => h('div', `${version} `, quiet('submitted ', time(submitted_at)))),
    Ended: job.ended_at && time(job.ended_at),
  });
}

function runList(page, query) {
  return list(page, {
    label: 'Runs',
    query,
    rowsOf: ({ runs }) => runs,
    sort: '-submitted_at',
    none: 'This job has not run yet.',
    columns: [
      column('Run', 'name', ({ name, message }) => twoLines(name, message)),
      column('State', 'state', ({ state }) => badge(state)),
      column('Started', '-submitted_at', (run) => time(run.submitted_at), 'numeric'),
      column('Ended', '-ended_at', (run) => time(run.ended_at), 'numeric minor'),
    ],
  });
}

export async function detail(page, ...path) {
  const name = path.join('/');
  const [query, filter] = [endpoint('/meseta/v1/jobs/status', { name: exact(name) }), { job: name }];
  const { kind } = await load(page, query);
  const title = (job) =>
    heading(name, {
      state: badge(job.state),
      text: `${words(job.kind)} job, version ${job.version}`,
      actions: may('run_tasks') && actions(job),
    });
  const why = ({ state, message, pending }) =>
    message &&
    notice(
      state === 'failed' ? 'bad' : pending > 0 ? 'warn' : 'info',
      (pending > 0 || state === 'failed') && h('b', 'Why is this not running?'),
      h('p', withTimes(message)),
    );
  const events = ({ events }) =>
    timeline(
      events
        .slice(-12)
        .reverse()
        .map(({ at, message }) => ({ at, title: withTimes(message) })),
    );
  return [
    live(page, [query], title),
    await tabs(page, {
      overview: () => [
        live(page, [query], why),
        allocationFigures(page, filter),
        taskList(page, filter),
        columns(card('Details', live(page, [query], details)), card('Timeline', live(page, [query], events))),
      ],
      runs: kind === 'scheduled' && (() => runList(page, query)),
      ...taskTabs(page, filter),
      definition: () => live(page, [query], ({ spec }) => h('pre.card', JSON.stringify(spec, null, 2))),
    }),
  ];
}
