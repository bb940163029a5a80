// The maintenance schedule, and machines that are down.

import { get, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { duration } from '../lib/format.js';
import { endpoint, first, watch } from '../lib/live.js';
import { badge, heading, link, quiet, time } from '../parts/basics.js';
import { action, field } from '../parts/dialog.js';
import { column, list, twoLines } from '../parts/list.js';

const keyOf = ({ hostname = '', ip = '' }) => `${hostname.toLowerCase()}/${ip}`;

/** Removes a machine from the schedule, and adds it with a new window if there is one. The master accepts only whole schedules. */
async function reschedule(machine, unavailability) {
  const { windows = [] } = await get('maintenance/schedule');
  for (const window of windows) window.machine_ids = window.machine_ids.filter((other) => keyOf(other) !== keyOf(machine));
  if (unavailability) windows.push({ machine_ids: [machine], unavailability });
  await post('maintenance/schedule', { windows: windows.filter((window) => window.machine_ids.length) });
}

/** A machine is identified by the host name and the address of its agents. */
async function findAgent(host, signal) {
  const { rows = [] } = await first({ view: 'agent_map', search: host, limit: 1000 }, signal);
  const [id] = rows.find(([, name]) => name.toLowerCase() === host.toLowerCase()) ?? [];
  const agent = id && (await first({ view: 'agent', agent: id }, signal));
  if (!agent?.ip) throw new Error(`No registered host has the name '${host}'.`);
  return agent;
}

export function scheduleAction(agent) {
  if (!may('update_maintenance_schedules')) return null;
  const inOneHour = () => new Date(Date.now() + (60 - new Date().getTimezoneOffset()) * 60_000).toISOString().slice(0, 16);
  return action('Schedule maintenance', {
    primary: !agent,
    title: `Schedule maintenance${agent ? ` of ${agent.host}` : ''}`,
    text: 'Frameworks are notified, so that they can move their tasks. The master stops nothing until you start the maintenance.',
    fields: () => [
      !agent && field('Host name', { name: 'host', required: true }),
      field('Start, in local time', { name: 'start', type: 'datetime-local', required: true, value: inOneHour() }),
      field(
        'Duration, in minutes',
        { name: 'minutes', type: 'number', min: 1, value: 60 },
        'Leave it empty if the end is unknown.',
      ),
    ],
    verb: 'Schedule',
    done: 'The maintenance is scheduled.',
    async run({ host, start, minutes }, signal) {
      const { host: hostname, ip } = agent ?? (await findAgent(host.trim(), signal));
      const window = {
        start: { nanoseconds: new Date(start) * 1e6 },
        duration: minutes ? { nanoseconds: minutes * 60e9 } : undefined,
      };
      await reschedule({ hostname, ip }, window);
    },
  });
}

function actions({ machine, host, state }) {
  const change = (permission, label, text, done, run, danger) =>
    may(permission) && action(label, { title: `${label} the maintenance of ${host}?`, text, done, run, danger });
  if (state === 'down')
    return change('stop_maintenances', 'End', 'Agents can register from this machine again.', `${host} is up.`, () =>
      post('machine/up', [machine]),
    );
  return [
    change('update_maintenance_schedules', 'Remove', 'The machine leaves the schedule.', 'The window is removed.', () =>
      reschedule(machine),
    ),
    change(
      'start_maintenances',
      'Start',
      'Its agents shut down, and their tasks are killed.',
      `${host} is down.`,
      () => post('machine/down', [machine]),
      true,
    ),
  ];
}

function machines({ windows = [] }, { down_machines = [], draining_machines = [] }) {
  const down = new Set(down_machines.map(keyOf));
  const answers = new Map(draining_machines.map(({ id, statuses }) => [keyOf(id), statuses]));
  return windows.flatMap(({ machine_ids, unavailability }) =>
    machine_ids.map((machine) => ({
      id: keyOf(machine),
      machine,
      host: machine.hostname || machine.ip,
      state: down.has(keyOf(machine)) ? 'down' : 'scheduled',
      start: unavailability.start.nanoseconds / 1e9,
      seconds: unavailability.duration && unavailability.duration.nanoseconds / 1e9,
      answers: answers.get(keyOf(machine)) ?? [],
    })),
  );
}

function answers({ answers }) {
  const accepted = answers.filter(({ status }) => status === 'ACCEPT').length;
  return answers.length ? `${accepted} accepted, ${answers.length - accepted} declined` : quiet('No answers');
}

export async function index(page) {
  let status = await first(endpoint('/maintenance/status'), page.signal);
  const schedule = list(page, {
    label: 'Machines',
    query: endpoint('/maintenance/schedule'),
    rowsOf: (schedule) => machines(schedule, status),
    sort: 'start',
    states: ['scheduled', 'down'],
    none: 'No maintenance is scheduled.',
    columns: [
      column('Machine', 'host', ({ host, machine }) => twoLines(link(['agents'], host, { search: host }), machine.ip)),
      column('State', 'state', ({ state }) => badge(state)),
      column('Start', 'start', ({ start }) => time(start)),
      column('Duration', '-seconds', ({ seconds }) => (seconds ? duration(seconds) : quiet('Unknown')), 'minor'),
      column('Frameworks', null, answers, 'extra'),
      column('Actions', null, (row) => h('div.actions', actions(row)), 'numeric'),
    ],
  });
  watch(endpoint('/maintenance/status'), page.signal, (current) => {
    status = current;
    schedule.redraw();
  });
  const text = ['Planned downtime of hosts. To free up a host right now, drain it under ', link(['agents'], 'Hosts'), '.'];
  return [heading('Maintenance', { text, actions: scheduleAction() }), schedule];
}
