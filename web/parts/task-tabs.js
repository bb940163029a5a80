// The logs, files and terminal of a job, framework, role or agent: those of one of its tasks.

import { API, get, may } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { first } from '../lib/live.js';
import { address, taskAddress } from '../lib/routes.js';
import { empty, load } from './basics.js';
import { fileBrowser } from './files.js';
import { logViewer } from './logs.js';

const MAX_CHOICES = 100;

/** Task IDs are unique only within a framework. */
const parametersOf = (task) => ({ task: task.id, framework: task.framework_id });

function chooser(page, tasks, selected) {
  const isSelected = ({ id, framework_id }) => id === selected.id && framework_id === selected.framework_id;
  const choices = tasks.some(isSelected) ? tasks : [selected, ...tasks];
  const option = (task) =>
    h(
      'option',
      { value: task.id, selected: isSelected(task) },
      `${task.id} on ${task.host} (${words(task.state).toLowerCase()})`,
    );
  const onchange = ({ target }) =>
    location.replace(address(page.path, { ...page.parameters, ...parametersOf(choices[target.selectedIndex]) }));
  const autofocus = document.activeElement.matches('.chooser select');
  return h(
    'div.chooser',
    h('select', { 'aria-label': 'Task', autofocus, onchange }, choices.map(option)),
    selected.definition && h('a.nowrap', { href: taskAddress(selected) }, 'Open the task'),
  );
}

/** Returns the ended tasks of a job, the newest first. The job retains them after the master has forgotten them. */
async function historyOf(name) {
  const { jobs } = await get(`${API}/jobs/tasks`, { name });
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
  const wanted = id ? { task: id, framework } : parametersOf(rows.find(({ ended }) => !ended) ?? rows[0]);
  const result = await first({ view: 'task', ...wanted, ...filter }, page.signal);
  const task = result.error ? history.find(({ id }) => id === wanted.task) : result;
  if (!task) throw new Error(result.error);
  return [chooser(page, rows, task), await render(task, !id && rows.length > 1)];
}

/** Returns the tabs for the tasks that pass a filter. */
export function taskTabs(page, filter) {
  const shell = async (task, isArbitrary) =>
    task.ended
      ? h('div.card', empty('This task has ended. Choose a running one.'))
      : (await import('./terminal.js')).terminal(page, task, { autostart: !isArbitrary });
  const none = 'No task has started yet.';
  return {
    logs: () => withTask(page, filter, none, (task) => logViewer(page, task, ['stdout', 'stderr'])),
    files: () => withTask(page, filter, none, (task) => fileBrowser(page, task, parametersOf(task))),
    terminal:
      may('launch_nested_container_sessions_as_user') &&
      (() => withTask(page, { ...filter, state: 'running' }, 'No task is running.', shell)),
  };
}
