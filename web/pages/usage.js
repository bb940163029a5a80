// The resources that ended tasks have been allocated, and the part that they have used. A report reads a database,
// so this page requests it once and does not watch it.

import { API, get, now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { RESOURCES, number, sentence, words } from '../lib/format.js';
import { address } from '../lib/routes.js';
import { card, empty, heading, link, notice, quiet, toggle } from '../parts/basics.js';
import { figure, legend, meter, percent } from '../parts/charts.js';
import { column, table } from '../parts/list.js';

const DAY = 86_400;
const RANGES = ['7', '30', '90'];
const GROUPS = ['job', 'team', 'user'];
const MAX_ROWS = 100;
const MEASURES = [
  { title: 'CPU hours', hours: 'cpu_hours', share: 'cpu_percent' },
  { title: 'Memory, GB hours', hours: 'mem_gb_hours', share: 'mem_percent' },
  { title: 'GPU hours', hours: 'gpu_hours', share: 'gpu_percent' },
];

const hoursText = (hours) => (hours > 0 && hours < 0.01 ? '< 0.01' : number(hours < 100 ? hours : Math.round(hours)));
const shareText = (share) => (share == null ? 'not measured' : `${Math.round(share)}%`);

function dailyFigure({ title, hours, share }, total, days) {
  const used = (day) => ((day[hours] ?? 0) * (day[share] ?? 0)) / 100;
  const top = Math.max(...days.map((day) => Math.max(day[hours] ?? 0, used(day))));
  const bar = (day) =>
    h(
      'div',
      { title: `${day.period}: ${hoursText(day[hours] ?? 0)} allocated, ${hoursText(used(day))} used` },
      h('i.allocated', { style: { height: `${percent(day[hours] ?? 0, top)}%` } }),
      h('i.used', { style: { height: `${percent(used(day), top)}%` } }),
    );
  return figure(
    title,
    hoursText(total[hours]),
    'allocated',
    legend({ Allocated: hoursText(total[hours]), Used: shareText(total[share]) }),
    h('div.bars', { role: 'img', 'aria-label': `${title} per day: at most ${hoursText(top)}` }, days.map(bar)),
    h('div.axis', h('span', days[0].period), h('span', `peak ${hoursText(top)}`), h('span', 'today')),
  );
}

function breakdown(rows, group, measures) {
  const gauge = (share) => (share === null ? quiet('–') : h('div.gauge', shareText(share), meter(share, 100, 0, 'used')));
  const columns = [
    column(words(group), null, (row) => row[group] || quiet('None')),
    column('Tasks', null, ({ tasks }) => number(tasks), 'numeric minor'),
    column('Failed', null, ({ failed }) => number(failed), 'numeric minor'),
    ...measures.flatMap(({ title, hours, share }) => [
      column(title, null, (row) => hoursText(row[hours]), 'numeric'),
      column('Used', null, (row) => gauge(row[share]), 'minor'),
    ]),
  ];
  const largest = rows.toSorted((one, other) => other.cpu_hours - one.cpu_hours).slice(0, MAX_ROWS);
  const rest = `The ${MAX_ROWS} largest of ${number(rows.length)}. The command "meseta team usage" lists all.`;
  return [table('Usage', columns, largest), rows.length > MAX_ROWS && h('footer', quiet(rest))];
}

function oversized(jobs) {
  const resourceOf = (row) => RESOURCES.find(({ name }) => name === row.resource);
  const columns = [
    column('Job', null, ({ job }) => link(['jobs', job], job)),
    column('Resource', null, (row) => resourceOf(row).title),
    column('Requested', null, (row) => resourceOf(row).format(row.requested), 'numeric'),
    column('Used', null, (row) => resourceOf(row).format(row.used), 'numeric'),
    column('Hours', null, ({ hours }) => hoursText(hours), 'numeric minor'),
  ];
  return jobs.length > 0 && card('Jobs that request much more than they use', table('Oversized jobs', columns, jobs));
}

export async function index(page) {
  const { team } = page.parameters;
  const range = RANGES.includes(page.parameters.days) ? page.parameters.days : '30';
  const group = GROUPS.includes(page.parameters.by) ? page.parameters.by : GROUPS[0];
  const since = (Math.floor(now() / DAY) - Number(range) + 1) * DAY;
  const report = (grouping) => get(`${API}/usage`, { since, team, ...grouping });
  const choice = (text, isOn, changes) =>
    toggle(text, isOn, () => location.assign(address(page.path, { ...page.parameters, ...changes })));
  const whole = await report();
  const top = [
    heading(team ? `Usage of ${team}` : 'Usage', {
      text: 'The resources that were allocated to tasks, and how much of them the tasks used. A task counts once it has ended.',
      actions: h(
        'div.choices',
        RANGES.map((days) => choice(`${days} days`, days === range, { days })),
      ),
    }),
    whole.warnings.map((text) => notice('warn', sentence(text))),
  ];
  const [total] = whole.rows;
  if (!total?.tasks) return [top, h('div.card', empty(`No task has ended in the last ${range} days.`))];

  const daily = await report({ period: 'day' });
  const grouped = await report({ [`by_${group}`]: true });
  const days = Array.from({ length: Number(range) }, (_, index) => {
    const period = new Date(1000 * (since + index * DAY)).toISOString().slice(0, 10);
    return daily.rows.find((row) => row.period === period) ?? { period };
  });
  const measures = MEASURES.filter(({ hours }) => hours !== 'gpu_hours' || total.gpu_hours > 0);
  const groups = h(
    'div.choices',
    GROUPS.map((by) => choice(`By ${by}`, by === group, { by })),
  );
  return [
    top,
    h(
      'div.figures',
      measures.map((measure) => dailyFigure(measure, total, days)),
    ),
    card('Largest consumers', breakdown(grouped.rows, group, measures), groups),
    oversized(whole.oversized),
  ];
}
