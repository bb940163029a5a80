// Meters and charts of resources.

import { now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { RESOURCES, duration, localTime, bytes, count, number, sum } from '../lib/format.js';
import { live, quiet } from './basics.js';

const [SHORTEST_SECONDS, LONGEST_SECONDS] = [10, 3600];

export const percent = (part, whole) => (whole > 0 ? Math.min(100, (100 * part) / whole) : 0);

export function meter(used, total, reserved = 0, kind = 'allocated') {
  const part = (kind, amount) => amount > 0 && h(`i.${kind}`, { style: { width: `${percent(amount, total)}%` } });
  return h('div.meter', { 'aria-hidden': 'true' }, part(kind, used), part('reserved', reserved));
}

const legendEntry = (title, kind, value) => h('div', h('dt', { class: kind }, title), h('dd', value));

/** Shows the values of a chart with their colors, and omits those that are absent. */
export function legend(values) {
  return h(
    'dl.legend',
    Object.entries(values).map(([title, value]) => value && legendEntry(title, title.toLowerCase(), value)),
  );
}

/** Shows the parts { title, tone, amount } of a whole as one bar. */
export function segments(parts, least = 0) {
  const total = Math.max(least, sum(parts.map(({ amount }) => amount)));
  const part = ({ tone, amount }) => amount > 0 && h('i', { class: tone, style: { width: `${percent(amount, total)}%` } });
  const entries = parts.map(({ title, tone, amount }) => legendEntry(title, tone, number(amount)));
  return h('div.segments', h('div.meter', { 'aria-hidden': 'true' }, parts.map(part)), h('dl.legend', entries));
}

/** Returns the samples in a result of the master, sorted by time. */
const samplesOf = (result) =>
  result.error
    ? []
    : Object.entries(result)
        .map(([at, value]) => [Number(at), value])
        .sort(([a], [b]) => a - b);

/** Returns the points { at, used } of one resource in a result of the view 'use'. Disks are not measured. */
function measuredPoints({ samples = {}, gpus = {} }, index) {
  if (RESOURCES[index].name === 'gpus') {
    // A driver that reports no utilization must not make its GPUs look idle.
    return samplesOf(samples).flatMap(([at]) => (gpus[at]?.measured === 0 ? [] : { at, used: gpus[at]?.busy ?? 0 }));
  }
  return samplesOf(samples).flatMap(([at, amounts]) => (index < amounts.length ? { at, used: amounts[index] } : []));
}

/** Draws the points { at, allocated, reserved, total }, each valid until the next one, and the measurements { at, used }. */
function chart(title, points, measured, format) {
  const end = now();
  const span = Math.min(LONGEST_SECONDS, Math.max(SHORTEST_SECONDS, end - (points[0]?.at ?? end)));
  const uses = measured.filter(({ at }) => at >= end - span);
  const highest = Math.max(0, ...points.map(({ allocated }) => allocated));
  const peak = Math.max(0, ...uses.map(({ used }) => used));
  const top = Math.max(highest, peak, ...points.map(({ total = 1.25 * highest }) => total));
  const x = (at) => Math.max(0, percent(at - end + span, span)).toFixed(2);
  const y = (value) => (100 - percent(value, top)).toFixed(2);
  const line = (value) =>
    `${points.map((point, index) => `${index ? `H${x(point.at)}V` : `M${x(point.at)} `}${y(value(point))}`).join('')}H100`;
  const area = (value) => `${line(value)}V100H${x(points[0].at)}z`;
  const curve = `M${uses.map(({ at, used }) => `${x(at)} ${y(used)}`).join('L')}H100`;
  const paths = points.length > 0 && [
    h('path.area.free', { d: area(({ total = 0 }) => total) }),
    h('path.area.reserved', { d: area(({ allocated, reserved = 0 }) => allocated + reserved) }),
    h('path.area.allocated', { d: area(({ allocated }) => allocated) }),
    uses.length > 0 && [h('path.area.used', { d: `${curve}V100H${x(uses[0].at)}z` }), h('path.line.used', { d: curve })],
    h('path.line.allocated', { d: line(({ allocated }) => allocated) }),
  ];
  const onpointermove = ({ currentTarget: plot, clientX }) => {
    const { left, width } = plot.getBoundingClientRect();
    const at = end - span + (span * (clientX - left)) / width;
    const point = points.findLast((point) => point.at <= at);
    const use = uses.findLast((use) => use.at <= at);
    const parts = [localTime(at), point ? `${format(point.allocated)} allocated` : 'no data', use && `${format(use.used)} used`];
    plot.style.setProperty('--x', `${clientX - left}px`);
    plot.dataset.tip = parts.filter(Boolean).join(' · ');
  };
  const summary = uses.length ? `peak use ${format(peak)}` : `peak ${format(highest)}`;
  const label = `${title} in the last ${duration(span)}: ${summary}`;
  return h(
    'div.chart',
    h(
      'div.plot',
      { role: 'img', 'aria-label': label, onpointermove },
      h('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, paths),
    ),
    h('div.axis', { 'aria-hidden': 'true' }, h('span', `${duration(span)} ago`), h('span', summary), h('span', 'now')),
  );
}

export const figure = (title, value, note, ...content) =>
  h('section.card.figure', h('h2', title), h('p', h('b', value), ' ', quiet(note)), content);

function useText(use, index) {
  if (use.error || RESOURCES[index].name === 'disk') return null;
  const last = measuredPoints(use, index).at(-1);
  return last ? RESOURCES[index].format(last.used) : '…';
}

/** Names what the measured use lacks. */
function useNote({ error, silent_agents, restricted }) {
  const notes = [
    error && `The real use is unknown: ${error}`,
    restricted && '"Used" counts only the tasks that you may see.',
    silent_agents > 0 && `The last measurement lacks ${count(silent_agents, 'host')} of the cluster.`,
  ].filter(Boolean);
  return notes.length > 0 && h('p.quiet.footnote', notes.join(' '));
}

/** Shows the allocated, used, reserved and free resources. `pointOf` returns the amounts of one resource in a sample of `history`. */
export function capacityFigures(capacity, history, use, pointOf) {
  const samples = samplesOf(history);
  const one = ({ name, title, format }, index) => {
    const total = capacity.total[index];
    const allocated = capacity.used[index];
    const reserved = capacity.reserved[index];
    if (name === 'gpus' && !total) return null;
    const points = [
      ...samples.map(([at, sample]) => ({ at, total, ...pointOf(sample, index) })),
      { at: now(), total, allocated, reserved },
    ];
    return figure(
      title,
      `${Math.round(percent(allocated, total))}%`,
      `of ${format(total)} allocated`,
      legend({
        Allocated: format(allocated),
        Used: useText(use, index),
        Reserved: reserved > 0 && format(reserved),
        Free: format(Math.max(0, total - allocated - reserved)),
      }),
      chart(title, points, measuredPoints(use, index), format),
    );
  };
  return [h('div.figures', RESOURCES.map(one)), useNote(use)];
}

/** Shows the memory of the allocated GPUs in a result of the view 'use', unless there were none. */
function gpuMemoryFigure({ samples = {}, gpus = {} }) {
  if (Object.keys(gpus).length === 0) return null;
  const points = samplesOf(samples).map(([at]) => ({
    at,
    allocated: gpus[at]?.memory_total_bytes ?? 0,
    used: gpus[at]?.memory_used_bytes ?? 0,
  }));
  const values = legend({ Allocated: bytes(points.at(-1).allocated), Used: bytes(points.at(-1).used) });
  const title = 'GPU memory';
  return h('section.card.figure', h('div.caption', h('h2', title), values), chart(title, points, points, bytes));
}

/** Shows the allocated and the used resources of the tasks that pass a filter, over time. */
export function allocationFigures(page, filter) {
  const queries = ['allocation', 'use'].map((view) => ({ view, ...filter }));
  return live(page, queries, (allocation, use) => {
    const samples = samplesOf(allocation);
    const one = ({ title, format }, index) => {
      const points = samples.map(([at, amounts]) => ({ at, allocated: amounts[index] }));
      if (!points.some(({ allocated }) => allocated > 0)) return null;
      const values = legend({ Allocated: format(points.at(-1).allocated), Used: useText(use, index) });
      return h(
        'section.card.figure',
        h('div.caption', h('h2', title), values),
        chart(title, points, measuredPoints(use, index), format),
      );
    };
    const figures = [...RESOURCES.map(one), gpuMemoryFigure(use)].filter(Boolean);
    // Here, the allocation is restricted to the same tasks.
    return figures.length > 0 && [h('div.figures', figures), useNote({ ...use, restricted: false })];
  });
}
