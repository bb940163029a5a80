// The logs, files and terminal of a job, framework, role or agent.

import { API, get, may } from '../lib/api.js';
import { h, update } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { exact, statusOf } from '../lib/jobs.js';
import { first, watch } from '../lib/live.js';
import { taskKey } from '../lib/output.js';
import { address, taskAddress } from '../lib/routes.js';
import { empty, load, quiet } from './basics.js';
import { fileBrowser } from './files.js';
import { outputViewer, taskOutput } from './logs.js';

const MAX_CHOICES = 100;
/** Maximum number of tasks whose logs are merged. */
const MAX_MERGED = 50;

/** Task IDs are unique only within a framework. */
const parametersOf = (task) => ({ task: task.id, framework: task.framework_id });

/** Returns the choice of a task. Logs can also show all tasks, which `null` stands for. */
function chooser(page, tasks, selected, note) {
  const keyOf = (task) => (task ? taskKey(task) : 'all');
  const isSelected = (task) => keyOf(task) === keyOf(selected);
  const choices = page.parameters.tab === 'logs' ? [null, ...tasks] : [...tasks];
  if (!choices.some(isSelected)) choices.push(selected);
  const text = (task) => (task ? `${task.id} on ${task.host} (${words(task.state).toLowerCase()})` : 'All tasks');
  const option = (task) => h('option', { key: keyOf(task), selected: isSelected(task) }, text(task));
  const onchange = ({ target }) =>
    location.replace(address(page.path, { ...page.parameters, ...parametersOf(choices[target.selectedIndex] ?? {}) }));
  const autofocus = document.activeElement.matches('.chooser select');
  return h(
    'div.chooser',
    h('select', { 'aria-label': 'Task', autofocus, onchange }, choices.map(option)),
    selected?.definition && h('a.nowrap', { href: taskAddress(selected) }, 'Open the task'),
    note,
  );
}

/** Returns the ended tasks of a job, the newest first. The job retains them after the master has forgotten them. */
async function historyOf(name) {
  const { jobs } = await get(`${API}/jobs/tasks`, { name: exact(name) });
  return Object.values(jobs)
    .flat()
    .filter((task) => task.ended_at)
    .sort((one, other) => other.ended_at - one.ended_at)
    .map((task) => ({ ...task, ended: true }));
}

/** Shows the task of the address, or else a recent one. `render` also receives whether that choice was arbitrary. */
async function withTask(page, filter, none, render) {
  const { rows: recent } = await load(page, { view: 'tasks', sort: '-updated_at', limit: MAX_CHOICES, ...filter });
  const history = filter.job && !filter.state ? await historyOf(filter.job) : [];
  const rows = [...recent, ...history.filter(({ id }) => !recent.some((task) => task.id === id))].slice(0, MAX_CHOICES);
  const { task: id, framework } = page.parameters;
  if (!id && !rows.length) return h('div.card', empty(none));
  const counts = (row) => !history.some((task) => task.id === row.id && (task.superseded || task.earlier));
  const wanted = id ? { task: id, framework } : parametersOf(rows.find(({ ended }) => !ended) ?? rows.find(counts) ?? rows[0]);
  const result = await first({ view: 'task', ...wanted, ...filter }, page.signal);
  const task = result.error ? history.find(({ id }) => id === wanted.task) : result;
  if (!task) throw new Error(result.error);
  return [chooser(page, rows, task), await render(task, !id && rows.length > 1)];
}

/** Reports the newest tasks that pass a filter, the active ones first. */
function watchTasks(filter, signal, listener) {
  const recent = { view: 'tasks', sort: '-updated_at', limit: MAX_CHOICES, ...filter };
  // A job knows the index and the version of its tasks, and the master also knows their sidecars.
  const queries = [filter.job && statusOf(filter.job), { ...recent, state: 'running' }, recent].filter(Boolean);
  const results = queries.map(() => null);
  const colors = new Map();
  const ofJob = (task) => ({
    ...task,
    ended: Boolean(task.ended_at),
    label: `#${task.index} v${task.version}`,
    color: task.index,
  });
  function ofMaster(task) {
    if (colors.size > 10 * MAX_CHOICES) colors.clear();
    if (!colors.has(task.id)) colors.set(task.id, colors.size);
    return { ...task, label: task.id, color: colors.get(task.id) };
  }
  function report() {
    const tasks = new Map();
    for (const task of results.flat()) if (!tasks.has(taskKey(task))) tasks.set(taskKey(task), task);
    const started = [...tasks.values()].filter(({ state, earlier }) => state !== 'TASK_STAGING' && !earlier);
    listener(started.sort((one, other) => one.ended - other.ended));
  }
  queries.forEach((query, index) =>
    watch(query, signal, ({ tasks = [], rows = [] }) => {
      results[index] = [...tasks.map(ofJob), ...rows.map(ofMaster)];
      if (!results.includes(null)) report();
    }),
  );
}

/** Shows the output of all tasks that pass a filter, including those that start later. */
function mergedLogs(page, filter) {
  const top = h('div.live');
  const follow = (signal, listener) =>
    watchTasks(filter, signal, (tasks) => {
      const note = tasks.length > MAX_MERGED && quiet(`This log merges only ${MAX_MERGED} tasks, the active ones first.`);
      update(top, chooser(page, tasks.slice(0, MAX_CHOICES), null, note));
      listener(tasks.slice(0, MAX_MERGED));
    });
  return [top, outputViewer(page, follow)];
}

/** Returns the tabs for the tasks that pass a filter. */
export function taskTabs(page, filter) {
  const shell = async (task, isArbitrary) =>
    task.ended
      ? h('div.card', empty('This task has ended. Choose a running one.'))
      : (await import('./terminal.js')).terminal(page, task, { autostart: !isArbitrary });
  const none = 'No task has started yet.';
  return {
    logs: () =>
      page.parameters.task ? withTask(page, filter, none, (task) => taskOutput(page, task)) : mergedLogs(page, filter),
    files: () => withTask(page, filter, none, (task) => fileBrowser(page, task, parametersOf(task))),
    terminal:
      may('launch_nested_container_sessions_as_user') &&
      (() => withTask(page, { ...filter, state: 'running' }, 'No task is running.', shell)),
  };
}
