// Addresses of pages: #/SECTION/ID...?PARAMETERS. Everything that a page shows follows from its address.

import { queryString } from './api.js';

/**
 * Sections in the order of the menu, with the key that follows 'g'. Each has a module in pages/. A section with a `parent`
 * has no entry of its own.
 */
export const SECTIONS = [
  { name: 'overview', title: 'Overview', key: 'o' },
  { name: 'help', title: 'Manual', key: 'h' },
  { name: 'jobs', title: 'Jobs', key: 'j', group: 'Work' },
  { name: 'applications', title: 'Applications', key: 'l' },
  { name: 'editor', title: 'New job', key: 'n', parent: 'jobs' },
  { name: 'queue', title: 'Queue', key: 'q' },
  { name: 'tasks', title: 'Tasks', key: 't' },
  { name: 'events', title: 'Events', key: 'e' },
  { name: 'usage', title: 'Usage', key: 'c', group: 'Teams and data' },
  { name: 'teams', title: 'Teams', key: 'p' },
  { name: 'secrets', title: 'Secrets', key: 'x' },
  { name: 'volumes', title: 'Volumes', key: 'v' },
  { name: 'agents', title: 'Hosts', key: 'a', group: 'Cluster' },
  { name: 'maintenance', title: 'Maintenance', key: 'w' },
  { name: 'masters', title: 'Masters', key: 'm' },
  { name: 'audit', title: 'Audit', key: 'u' },
  { name: 'frameworks', title: 'Frameworks', key: 'f', isForExperts: true },
  { name: 'offers', title: 'Offers', key: 's', isForExperts: true },
  { name: 'roles', title: 'Roles', key: 'r', isForExperts: true },
];

export const address = (path, parameters) => `#/${path.map(encodeURIComponent).join('/')}${queryString(parameters)}`;
export const taskAddress = (task, parameters) => address(['tasks', task.framework_id, task.id], parameters);

function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/** Returns the path and the parameters of an address. */
export function parse(hash) {
  const [, path, query] = hash.match(/^#?!?([^?]*)(.*)$/s);
  return fromMesos(path.split('/').filter(Boolean).map(decode), Object.fromEntries(new URLSearchParams(query)));
}

/** Translates the addresses of Mesos's interface, which frameworks put in their links. */
function fromMesos(path, parameters) {
  if (path[0] === 'home') return [[], parameters];
  if (!['agents', 'hosts', 'slaves'].includes(path[0])) return [path, parameters];
  // agents/A/browse?path=SANDBOX, or agents/A/frameworks/F[/executors/E[/tasks/T][/browse]]
  const sandbox = parameters.path?.match(
    /\/frameworks\/([^/]+)\/executors\/([^/]+)(?:\/runs\/[^/]+(?:\/tasks\/([^/]+))?\/?(.*))?/,
  );
  const [, framework, executor, task, directory] = sandbox ?? [null, path[3], path[5], path[7]];
  const agent = path[1];
  if (!framework) return [['agents', ...path.slice(1, 2)], parameters];
  if (!executor) return [['tasks'], { agent, framework }];
  // The executor of a command has the ID of its task. For other executors, the page lists the tasks on the agent.
  const tab = path.at(-1) === 'browse' ? 'files' : undefined;
  return [['tasks', framework, task ?? executor], { tab, directory, agent }];
}
