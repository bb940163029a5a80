// The list of all tasks, and the page of a task.

import { may, now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { duration, words } from '../lib/format.js';
import { first } from '../lib/live.js';
import { address } from '../lib/routes.js';
import {
  agentLink,
  amountFacts,
  card,
  code,
  columns,
  facts,
  frameworkLink,
  heading,
  link,
  live,
  notice,
  tabs,
  tags,
  taskBadge,
  time,
  timeline,
  tone,
} from '../parts/basics.js';
import { allocationFigures } from '../parts/charts.js';
import { fileBrowser } from '../parts/files.js';
import { scopeOf } from '../parts/list.js';
import { lastLines, taskOutput } from '../parts/logs.js';
import { killAction, ownerLink, taskList } from '../parts/task-list.js';

const STATES = {
  TASK_STAGING: 'The host prepares the container: it fetches the files and the image, and starts the executor.',
  TASK_STARTING: 'The executor is starting the task.',
  TASK_KILLING: 'The task is being killed.',
  TASK_KILLED: 'The task was killed.',
  TASK_FAILED: 'The task has failed.',
  TASK_ERROR: 'The task was rejected.',
  TASK_UNREACHABLE: 'The host does not respond. The task may still run there.',
};

export function index(page) {
  const [scope, text] = scopeOf(page);
  return [heading('Tasks', { text: text ?? 'Running and recent tasks of all jobs and frameworks.' }), taskList(page, scope)];
}

function why({ state, statuses }) {
  if (['TASK_RUNNING', 'TASK_FINISHED'].includes(state)) return null;
  const { message, reason } = statuses.at(-1) ?? {};
  const text = [STATES[state] ?? 'The task is lost.', ' ', message, reason && ` (${words(reason).toLowerCase()})`];
  return notice(tone(state), h('b', 'Why is this not running?'), h('p', text));
}

function details(task) {
  const { role, resources, container } = task.definition;
  return facts({
    ID: code(task.id),
    Framework: frameworkLink(task),
    Role: link(['roles', role], role),
    User: task.user,
    Image: container?.docker?.image ?? container?.mesos?.image?.docker?.name,
    ...amountFacts(task.amounts),
    Ports: resources.ports,
    Health: task.healthy !== null && (task.healthy ? 'Healthy' : 'Unhealthy'),
    Started: time(task.started_at),
    Duration: task.started_at && duration((task.ended ? task.updated_at : now()) - task.started_at),
    'Exit status': task.statuses.at(-1)?.exit_status,
    Labels: tags(task.labels),
  });
}

function overview(page, query, task) {
  const output = (file) => card(file, lastLines(page, task, file), link(page.path, `All of ${file}`, { tab: 'logs', file }));
  const states = ({ statuses }) =>
    timeline(statuses.map((status) => ({ ...status, title: words(status.state), text: status.message })).reverse());
  return [
    live(page, [query], why),
    columns(output('stdout'), output('stderr')),
    allocationFigures(page, { task: task.id, framework: task.framework_id }),
    !task.ended && task.definition.executor_id && h('p.quiet.footnote', '"Used" includes all tasks of the same executor.'),
    columns(card('Details', live(page, [query], details)), card('Timeline', live(page, [query], states))),
  ];
}

/** The address has the IDs of the framework and the task, or only that of the task. */
export async function detail(page, ...ids) {
  const query = { view: 'task', task: ids.at(-1), framework: ids.at(-2) };
  const task = await first(query, page.signal);
  const { agent } = page.parameters;
  if (task.error && agent) return location.replace(address(['tasks'], { agent, framework: query.framework }));
  if (task.error) throw new Error(task.error);
  const title = live(page, [query], (task) => {
    const text = ['Task of ', ownerLink(task), ' on ', agentLink(task)];
    return heading(task.name || task.id, { state: taskBadge(task), text, actions: killAction(task) });
  });
  const hasShell = !task.ended && may('launch_nested_container_sessions_as_user');
  return [
    title,
    await tabs(page, {
      overview: () => overview(page, query, task),
      logs: () => taskOutput(page, task),
      files: () => fileBrowser(page, task),
      terminal: hasShell && (async () => (await import('../parts/terminal.js')).terminal(page, task)),
      definition: () => live(page, [query], ({ definition }) => h('pre.card', JSON.stringify(definition, null, 2))),
    }),
  ];
}
