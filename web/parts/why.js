// The master's answer to 'why is this not running?'.

import { API } from '../lib/api.js';
import { h, replace } from '../lib/dom.js';
import { count } from '../lib/format.js';
import { endpoint, successiveSignals } from '../lib/live.js';
import { address } from '../lib/routes.js';
import { card, empty, link, live, quiet, time } from './basics.js';

export const explain = (about, resources) => endpoint(`/${API}/explain`, { about, resources });

/** Shows the estimated start of a job with a place in the queue. */
export function estimatedStart({ estimated_start, reserved }, waiting) {
  const start = estimated_start ? time(estimated_start) : quiet(waiting === 'never_fits' ? 'Never' : 'Unknown');
  return [start, reserved && quiet(' (agents reserved)')];
}

function explanation({ framework_id, framework_name, role, causes }) {
  const cause = ({ text, agents, examples }) =>
    h(
      'li',
      h('div', text),
      agents > 0 && h('a.nowrap', { href: address(['agents', examples[0]]), title: 'Show one of them' }, count(agents, 'host')),
    );
  return h(
    'ul.rows',
    h('li', h('div', link(['frameworks', framework_id], framework_name), quiet(` in the role ${role}`))),
    causes.map(cause),
  );
}

/** Shows what prevents offers to a framework or role, for the resources that the reader enters. */
export function whyCard(page, about) {
  const nextSignal = successiveSignals(page.signal);
  const input = h('input', { value: page.parameters.needs, placeholder: 'cpus:4;mem:8192' });
  const answer = h('div');
  const ask = (event) => {
    event?.preventDefault();
    page.set({ needs: input.value.trim() });
    const render = ({ explanations }) =>
      explanations.length ? explanations.map(explanation) : empty('Nothing prevents offers.');
    replace(answer, live({ signal: nextSignal() }, [explain(about, page.parameters.needs)], render));
  };
  ask();
  const question = h('form.toolbar', { onsubmit: ask }, h('label.check', 'A task needs', input), h('button', 'Explain'));
  return card('Why is this not running?', [question, answer]);
}
