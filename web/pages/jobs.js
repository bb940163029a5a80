// Services, batch jobs and scheduled jobs.

import { API, get, may, now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, duration, number, sentence, words } from '../lib/format.js';
import { exact, statusOf } from '../lib/jobs.js';
import { endpoint, first } from '../lib/live.js';
import { address, taskAddress } from '../lib/routes.js';
import {
  agentLink,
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
  newJobButton,
  quiet,
  tabs,
  tags,
  time,
} from '../parts/basics.js';
import { allocationFigures, meter } from '../parts/charts.js';
import { diff } from '../parts/diff.js';
import { jobActions, restoreAction, scaleAction } from '../parts/job-actions.js';
import { jobEventList, recentJobEvents } from '../parts/job-events.js';
import { activeTasks, jobFigures, jobNotices, logParameters } from '../parts/job-status.js';
import { column, list, table, twoLines } from '../parts/list.js';
import { sourceView } from '../parts/source.js';
import { killAction } from '../parts/task-list.js';
import { taskTabs } from '../parts/task-tabs.js';

/** Number of tasks in the overview of a job. Its tab 'Tasks' has all of them. */
const OVERVIEW_TASKS = 8;

const KINDS = { service: 'Service', batch: 'Batch job', scheduled: 'Scheduled job' };

const owner = ({ team, submitter }) => `team ${team}, submitted by ${submitter ?? 'an administrator'}`;

function progress({ kind, desired, running, succeeded }) {
  if (kind === 'scheduled') return running ? `${number(running)} running` : quiet('–');
  const [done, word] = kind === 'batch' ? [succeeded, 'done'] : [running, 'running'];
  return h('div.gauge', h('div', number(done), quiet(` / ${number(desired)} ${word}`)), meter(done, desired));
}

export async function index(page) {
  const query = endpoint(`/${API}/jobs`, { limit: '50' });
  if ((await first(query, page.signal)).status === 404)
    return [heading('Jobs'), h('div.card', empty('This master runs with ', code('--no-jobs')))];
  const jobs = list(page, {
    label: 'Jobs',
    query,
    pageOf: ({ jobs }) => jobs,
    states: ['running', 'pending', 'failing', 'failed'],
    none: [
      'No jobs yet. ',
      may('run_tasks') && [link(['editor'], 'Start from an example'), ', or run ', code('meseta submit FILE')],
    ],
    columns: [
      column('Job', null, ({ name, message }) => twoLines(link(['jobs', name], name), message)),
      column('State', null, ({ state }) => badge(state)),
      column('Kind', null, ({ kind }) => words(kind), 'minor'),
      column('Tasks', null, progress, 'minor'),
      column('User', null, (job) => h('span', { title: owner(job) }, job.user || quiet('–')), 'extra'),
      column('Submitted', null, (job) => time(job.submitted_at), 'numeric minor'),
      column('Actions', null, scaleAction, 'numeric extra'),
    ],
  });
  return [heading('Jobs', { text: 'Services, batch jobs and scheduled jobs.', actions: newJobButton() }), jobs];
}

function details({ spec, ...job }) {
  return facts({
    Command: spec.command && code([spec.command].flat().join(' ')),
    Image: job.images.join(', ') || spec.image,
    Resources: tags(Object.entries(spec.resources ?? {}).map(([name, amount]) => `${name} = ${JSON.stringify(amount)}`)),
    Constraints: tags(spec.constraints ?? []),
    Class: spec.class && words(spec.class),
    'Time limit': typeof spec.time_limit === 'number' ? duration(spec.time_limit) : spec.time_limit,
    'Failed indices': job.desired > 1 && job.failed_indices,
    'Runs as': job.user,
    Team: job.team !== 'default' && link(['teams', job.team], job.team),
    Submitted: [time(job.submitted_at), job.submitter && ` by ${job.submitter}`],
    Ended: job.ended_at && time(job.ended_at),
  });
}

function health({ status, healthy }) {
  if (status !== 'TASK_RUNNING' || healthy === null) return quiet('–');
  return badge(healthy ? 'healthy' : 'not_ready');
}

/** Returns a task as a row, whose `state` is the filter that selects it. */
function taskRow(task, order) {
  const result = task.failed ? 'failed' : 'ended';
  return { ...task, order, status: task.state, state: task.ended_at ? result : 'active', ended: Boolean(task.ended_at) };
}

