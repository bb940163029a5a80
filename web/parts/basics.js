// Small parts that most pages use.

import { may } from '../lib/api.js';
import { h, update } from '../lib/dom.js';
import { RESOURCES, localTime, words } from '../lib/format.js';
import { first, watch } from '../lib/live.js';
import { address } from '../lib/routes.js';
import { icon } from './icons.js';

/** Durations and charts depend on the time, also while their results do not change. */
const REDRAW_MS = 10_000;

const TONES = {
  good: 'running active leader elected subscribed accepted reachable healthy ready current in_use',
  info: 'staging starting updating scheduled sent follower submitted started',
  warn: 'pending waiting stopping killing draining drained deactivated maintenance paused held recovered learner other_release unhealthy overdue quarantined not_ready degraded rolled_back run_missed unclaimed removing',
  bad: 'failed failing error lost dropped gone unreachable disconnected denied down task_failed update_failed agent_lost undelivered missing never_fits',
};

export const tone = (state) =>
  Object.keys(TONES).find((name) => TONES[name].split(' ').includes(state.replace(/^TASK_/, '').toLowerCase())) ?? 'plain';
export const badge = (state) => h('span.badge', { class: tone(state) }, words(state));
export const taskBadge = (task) => badge(task.state === 'TASK_RUNNING' && task.healthy === false ? 'unhealthy' : task.state);
export const link = (path, text, parameters) => h('a', { href: address(path, parameters) }, text);
export const agentLink = (row) => link(['agents', row.agent_id], row.host || row.agent_id);
export const frameworkLink = (row) => link(['frameworks', row.framework_id], row.framework || row.framework_id);
export const quiet = (...text) => h('span.quiet', text);
export const code = (text) => h('code', text);
export const tags = (texts) => texts.length > 0 && h('span.tags', texts.map(code));
export const empty = (...text) => h('p.empty', text);
export const notice = (kind, ...text) => h('div.notice', { class: kind }, icon('alert'), h('div', text));
export const problem = (text) => h('div', { role: 'alert' }, notice('bad', text));
export const button = (text, onclick, kind) => h('button', { type: 'button', class: kind, onclick }, text);
export const toggle = (text, isOn, onclick) => h('button', { type: 'button', 'aria-pressed': String(isOn), onclick }, text);
export const card = (title, content, extra) => h('section.card', h('header', h('h2', title), extra), content);
export const columns = (...cards) => h('div.columns', cards);
export const newJobButton = () => may('run_tasks') && h('a.button.primary', { href: address(['editor']) }, 'New job');

export function time(seconds) {
  if (!seconds) return quiet('–');
  const utc = new Date(seconds * 1000).toISOString();
  return h('time', { datetime: utc, title: `${utc.slice(0, 19).replace('T', ' ')} UTC` }, localTime(seconds));
}

/** Shows the times in a message of the master as local ones. */
export function withTimes(text) {
  const local = (part) => {
    const milliseconds = Date.parse(part.replace(' UTC', 'Z').replace(' ', 'T'));
    return milliseconds ? time(milliseconds / 1000) : part;
  };
  return text.split(/(\d{4}-\d\d-\d\d[T ][\d:.]+(?:Z| UTC))/).map((part, index) => (index % 2 ? local(part) : part));
}

export function heading(title, { state, text, actions } = {}) {
  return h('div.heading', h('div', h('div.title', h('h1', title), state), text && h('p', text)), h('div.actions', actions));
}

/** Shows names with their values, and omits those without one. */
export function facts(values) {
  return h(
    'dl.facts',
    Object.entries(values).map(([name, value]) => (value || value === 0) && [h('dt', name), h('dd', value)]),
  );
}

/** Returns the facts for the amounts of a task or an offer. */
export const amountFacts = (amounts) =>
  Object.fromEntries(RESOURCES.map(({ title, format }, index) => [title, amounts[index] > 0 && format(amounts[index])]));

/** Shows events, each with { at, state, title, text }. */
export function timeline(events) {
  const item = ({ at, state = '', title, text }) =>
    h('li', { class: tone(state) }, h('div', h('div', title), text && quiet(text)), time(at));
  return events.length ? h('ol.timeline', events.map(item)) : empty('No events yet.');
}

export function eventLink({ task_id, framework_id, agent_id, name }) {
  if (task_id) return link(['tasks', framework_id, task_id], name || task_id);
  if (framework_id) return link(['frameworks', framework_id], name || framework_id);
  return agent_id ? link(['agents', agent_id], name) : name;
}

/** Shows the latest events that pass a filter. */
export function eventCard(page, title, filter) {
  const item = (event) => ({ ...event, title: [eventLink(event), ' ', quiet(words(event.state).toLowerCase())] });
  const events = live(page, [{ view: 'events', sort: '-at', limit: 8, ...filter }], ({ rows }) => timeline(rows.map(item)));
  return card(title, events, link(['events'], 'All events', { tab: 'cluster', ...filter }));
}

/**
 * Returns an element that shows the results of queries, or the error of the first one. `render` is called for each change, so
 * it must not watch queries itself.
 */
export function live({ signal }, queries, render) {
  const element = h('div.live', { 'aria-busy': 'true' });
  const results = queries.map(() => null);
  const draw = () => {
    if (results.includes(null)) return;
    element.removeAttribute('aria-busy');
    const { error, status } = results[0];
    if (error) update(element, status === 404 && element.closest('.card') ? empty(error) : problem(error));
    else update(element, render(...results));
  };
  queries.forEach((query, index) =>
    watch(query, signal, (result) => {
      results[index] = result;
      draw();
    }),
  );
  const timer = setInterval(() => (signal.aborted ? clearInterval(timer) : draw()), REDRAW_MS);
  return element;
}

/** Returns the object that a page is about. */
export async function load(page, query) {
  const result = await first(query, page.signal);
  if (result.error) throw new Error(result.error);
  return result;
}

/** Returns links to the tabs of a page, and the content of the selected one. `views` has a function for each tab. */
export async function tabs(page, views) {
  const names = Object.keys(views).filter((name) => views[name]);
  const selected = names.includes(page.parameters.tab) ? page.parameters.tab : names[0];
  // The task that was chosen in one tab also applies to the others.
  const { task, framework } = page.parameters;
  const tab = (name) =>
    h(
      'a',
      { href: address(page.path, { tab: name, task, framework }), 'aria-current': name === selected && 'page' },
      words(name),
    );
  return [h('nav.tabs', { 'aria-label': 'Tabs' }, names.map(tab)), await views[selected]()];
}
