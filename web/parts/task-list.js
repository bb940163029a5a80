// The list of tasks, which is a part of many pages.

import { API, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { taskAddress } from '../lib/routes.js';
import { agentLink, code, frameworkLink, link, taskBadge, time, tone } from './basics.js';
import { action } from './dialog.js';
import { amountColumns, column, list, twoLines } from './list.js';

export const ownerLink = (task) => (task.job ? link(['jobs', task.job], task.job) : frameworkLink(task));

export function killAction(task) {
  if (task.ended || !may('run_tasks')) return null;
  return action('Kill', {
    title: `Kill ${task.name || task.id}?`,
    text: `The task ${task.id} on ${task.host} receives SIGTERM, and SIGKILL after its grace period. Its ${task.job ? 'job' : 'framework'} may start another one.`,
    danger: true,
    done: 'The task is being killed.',
    run: () => post(`${API}/tasks/kill`, { framework_id: task.framework_id, task_id: task.id }),
  });
}

export function taskList(page, filter) {
  const note = (task) => (tone(task.state) === 'bad' && task.message) || (task.id !== task.name && task.id);
  const name = (task) => twoLines(h('a', { href: taskAddress(task) }, task.name || task.id), note(task));
  const logs = (task) => h('a.button', { href: taskAddress(task, { tab: 'logs' }) }, 'Logs');
  const columns = [
    column('Task', 'name', name),
    column('State', 'state', taskBadge),
    !filter.agent && column('Host', 'host', agentLink, 'minor'),
    !filter.framework && !filter.job && column('Owner', 'framework', ownerLink, 'extra owner'),
    ...amountColumns('cpus', 'mem', 'gpus'),
    column('Updated', '-updated_at', (task) => time(task.updated_at), 'numeric minor'),
    column('Actions', null, (task) => h('div.actions', killAction(task), logs(task)), 'numeric extra'),
  ];
  return list(page, {
    label: 'Tasks',
    query: { view: 'tasks', ...filter },
    columns: columns.filter(Boolean),
    sort: '-updated_at',
    states: ['running', 'failed', 'finished'],
    none: Object.keys(filter).length ? 'No tasks.' : ['No tasks yet. Start one with ', code('meseta run -- echo hello')],
  });
}
