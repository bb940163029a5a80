// The list of frameworks, and the page of a framework.

import { call, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, duration, number } from '../lib/format.js';
import { badge, card, code, columns, eventCard, facts, heading, link, live, load, tabs, tags, time } from '../parts/basics.js';
import { allocationFigures } from '../parts/charts.js';
import { action } from '../parts/dialog.js';
import { amountColumns, column, list, twoLines } from '../parts/list.js';
import { taskList } from '../parts/task-list.js';
import { taskTabs } from '../parts/task-tabs.js';
import { whyCard } from '../parts/why.js';
import { offerList } from './offers.js';

const roleLinks = ({ roles }) => roles.map((role, index) => [index > 0 && ', ', link(['roles', role], role)]);

export function frameworkList(page, filter) {
  return list(page, {
    label: 'Frameworks',
    query: { view: 'frameworks', ...filter },
    sort: '-tasks',
    states: ['active', 'waiting'],
    none: 'No framework has subscribed.',
    columns: [
      column('Framework', 'name', ({ id, name }) => twoLines(link(['frameworks', id], name || id), id)),
      column('State', 'state', ({ state }) => badge(state)),
      column('Roles', null, roleLinks, 'extra'),
      column('Tasks', '-tasks', ({ tasks }) => number(tasks), 'numeric minor'),
      column('Offers', '-offers', ({ offers }) => number(offers), 'numeric extra'),
      ...amountColumns('cpus', 'mem', 'gpus'),
      column('Subscribed', '-registered_at', ({ registered_at }) => time(registered_at), 'numeric extra'),
    ],
  });
}

export const index = (page) => [
  heading('Frameworks', { text: 'Schedulers that receive offers and launch tasks.' }),
  frameworkList(page),
];

function title(framework) {
  const { id, name, state, tasks, webui_url } = framework;
  const teardown = action('Tear down', {
    title: `Tear down ${name}?`,
    text: `This kills ${count(tasks, 'task')} and removes the framework. It can never subscribe with this ID again.`,
    danger: true,
    done: `${name} was removed.`,
    run: () => post('api/v1', call('TEARDOWN', { framework_id: { value: id } })),
  });
  const actions = [
    /^https?:\/\//.test(webui_url) && h('a.button', { href: webui_url, rel: 'noreferrer' }, 'Open its interface'),
    state !== 'completed' && may('teardown_frameworks') && teardown,
  ];
  return heading(name || id, { state: badge(state), text: `Framework with ${count(tasks, 'task')}`, actions });
}

function details(framework) {
  return facts({
    ID: code(framework.id),
    Roles: roleLinks(framework),
    User: framework.user,
    Principal: framework.principal,
    Host: framework.host,
    Subscribed: time(framework.registered_at),
    Removed: framework.unregistered_at && time(framework.unregistered_at),
    Checkpointing: framework.checkpoint ? 'On' : 'Off',
    'Failover timeout': duration(framework.failover_timeout),
    Capabilities: tags(framework.capabilities),
    Labels: tags(framework.labels),
  });
}

export async function detail(page, id) {
  const filter = { framework: id };
  const query = { view: 'framework', ...filter };
  const { state } = await load(page, query);
  return [
    live(page, [query], title),
    await tabs(page, {
      overview: () => [
        ['waiting', 'disconnected'].includes(state) && whyCard(page, id),
        allocationFigures(page, filter),
        taskList(page, filter),
        columns(card('Details', live(page, [query], details)), eventCard(page, 'Timeline', filter)),
      ],
      ...taskTabs(page, filter),
      offers: state !== 'completed' && (() => [whyCard(page, id), offerList(page, filter)]),
    }),
  ];
}