function taskColumns({ name, kind }) {
  const logs = (task) => address(['jobs', name], logParameters(task));
  // The master forgets ended tasks earlier than their job does, and then has no page for them.
  const title = (task) => h('a', { href: task.ended ? logs(task) : taskAddress(task), title: task.id }, `${name} #${task.index}`);
  const buttons = (task) => h('div.actions', killAction({ ...task, job: name }), h('a.button', { href: logs(task) }, 'Logs'));
  const runTime = ({ started_at, ended_at }) => (started_at ? duration((ended_at ?? now()) - started_at) : quiet('–'));
  return [
    column('Task', 'index', (task) => twoLines(title(task), task.failed && task.message)),
    column('State', 'status', ({ status }) => badge(status)),
    kind === 'service' && column('Health', 'healthy', health, 'minor'),
    column('Version', '-version', ({ version, outdated }) => [version, outdated && quiet(' (old)')]),
    column('Agent', 'host', (task) => [agentLink(task), task.ports.length > 0 && quiet(`:${task.ports.join(', ')}`)], 'minor'),
    column('Started', '-started_at', ({ started_at }) => time(started_at), 'numeric minor'),
    column('Duration', null, runTime, 'numeric extra'),
    column('Actions', null, buttons, 'numeric extra'),
  ].filter(Boolean);
}

function currentTasks(job) {
  const active = activeTasks(job).sort((one, other) => one.healthy - other.healthy || one.index - other.index);
  const tasks = active.length ? active : job.tasks.filter(({ earlier }) => !earlier);
  const rows = tasks.slice(0, OVERVIEW_TASKS).map(taskRow);
  return card(
    active.length || !rows.length ? 'Active tasks' : 'Last tasks',
    rows.length ? table('Tasks', taskColumns(job), rows) : empty('No task has started yet.'),
    job.tasks.length > rows.length && link(['jobs', job.name], `All ${count(job.tasks.length, 'task')}`, { tab: 'tasks' }),
  );
}

function allTasks(page, job) {
  return list(page, {
    label: 'Tasks',
    query: statusOf(job.name),
    rowsOf: ({ tasks }) => tasks.map(taskRow),
    sort: 'order',
    states: ['active', 'failed', 'ended'],
    none: 'No task has started yet.',
    columns: taskColumns(job),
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
      column('Run', 'name', ({ name, message }) => twoLines(link(['jobs', name], name), message)),
      column('State', 'state', ({ state }) => badge(state)),
      column('Started', '-submitted_at', (run) => time(run.submitted_at), 'numeric'),
      column('Ended', '-ended_at', (run) => time(run.ended_at), 'numeric minor'),
    ],
  });
}

function versions(job) {
  const one = ({ version, note, submitted_at, changes, images }) =>
    card(
      [`Version ${version} `, quiet('· ', time(submitted_at))],
      h('div.plan.padded', h('p', sentence(note)), diff(changes), tags(images)),
      version === job.version ? badge('current') : restoreAction(job, version),
    );
  return job.versions.map(one).reverse();
}

function overview(page, { name, kind }) {
  const query = statusOf(name);
  const addresses = kind === 'service' ? [endpoint(`/${API}/jobs/endpoints`, { name: exact(name) })] : [];
  return [
    live(page, [query], jobNotices),
    live(page, [query, ...addresses], jobFigures),
    live(page, [query], currentTasks),
    allocationFigures(page, { job: name }),
    columns(
      card('Details', live(page, [query], details)),
      card('Recent events', recentJobEvents(page, name), link(page.path, 'All events', { tab: 'events' })),
    ),
  ];
}

export async function detail(page, ...path) {
  const query = statusOf(path.join('/'));
  const job = await load(page, query);
  const title = (job) =>
    heading(job.name, { state: badge(job.state), text: `${KINDS[job.kind]}, version ${job.version}`, actions: jobActions(job) });
  const { logs, files, terminal } = taskTabs(page, { job: job.name });
  return [
    live(page, [query], title),
    await tabs(page, {
      overview: () => overview(page, job),
      runs: job.kind === 'scheduled' && (() => runList(page, query)),
      tasks: () => allTasks(page, job),
      logs,
      events: () => jobEventList(page, job.name),
      versions: () => live(page, [query], versions),
      files,
      terminal,
      definition: async () => card('Job file', sourceView((await get(`${API}/jobs/file`, query.parameters)).text)),
    }),
  ];
}
