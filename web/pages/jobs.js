// Services, batch jobs and scheduled jobs.

import { API, get, may, now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, duration, number, sentence, sum, words } from '../lib/format.js';
import { exact, jobsOf, statusOf } from '../lib/jobs.js';
import { endpoint, first } from '../lib/live.js';
import { address, taskAddress } from '../lib/routes.js';
import { actorNotices, actorTab, hasActors, isActorService, notableActors, poolFigures, shardTable } from '../parts/actors.js';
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
import { allocationFigures } from '../parts/charts.js';
import { diff } from '../parts/diff.js';
import { jobActions, restoreAction } from '../parts/job-actions.js';
import { jobEventList, recentJobEvents } from '../parts/job-events.js';
import { JOB_COLUMNS, applicationLink } from '../parts/job-list.js';
import { activeTasks, jobFigures, jobNotices, logParameters } from '../parts/job-status.js';
import { column, list, table, twoLines } from '../parts/list.js';
import { sourceView } from '../parts/source.js';
import { killAction } from '../parts/task-list.js';
import { taskTabs } from '../parts/task-tabs.js';

/** Number of tasks in the overview of a job. Its tab 'Tasks' has all of them. */
const OVERVIEW_TASKS = 8;

const KINDS = { service: 'Service', batch: 'Batch job', scheduled: 'Scheduled job' };

/** The tabs of the list. Each type has its own, so that many single runs cannot hide the services. */
const TABS = { service: 'Services', batch: 'Batch jobs', scheduled: 'Scheduled jobs', all: 'All' };

function typeTabs(page, selected) {
  const queries = Object.keys(KINDS).map((kind) => jobsOf(kind, 1));
  return live(page, queries, (...lists) => {
    const tab = ([type, title], index) => {
      const counts = lists[index]?.counts;
      const attributes = { href: address(page.path, { type }), 'aria-current': type === selected && 'page' };
      return h('a', attributes, title, counts && quiet(` ${number(sum(Object.values(counts)))}`));
    };
    return h('nav.tabs', { 'aria-label': 'Types' }, Object.entries(TABS).map(tab));
  });
}

export async function index(page) {
  const services = await first(jobsOf('service', 1), page.signal);
  if (services.status === 404) return [heading('Jobs'), h('div.card', empty('This master runs with ', code('--no-jobs')))];
  const { type, state, search } = page.parameters;
  const preferred = services.jobs?.length && !state && !search ? 'service' : 'all';
  const selected = Object.hasOwn(TABS, type) ? type : preferred;
  page.set({ type: selected });
  const jobs = list(page, {
    label: 'Jobs',
    query: jobsOf(selected === 'all' ? undefined : selected, 50),
    pageOf: ({ jobs }) => jobs,
    states: ['running', 'pending', 'failing', 'failed'],
    none: [
      selected === 'all' ? 'No jobs yet. ' : `No ${TABS[selected].toLowerCase()} yet. `,
      may('run_tasks') && [link(['editor'], 'Start from an example'), ', or run ', code('meseta submit FILE')],
    ],
    columns: JOB_COLUMNS,
  });
  const text = 'Services, batch jobs and scheduled jobs.';
  return [heading('Jobs', { text, actions: newJobButton() }), typeTabs(page, selected), jobs];
}

function details({ spec, ...job }) {
  return facts({
    Application: applicationLink(job),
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
  return badge(healthy ? 'ready' : 'not_ready');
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
    column('Host', 'host', (task) => [agentLink(task), task.ports.length > 0 && quiet(`:${task.ports.join(', ')}`)], 'minor'),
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

function overview(page, job) {
  const { name, kind, pool } = job;
  const query = statusOf(name);
  const addresses = kind === 'service' && !pool ? [endpoint(`/${API}/jobs/endpoints`, { name: exact(name) })] : [];
  return [
    live(page, [query], jobNotices),
    hasActors(job) && live(page, [query], actorNotices),
    live(page, [query, ...addresses], pool ? poolFigures : jobFigures),
    isActorService(job) && live(page, [query], shardTable),
    hasActors(job) && live(page, [query], notableActors),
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
  const type = (job) => (job.pool ? 'Pool of actors' : `${KINDS[job.kind]}, version ${job.version}`);
  const title = (job) => heading(job.name, { state: badge(job.state), text: type(job), actions: jobActions(job) });
  const { logs, files, terminal } = taskTabs(page, { job: job.name });
  return [
    live(page, [query], title),
    await tabs(page, {
      overview: () => overview(page, job),
      runs: job.kind === 'scheduled' && (() => runList(page, query)),
      actors: hasActors(job) && (() => actorTab(page, job.name)),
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
