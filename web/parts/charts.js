// Meters and charts of resources.

import { now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { RESOURCES, duration, localTime } from '../lib/format.js';
import { live, quiet } from './basics.js';

const [SHORTEST_SECONDS, LONGEST_SECONDS] = [10, 3600];

export const percent = (part, whole) => (whole > 0 ? Math.min(100, (100 * part) / whole) : 0);

export function meter(used, total, reserved = 0) {
  const part = (kind, amount) => amount > 0 && h(`i.${kind}`, { style: { width: `${percent(amount, total)}%` } });
  return h('div.meter', { 'aria-hidden': 'true' }, part('used', used), part('reserved', reserved));
}

/** Returns the samples in a result of the master, sorted by time. */
const samplesOf = (result) =>
  result.error
    ? []
    : Object.entries(result)
        .map(([at, value]) => [Number(at), value])
        .sort(([a], [b]) => a - b);

/** Draws points { at, used, reserved, total }. Each is valid until the next one. */
export function chart(title, points, format) {
  const end = now();
  const span = Math.min(LONGEST_SECONDS, Math.max(SHORTEST_SECONDS, end - (points[0]?.at ?? end)));
  const highest = Math.max(0, ...points.map(({ used }) => used));
  const top = Math.max(highest, ...points.map(({ total = 1.25 * highest }) => total));
  const x = (at) => Math.max(0, percent(at - end + span, span)).toFixed(2);
  const y = (value) => (100 - percent(value, top)).toFixed(2);
  const line = (value) =>
    `${points.map((point, index) => `${index ? `H${x(point.at)}V` : `M${x(point.at)} `}${y(value(point))}`).join('')}H100`;
  const area = (value) => `${line(value)}V100H${x(points[0].at)}z`;
  const paths = points.length > 0 && [
    h('path.area.free', { d: area(({ total = 0 }) => total) }),
    h('path.area.reserved', { d: area(({ used, reserved = 0 }) => used + reserved) }),
    h('path.area.used', { d: area(({ used }) => used) }),
    h('path.line.used', { d: line(({ used }) => used) }),
  ];
  const onpointermove = ({ currentTarget: plot, clientX }) => {
    const { left, width } = plot.getBoundingClientRect();
    const at = end - span + (span * (clientX - left)) / width;
    const point = points.findLast((point) => point.at <= at);
    plot.style.setProperty('--x', `${clientX - left}px`);
    plot.dataset.tip = `${localTime(at)} · ${point ? format(point.used) : 'no data'}`;
  };
  const label = `${title} in the last ${duration(span)}: at most ${format(highest)}`;
  return h(
    'div.chart',
    h(
      'div.plot',
      { role: 'img', 'aria-label': label, onpointermove },
      h('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, paths),
    ),
    h(
      'div.axis',
      { 'aria-hidden': 'true' },
      h('span', `${duration(span)} ago`),
      h('span', `peak ${format(highest)}`),
      h('span', 'now'),
    ),
  );
}

export const figure = (title, value, note, ...content) =>
  h('section.card.figure', h('h2', title), h('p', h('b', value), ' ', quiet(note)), content);

/** Shows the used, reserved and free resources. `pointOf` returns the amounts of one resource in a sample of `history`. */
export function capacityFigures(capacity, history, pointOf) {
  const samples = samplesOf(history);
  const one = ({ name, title, format }, index) => {
    const [total, used, reserved] = [capacity.total[index], capacity.used[index], capacity.reserved[index]];
    if (name === 'gpus' && !total) return null;
    const points = [
      ...samples.map(([at, sample]) => ({ at, total, ...pointOf(sample, index) })),
      { at: now(), total, used, reserved },
    ];
    const parts = Object.entries({ Used: used, Reserved: reserved, Free: Math.max(0, total - used - reserved) });
    const legend = h(
      'dl.legend',
      parts.map(([part, amount]) => h('div', h('dt', { class: part.toLowerCase() }, part), h('dd', format(amount)))),
    );
    const share = `${Math.round(percent(used, total))}%`;
    return figure(
      title,
      share,
      `of ${format(total)}`,
      meter(used, total, reserved),
      legend,
      !history.error && chart(title, points, format),
    );
  };
  return h('div.figures', RESOURCES.map(one));
}

/** Shows the resources of the tasks that pass a filter, over time. */
export function allocationFigures(page, filter) {
  return live(page, [{ view: 'allocation', ...filter }], (result) => {
    const samples = samplesOf(result);
    const one = ({ title, format }, index) => {
      const points = samples.map(([at, amounts]) => ({ at, used: amounts[index] }));
      const isShown = index < 2 || points.some(({ used }) => used > 0);
      return isShown && figure(title, format(points.at(-1)?.used ?? 0), 'allocated', chart(title, points, format));
    };
    return samples.length > 0 && h('div.figures', RESOURCES.map(one));
  });
}
