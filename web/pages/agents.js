// The list and the map of agents, and the page of an agent.

import { API, call, may, post } from '../lib/api.js';
import { h, update } from '../lib/dom.js';
import { RESOURCES, count, number } from '../lib/format.js';
import { endpoint, watch } from '../lib/live.js';
import { address } from '../lib/routes.js';
import {
  badge,
  card,
  code,
  columns,
  eventCard,
  facts,
  heading,
  link,
  live,
  load,
  notice,
  quiet,
  tabs,
  tags,
  time,
  tone,
} from '../parts/basics.js';
import { capacityFigures, meter } from '../parts/charts.js';
import { daemonLog, mayReadDaemonLogs } from '../parts/daemon-log.js';
import { action, field } from '../parts/dialog.js';
import { column, list, twoLines } from '../parts/list.js';
import { taskList } from '../parts/task-list.js';
import { taskTabs } from '../parts/task-tabs.js';
import { scheduleAction } from './maintenance.js';
import { offerList } from './offers.js';

/** Up to this number of agents, the map has room for their names. */
const MAX_NAMED_CELLS = 96;

/** Only the scheduler of jobs knows the conditions of hosts. Without it, the result is an error. */
const NOTICES = endpoint('/meseta/v1/jobs/agents');
/** Number of agents that a notice above the list links to. */
const MAX_LINKS = 10;

const STATES = {
  unhealthy: 'This host reports a problem, so it gets no new tasks.',
  draining: 'The services of this host move away, and then its other tasks are killed. It gets no new ones.',
  drained: 'This host is empty and ready for maintenance. Reactivate it afterwards.',
  deactivated: 'This host gets no new tasks. Its running tasks continue.',
  disconnected: 'The connection to this host has ended. It becomes unreachable unless it shows a sign of life soon.',
  unreachable: 'This host has stopped responding. Its tasks may still run.',
  recovered: 'This host has not registered with the new leading master yet.',
};

const change = (type, agent, fields) => post('api/v1', call(type, { agent_id: { value: agent.id }, ...fields }));

function drainAction(agent) {
  if (!may('drain_agents') || !['active', 'quarantined', 'unhealthy', 'deactivated', 'disconnected'].includes(agent.state))
    return null;
  return action('Drain', {
    title: `Drain ${agent.host}?`,
    text: `This kills ${count(agent.tasks, 'task')}, which jobs and frameworks can start elsewhere. The host gets no tasks until you reactivate it.`,
    fields: () =>
      field(
        'Longest grace period, in seconds',
        { name: 'grace', type: 'number', min: 0 },
        'Leave it empty to give each task its own.',
      ),
    danger: true,
    done: `${agent.host} is being drained.`,
    run: ({ grace }) => change('DRAIN_AGENT', agent, grace && { max_grace_period: { seconds: Number(grace) } }),
  });
}

function simpleAction(agent, label, type, text, state, danger) {
  return action(label, {
    title: `${label} ${agent.host}?`,
    text,
    danger,
    done: `${agent.host} is ${state}.`,
    run: () => change(type, agent),
  });
}

function reactivateAction(agent) {
  const isPossible = may('reactivate_agents') && agent.deactivated && agent.state !== 'draining';
  return isPossible && simpleAction(agent, 'Reactivate', 'REACTIVATE_AGENT', 'The host gets tasks again.', 'active');
}

const quarantineOf = ({ quarantines = [] }, id) => quarantines.find(({ agent_id }) => agent_id === id);

function liftAction(agent) {
  if (!may('reactivate_agents')) return null;
  return action('End quarantine', {
    title: `End the quarantine of ${agent.host}?`,
    text: 'The host gets tasks of jobs again. If launches still fail there, it returns into quarantine.',
    done: `The quarantine of ${agent.host} has ended.`,
    run: () => post(`${API}/jobs/agents/lift`, { agent_id: agent.id }),
  });
}

function quarantineNotice({ reason, until }) {
  return notice('warn', 'This host is in quarantine, and gets no tasks of jobs until ', time(until), `: ${reason}`);
}

/** A quarantine has a notice of its own, with the last error. */
function conditionNotices({ conditions = [] }, id) {
  return conditions
    .filter(({ agent_id, kind }) => agent_id === id && kind !== 'quarantined')
    .map(({ kind, reason, since }) => notice(tone(kind), `The condition "${kind}" began `, time(since), `: ${reason}`));
}

function outageNotices({ outages = [] }) {
  return outages.map(({ jobs, reason }) => notice('warn', `An outage delays ${count(jobs, 'job')}: ${reason}`));
}

function hostSummary(hosts, text) {
  const links = hosts
    .slice(0, MAX_LINKS)
    .map(({ agent_id: id }, index) => [index > 0 && ', ', link(['agents', id], id.split('-').at(-1))]);
  return links.length > 0 && notice('warn', `${count(hosts.length, 'host')} ${text}: `, links);
}

/** The master has removed the agents of these hosts, so they have neither rows nor pages. */
function maintenanceSummaries(conditions) {
  const awaited = new Set(conditions.filter(({ kind }) => kind === 'disconnected').map(({ agent_id }) => agent_id));
  const summary = (isAwaited, text) => {
    const hosts = conditions.filter(({ kind, agent_id }) => kind === 'maintenance' && awaited.has(agent_id) === isAwaited);
    const names = hosts.slice(0, MAX_LINKS).map(({ hostname, agent_id }) => hostname ?? agent_id);
    return hosts.length > 0 && notice('warn', `${count(hosts.length, 'host')} ${text}: ${names.join(', ')}`);
  };
  return [summary(false, 'down for maintenance'), summary(true, 'not started after maintenance')];
}

