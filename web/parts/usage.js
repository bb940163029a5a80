// Measured use of CPUs and memory. Agents store no history of it, so the charts start when the page opens.

import { API, now } from '../lib/api.js';
import { h, update } from '../lib/dom.js';
import { bytes, number, sum } from '../lib/format.js';
import { endpoint, watch } from '../lib/live.js';
import { notice } from './basics.js';
import { chart, figure, meter } from './charts.js';

const MAX_POINTS = 1800;

/** Shows the sums over those executors of an agent that pass a filter. Their resources are optional. */
export function usageFigures(page, agentId, [cpus, mem], filter = () => true) {
  const element = h('div.live');
  const charts = [
    { title: 'CPU use', format: number, total: cpus, points: [] },
    { title: 'Memory use', format: bytes, total: mem * 2 ** 20, points: [] },
  ];
  let previous = new Map();
  watch(endpoint(`/${API}/agents/usage`, { agent_id: agentId }), page.signal, (result) => {
    if (result.error) return update(element, notice('plain', `The use of resources is unknown. ${result.error}`));
    const sample = ({ timestamp, cpus_user_time_secs: user = 0, cpus_system_time_secs: system = 0, mem_rss_bytes: rss = 0 }) => ({
      timestamp,
      seconds: user + system,
      rss,
    });
    const current = new Map(
      result.filter(filter).map((one) => [`${one.framework_id}/${one.executor_id}`, sample(one.statistics)]),
    );
    const rates = [...current].flatMap(([id, { timestamp, seconds }]) => {
      const before = previous.get(id);
      return timestamp > before?.timestamp ? Math.max(0, seconds - before.seconds) / (timestamp - before.timestamp) : [];
    });
    previous = current;
    const values = [
      rates.length || !current.size ? Math.round(100 * sum(rates)) / 100 : null,
      sum([...current.values()].map(({ rss }) => rss)),
    ];
    const one = ({ title, format, total, points }, index) => {
      if (values[index] !== null && points.push({ at: now(), used: values[index] }) > MAX_POINTS) points.shift();
      return figure(
        title,
        points.length ? format(points.at(-1).used) : '…',
        total ? `of ${format(total)}` : 'by all tasks of the executor',
        total > 0 && meter(points.at(-1)?.used, total),
        chart(title, points, format),
      );
    };
    update(element, h('div.figures', charts.map(one)));
  });
  return element;
}
