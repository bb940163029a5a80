// The agents on an axis of time: until when their jobs may run, and for which jobs they are reserved afterwards.

import { API, now } from '../lib/api.js';
import { h, replace, update } from '../lib/dom.js';
import { count, localTime } from '../lib/format.js';
import { endpoint, successiveSignals } from '../lib/live.js';
import { address } from '../lib/routes.js';
import { agentLink, card, empty, link, live, quiet, toggle } from './basics.js';
import { percent } from './charts.js';
import { pager } from './list.js';

const AGENTS_PER_PAGE = 25;
const HOUR = 3600;
/** The ranges of the axis, with the time between two marks, in seconds. */
const RANGES = {
  '1 hour': { length: HOUR, step: HOUR / 6 },
  '6 hours': { length: 6 * HOUR, step: HOUR },
  '1 day': { length: 24 * HOUR, step: 4 * HOUR },
  '1 week': { length: 168 * HOUR, step: 24 * HOUR },
};
/** Part of the axis that lies in the past. */
const PAST = 0.06;
/** Position on the axis, in percent, of a period that starts later than the axis ends, or at an unknown time. */
const LATER = 78;
/** Number of running jobs of an agent that get a bar. */
const MAX_BARS = 6;
const KINDS = {
  service: 'Service',
  batch: 'Batch job',
  frameworks: 'Other frameworks',
  reservation: 'Reserved',
  maintenance: 'Maintenance',
};

const isPlanned = ({ kind }) => kind === 'reservation' || kind === 'maintenance';

function bar(period, x) {
  const { kind, job, team, tasks, start, end } = period;
  const name = job ?? (tasks ? `Job of ${team ?? 'another team'}` : KINDS[kind]);
  const isLater = isPlanned(period) && (!start || x(start) >= 100);
  const left = isLater ? LATER : x(start ?? 0);
  const right = end ? x(end) : 100;
  const from = start ? `from ${localTime(start)}` : 'start unknown';
  const size = tasks ? `${count(tasks, 'task')}, ${period.percent}%` : `${period.percent}%`;
  const attributes = {
    class: `${kind}${isLater ? ' later' : ''}`,
    href: job && address(['jobs', job]),
    title: `${KINDS[kind]}: ${name}, ${size} of the host, ${from}, ${end ? `until ${localTime(end)} at the latest` : 'no time limit'}`,
    style: { 'margin-left': `${left}%`, width: `${right - left}%` },
  };
  return h(job ? 'a.period' : 'div.period', attributes, h('b', name), ' ', isPlanned(period) ? from : size, isLater && ' →');
}

function agentRow(agent, x) {
  const current = agent.periods.filter((period) => !isPlanned(period) || !period.end || period.end > now());
  const running = current.filter((period) => !isPlanned(period));
  const largest = running.toSorted((one, other) => other.percent - one.percent).slice(0, MAX_BARS);
  const bars = current.filter((period) => isPlanned(period) || largest.includes(period)).map((period) => bar(period, x));
  const rest =
    running.length > MAX_BARS && link(['agents', agent.agent_id], `and ${count(running.length - MAX_BARS, 'smaller job')}`);
  return h(
    'div.lane',
    { key: agent.agent_id },
    h('div', agentLink(agent), !agent.usable && h('div.quiet', 'No new tasks')),
    h('div.track', bars, rest, !bars.length && quiet('Idle')),
  );
}

function lanes(agents, { length, step }) {
  const first = now() - PAST * length;
  const x = (at) => Math.max(0, percent(at - first, length));
  const zone = new Date().getTimezoneOffset() * 60;
  const format = step < 24 * HOUR ? { timeStyle: 'short', hourCycle: 'h23' } : { weekday: 'short' };
  const mark = (at, text) => h('span', { style: { left: `${x(at)}%` } }, text);
  const marks = [mark(now(), h('b', 'Now'))];
  for (let at = Math.ceil((now() + step / 2 - zone) / step) * step + zone; x(at) < 97; at += step)
    marks.push(mark(at, new Date(1000 * at).toLocaleString('en', format)));
  return h(
    'div.lanes',
    { style: { '--now': `${100 * PAST}%` } },
    h('div.lane', h('div.quiet', 'Host'), h('div.marks', marks)),
    agents.map((agent) => agentRow(agent, x)),
  );
}

export function agentTimeline(page) {
  const nextSignal = successiveSignals(page.signal);
  const choices = h('div.choices', { role: 'group', 'aria-label': 'Range' });
  const content = h('div');
  function show(changes) {
    page.set(changes);
    const range = Object.hasOwn(RANGES, page.parameters.range) ? page.parameters.range : '6 hours';
    const offset = Math.max(0, page.parameters.agents | 0);
    const render = ({ agents, total }) => {
      if (!agents.length) return empty(total ? link(['queue'], 'Return to the first hosts') : 'No host has registered yet.');
      return [
        h(
          'div.toolbar',
          Object.entries(KINDS).map(([kind, title]) => h(`span.key.${kind}`, title)),
        ),
        lanes(agents, RANGES[range]),
        total > agents.length && pager({ total, offset, rows: agents }, AGENTS_PER_PAGE, (to) => show({ agents: to.offset })),
      ];
    };
    const query = endpoint(`/${API}/jobs/timeline`, { offset: String(offset), limit: String(AGENTS_PER_PAGE) });
    update(
      choices,
      Object.keys(RANGES).map((name) => toggle(name, name === range, () => show({ range: name }))),
    );
    replace(content, live({ signal: nextSignal() }, [query], render));
  }
  show({});
  return card('Timeline of hosts and reservations', content, choices);
}