function summaries(notices) {
  const { quarantines = [], conditions = [] } = notices;
  const overdue = conditions.filter(({ kind }) => kind === 'overdue');
  const degraded = conditions.filter(({ kind }) => kind === 'degraded');
  return [
    hostSummary(quarantines, 'in quarantine after failed launches'),
    hostSummary(conditions.filter(({ kind }) => kind === 'other_release'), 'with another release than the masters'),
    hostSummary(overdue, 'on which a step hangs'),
    hostSummary(degraded, 'with GPUs out of service'),
    maintenanceSummaries(conditions),
    outageNotices(notices),
  ];
}

function actions(agent) {
  const deactivate = simpleAction(agent, 'Deactivate', 'DEACTIVATE_AGENT', STATES.deactivated, 'deactivated');
  const remove = simpleAction(
    agent,
    'Remove',
    'MARK_AGENT_GONE',
    'The host can never return with this ID, and its tasks and volumes are lost.',
    'gone',
    true,
  );
  return [
    agent.ip && scheduleAction(agent),
    ['active', 'quarantined'].includes(agent.state) && may('deactivate_agents') && deactivate,
    reactivateAction(agent),
    drainAction(agent),
    ['drained', 'unreachable'].includes(agent.state) && may('mark_agents_gone') && remove,
  ];
}

function gaugeColumn({ name, title, format }, index) {
  const cell = ({ capacity }) => {
    const [total, used, reserved] = [capacity.total[index], capacity.used[index], capacity.reserved[index]];
    return total
      ? h('div.gauge', h('div', format(used), quiet(` / ${format(total)}`)), meter(used, total, reserved))
      : quiet('–');
  };
  return column(title, `-${name}`, cell, index < 2 ? 'minor' : 'extra');
}

function map(rows) {
  const isDense = rows.length > MAX_NAMED_CELLS;
  const cell = ([id, host, state, used]) => {
    const present = RESOURCES.map((resource, index) => ({ ...resource, share: used[index] })).filter(
      ({ share }) => share !== null,
    );
    const title = [`${host}: ${state}`, ...present.map(({ title, share }) => `${title} ${share}%`)].join(', ');
    const bar = ({ name, share }) => h(`i.${name}`, { style: { '--share': `${share}%` } });
    const named = () => [
      h('div', h('b', host), state !== 'active' && badge(state)),
      present.map((one) => [quiet(one.title), bar(one), quiet(`${one.share}%`)]),
    ];
    return h('a', { key: id, href: address(['agents', id]), class: tone(state), title }, isDense ? present.map(bar) : named());
  };
  const keys = [...RESOURCES.map(({ name, title }) => h(`span.key.${name}`, title)), badge('deactivated'), badge('unreachable')];
  return [isDense && h('div.toolbar', keys), h('div.map', { class: isDense ? 'dense' : 'named' }, rows.map(cell))];
}

export async function index(page) {
  const summary = h('div.live');
  watch(NOTICES, page.signal, (notices) => update(summary, summaries(notices)));
  const none = ['No hosts yet. To add a server, run ', code('sudo meseta host join TOKEN@HOST:PORT'), ' on it.'];
  const common = { label: 'Hosts', sort: 'host', states: ['active'], none };
  const columns = [
    column('Host', 'host', ({ id, host, attributes }) =>
      twoLines(link(['agents', id], host), attributes.replaceAll(';', ' · ') || id),
    ),
    column('State', 'state', ({ state }) => badge(state)),
    ...RESOURCES.map(gaugeColumn),
    column('Tasks', '-tasks', ({ tasks }) => number(tasks), 'numeric minor'),
    column('Actions', null, (agent) => reactivateAction(agent) || drainAction(agent), 'numeric minor'),
  ];
  return [
    heading('Hosts', { text: 'The hosts that run tasks, with their allocated resources.' }),
    summary,
    await tabs(page, {
      list: () => list(page, { ...common, query: { view: 'agents' }, columns }),
      map: () => list(page, { ...common, query: { view: 'agent_map' }, limit: 1000, body: map }),
    }),
  ];
}

function details(agent) {
  return facts({
    ID: code(agent.id),
    Address: agent.address,
    Version: agent.version,
    Registered: agent.registered_at && time(agent.registered_at),
    Region: agent.domain && `${agent.domain.region}, zone ${agent.domain.zone}`,
    Attributes: tags(agent.attributes.split(';').filter(Boolean)),
    Resources: tags(agent.resources ?? []),
  });
}

export async function detail(page, id) {
  const filter = { agent: id };
  const query = { view: 'agent', ...filter };
  const { host } = await load(page, query);
  const title = (agent, notices) => {
    const quarantine = quarantineOf(notices, id);
    return [
      heading(agent.host, {
        state: badge(agent.state),
        text: `Host with ${count(agent.tasks, 'task')}`,
        actions: [quarantine && liftAction(agent), actions(agent)],
      }),
      STATES[agent.state] && notice(tone(agent.state), STATES[agent.state]),
      quarantine && quarantineNotice(quarantine),
      conditionNotices(notices, id),
    ];
  };
  const figures = (agent, history, use) =>
    agent.address && capacityFigures(agent.capacity, history, use, (amounts, index) => ({ allocated: amounts[index] }));
  return [
    live(page, [query, NOTICES], title),
    await tabs(page, {
      overview: () => [
        live(page, [query, { view: 'allocation', ...filter }, { view: 'use', ...filter }], figures),
        taskList(page, filter),
        columns(card('Details', live(page, [query], details)), eventCard(page, 'Timeline', filter)),
      ],
      ...taskTabs(page, filter),
      offers: () => offerList(page, filter),
      agent_log: mayReadDaemonLogs() && (() => daemonLog(page, { [host]: filter })),
    }),
  ];
}
