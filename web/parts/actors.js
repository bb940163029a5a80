// The actors of a pool or of an actor service, as `meseta status` and `meseta job actors` print them.

import { API } from '../lib/api.js';
import { debounce, h } from '../lib/dom.js';
import { bytes, count, duration, number, sentence, sum } from '../lib/format.js';
import { SERVICE_PORT_NAME, exact, hasEnded, statusOf } from '../lib/jobs.js';
import { endpoint, successiveSignals } from '../lib/live.js';
import { address } from '../lib/routes.js';
import { agentLink, card, empty, link, live, notice, quiet } from './basics.js';
import { figure, segments } from './charts.js';
import { icon } from './icons.js';
import { activeTasks, instances, logParameters } from './job-status.js';
import { column, table, twoLines } from './list.js';

const OVERVIEW_ACTORS = 8;
/** The same as SLOW_HANDLER in protocol/api/src/actors.rs. */
const SLOW_HANDLER_MS = 15_000;

export const isActorService = ({ spec }) => spec.ports?.some((port) => port.name === SERVICE_PORT_NAME) ?? false;
export const hasActors = (job) => job.pool || isActorService(job);

const amount = (value) => (value ? number(value) : quiet('0'));
const total = ({ types }, field) => sum(types.map((type) => type[field]));
const withoutReport = (job) => empty(hasEnded(job) ? `The ${job.pool ? 'pool' : 'service'} has ended.` : 'The program has not reported its actors yet.');

export function actorNotices({ actors }) {
  const problems = actors?.problems.map((problem) => h('p', sentence(problem))) ?? [];
  return problems.length > 0 && notice('warn', h('b', 'Some actors may be stuck'), problems);
}

function actorFigures({ actors }) {
  const [busy, slow] = [total(actors, 'busy'), total(actors, 'slow')];
  const parts = [
    { title: 'Busy', tone: slow ? 'warn' : 'info', amount: busy },
    { title: 'Idle', tone: 'idle', amount: actors.list.total - busy },
  ];
  return [
    figure('Actors', number(actors.list.total), `with ${count(total(actors, 'restarts'), 'restart')}`, segments(parts)),
    figure('Messages', number(total(actors, 'waiting')), 'waiting', quiet(`Reported ${duration(actors.age_ms / 1000)} ago`)),
  ];
}

export const poolFigures = (job) => h('div.figures.status', instances(job, 'Tasks'), job.actors && actorFigures(job));

export function shardTable({ actors }) {
  if (!actors?.service) return null;
  const { tasks, used_bytes, quota_bytes } = actors.service;
  const columns = [
    column('Host', null, ({ task }) => [task.host, quiet(` task ${task.index}`)]),
    column('Shards', null, ({ shards }) => amount(shards), 'numeric'),
    column('Active actors', null, ({ active_actors }) => (active_actors === null ? quiet('No response') : amount(active_actors)), 'numeric'),
  ];
  const store = quota_bytes
    ? `The state is in the masters. The team's services use ${bytes(used_bytes)} of ${bytes(quota_bytes)}.`
    : `The state is in PostgreSQL. The services of the database use ${bytes(used_bytes)}.`;
  const rows = tasks.map((part, position) => ({ ...part, id: position }));
  return card('Shards', [table('Shards', columns, rows), h('footer', quiet(store))]);
}

function handlerCell({ handler }) {
  if (!handler) return quiet('Idle');
  const { name, running_ms, waits_for } = handler;
  const time = running_ms < 1000 ? `${running_ms} ms` : duration(running_ms / 1000);
  const badge = h('span.badge', { class: running_ms >= SLOW_HANDLER_MS ? 'warn' : 'info' }, time);
  return twoLines([name, ' ', badge], waits_for && `waits for ${waits_for}`);
}

function actorTable(job, actors) {
  const tasks = new Map(activeTasks(job).map((task) => [`${task.index} ${task.host}`, task]));
  const row = (actor) => {
    const place = `${actor.task.index} ${actor.task.host}`;
    return { ...actor, id: `${place} ${actor.type_name} ${actor.name}`, active: tasks.get(place) };
  };
  const logs = ({ active }) => active && h('a.button', { href: address(['jobs', job.name], logParameters(active)) }, 'Logs');
  const columns = [
    column('Actor', null, ({ name }) => twoLines(h('span', { title: name }, name))),
    column('Type', null, ({ type_name }) => twoLines(h('span', { title: type_name }, type_name)), 'minor'),
    column('Handler', null, handlerCell),
    column('Host', null, ({ task, active }) => [active ? agentLink(active) : task.host, quiet(` task ${task.index}`)], 'minor'),
    column('Waiting', null, ({ waiting }) => amount(waiting), 'numeric'),
    column('Restarts', null, ({ restarts }) => amount(restarts), 'numeric minor'),
    column('Actions', null, logs, 'numeric extra'),
  ];
  return table('Actors', columns, actors.map(row));
}

export function notableActors(job) {
  if (!job.actors) return !hasEnded(job) && card('Actors', withoutReport(job));
  const { total, actors } = job.actors.list;
  return card(
    'Actors',
    total ? actorTable(job, actors.slice(0, OVERVIEW_ACTORS)) : empty('No actor is running.'),
    total > OVERVIEW_ACTORS && link(['jobs', job.name], `Search ${count(total, 'actor')}`, { tab: 'actors' }),
  );
}

function typeTotals({ name, actors }) {
  if (!actors?.types.length) return null;
  const counted = (title, field, kind = '') => column(title, null, (type) => amount(type[field]), `numeric ${kind}`);
  const columns = [
    column('Type', null, ({ type_name }) => twoLines(link(['jobs', name], type_name, { tab: 'actors', search: type_name }))),
    counted('Actors', 'actors'),
    counted('Busy', 'busy', 'minor'),
    counted('Slow', 'slow'),
    counted('Waiting', 'waiting'),
    counted('Restarts', 'restarts', 'minor'),
  ];
  const rows = actors.types.map((type) => ({ ...type, id: type.type_name }));
  return card('Types', table('Types of actors', columns, rows));
}

function results(job, view = job.actors) {
  if (!job.actors) return withoutReport(job);
  if (!view.list) return empty(view.error ?? 'Searching the tasks of the pool…');
  const { total, actors } = view.list;
  if (!total) return empty(view === job.actors ? 'No actor is running.' : 'No actor matches. The search is case-sensitive.');
  const footer = `${number(actors.length)} of ${count(total, 'actor')}. Slow handlers, waiting messages and restarts come first.`;
  return [actorTable(job, actors), h('footer', quiet(footer))];
}

/** Returns the tab with the search. The tasks do the search, because the master knows only the notable actors. */
export function actorTab(page, name) {
  const status = statusOf(name);
  const nextSignal = successiveSignals(page.signal);
  const content = h('div');
  const prompt = 'Find by name, type or host';
  const input = h('input', { type: 'search', value: page.parameters.search, placeholder: prompt, 'aria-label': prompt });
  function request() {
    const { search } = page.parameters;
    const found = search ? [endpoint(`/${API}/jobs/actors`, { name: exact(name), search })] : [];
    content.replaceChildren(live({ signal: nextSignal() }, [status, ...found], results));
  }
  input.oninput = debounce(() => {
    page.set({ search: input.value.trim() });
    request();
  });
  request();
  return [
    live(page, [status], actorNotices),
    live(page, [status], typeTotals),
    h('section.card', h('div.toolbar', h('div.filter', icon('search'), input)), content),
  ];
}
