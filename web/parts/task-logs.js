// The logs of a job, framework, role or agent: those of one of its recent tasks.

import { h } from '../lib/dom.js';
import { words } from '../lib/format.js';
import { address } from '../lib/routes.js';
import { empty, load } from './basics.js';
import { logViewer } from './logs.js';

export async function logsOfTasks(page, filter) {
  const query = { view: 'tasks', sort: '-updated_at', limit: 100, ...filter };
  const { rows: tasks } = await load(page, query);
  const task = tasks.find(({ id }) => id === page.parameters.task) ?? tasks.find(({ ended }) => !ended) ?? tasks[0];
  if (!task) return h('div.card', empty('No task has started yet.'));
  const option = ({ id, host, state }) =>
    h('option', { value: id, selected: id === task.id }, `${id} on ${host} (${words(state).toLowerCase()})`);
  const onchange = ({ target }) => location.replace(address(page.path, { ...page.parameters, task: target.value }));
  return logViewer(
    page,
    task,
    ['stdout', 'stderr'],
    h('select', { 'aria-label': 'Task', autofocus: 'task' in page.parameters, onchange }, tasks.map(option)),
  );
}
