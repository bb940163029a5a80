// Tables, and lists that filter, sort and page. The master does that work, except for the responses of other endpoints.

import { debounce, h, update } from '../lib/dom.js';
import { RESOURCES, number, sum, words } from '../lib/format.js';
import { successiveSignals, watch } from '../lib/live.js';
import { button, empty, link, problem, quiet, toggle, withTimes } from './basics.js';
import { icon } from './icons.js';

const compare = new Intl.Collator('en', { numeric: true }).compare;

/**
 * Describes a column. `sort` is its order at the first click, such as '-cpus'. `kind` has the classes 'numeric', and 'minor'
 * or 'extra' for columns that phones or narrow windows omit.
 */
export const column = (title, sort, cell, kind) => ({ title, sort, cell, kind });

export const amountColumns = (...names) =>
  RESOURCES.map(({ name, title, format }, index) => {
    const cell = ({ amounts }) => (amounts[index] ? format(amounts[index]) : quiet('–'));
    return names.includes(name) && column(title, `-${name}`, cell, `numeric ${index < 2 ? 'minor' : 'extra'}`);
  }).filter(Boolean);

export const twoLines = (first, second) =>
  h('div.lines', h('div', first), second && h('div.quiet', { title: second }, withTimes(second)));

export function table(label, columns, rows, order, onSort) {
  const header = ({ title, sort, kind }) => {
    const name = sort?.replace('-', '');
    const direction = name && { [name]: 'ascending', [`-${name}`]: 'descending' }[order];
    const next = { ascending: `-${name}`, descending: name }[direction] ?? sort;
    return h(
      'th',
      { scope: 'col', class: kind, 'aria-sort': direction },
      sort && onSort ? button(title, () => onSort(next)) : title,
    );
  };
  const line = (row) =>
    h(
      'tr',
      { key: row.id ?? row.name },
      columns.map(({ cell, kind }) => h('td', { class: kind }, cell(row))),
    );
  const content = h('table', { 'aria-label': label }, h('thead', h('tr', columns.map(header))), h('tbody', rows.map(line)));
  return h('div.scroll', { tabindex: 0, role: 'group', 'aria-label': label }, content);
}

/** Does for rows in the browser what the master does for its lists. */
function select(all, { search = '', state, sort, offset, limit }) {
  const text = (row) =>
    Object.values(row)
      .filter((value) => typeof value === 'string')
      .join(' ')
      .toLowerCase();
  const found = all.filter((row) =>
    search
      .toLowerCase()
      .split(/\s+/)
      .every((word) => text(row).includes(word)),
  );
  const counts = {};
  for (const row of found) if (row.state) counts[row.state] = (counts[row.state] ?? 0) + 1;
  const [name, sign] = sort.startsWith('-') ? [sort.slice(1), -1] : [sort, 1];
  const order = (one, other) => (typeof one === 'string' ? compare(one, other) : (one ?? 0) - (other ?? 0));
  const rows = found.filter((row) => !state || row.state === state).sort((one, other) => sign * order(one[name], other[name]));
  const start = Math.min(offset, Math.floor(Math.max(rows.length - 1, 0) / limit) * limit);
  return { counts, total: rows.length, offset: start, rows: rows.slice(start, start + limit) };
}

export function pager({ total, offset, rows }, limit, change) {
  const step = (text, to) =>
    h('button', { type: 'button', disabled: to < 0 || to >= total, onclick: () => change({ offset: to || null }) }, text);
  const buttons = total > limit && [step('Previous', offset ? Math.max(0, offset - limit) : -1), step('Next', offset + limit)];
  return h(
    'footer',
    quiet(`${number(offset + 1)}–${number(offset + rows.length)} of ${number(total)}`),
    h('div.actions', buttons),
  );
}

/** Shows the ways to other pages of a list that the scheduler pages with cursors. */
function cursorPager({ next }, after, change) {
  const step = (text, isPossible, after) =>
    h('button', { type: 'button', disabled: !isPossible, onclick: () => change({ after }) }, text);
  return (
    Boolean(next || after) &&
    h('footer', quiet('The newest first'), h('div.actions', step('Newest', after, null), step('Older', next, next)))
  );
}

/**
 * Returns a list whose settings are a part of the address. `states` are filters that are shown even if they match nothing.
 * `rowsOf` returns all rows of a result that the master has not paged. `body` replaces the table.
 * `pageOf` returns the rows of an endpoint that filters them itself, and pages them with cursors.
 */
export function list(page, { label, query, columns, sort, states = [], limit = 50, none, rowsOf, pageOf, body }) {
  const nextSignal = successiveSignals(page.signal);
  const [filters, content] = [h('div.choices', { role: 'group', 'aria-label': 'Show only' }), h('div.live')];
  const prompt = `Filter ${label.toLowerCase()}`;
  const input = h('input', {
    type: 'search',
    value: page.parameters.search,
    placeholder: prompt,
    'aria-label': prompt,
    maxlength: 200,
  });
  input.oninput = debounce(() => change({ search: input.value.trim() }));

  function draw(result, settings) {
    content.removeAttribute('aria-busy');
    if (result.error) return update(content, result.status === 404 ? empty(result.error) : problem(result.error));
    const counts = result.counts ?? {};
    const rows = pageOf?.(result) ?? result.rows;
    const names = [...new Set([...states, ...Object.keys(counts), settings.state])].filter(Boolean);
    const filter = (state, amount = 0) =>
      toggle([words(state ?? 'all'), ' ', result.counts && quiet(number(amount))], settings.state === state, () =>
        change({ state }),
      );
    update(
      filters,
      names.length > 0 && [filter(undefined, sum(Object.values(counts))), names.map((name) => filter(name, counts[name]))],
    );
    const { after } = page.parameters;
    const cursors = pageOf && cursorPager(result, after, change);
    if (!rows.length && cursors) return update(content, empty('Nothing on this page matches.'), cursors);
    if (!rows.length) return update(content, empty(settings.search || settings.state ? 'Nothing matches these filters.' : none));
    update(
      content,
      body?.(rows) ?? table(label, columns, rows, settings.sort, (sort) => change({ sort })),
      pageOf ? cursors : pager(result, limit, change),
    );
  }
  function request() {
    const { search, state, offset, after } = page.parameters;
    const settings = { search, state, sort: page.parameters.sort ?? sort, offset: Math.max(0, offset | 0), limit };
    content.setAttribute('aria-busy', 'true');
    const selection = pageOf ? { parameters: { ...query.parameters, search, state, after, limit: String(limit) } } : settings;
    watch(rowsOf ? query : { ...query, ...selection }, nextSignal(), (result) => {
      draw(rowsOf && !result.error ? select(rowsOf(result), settings) : result, settings);
    });
  }
  function change(changes) {
    page.set({ offset: null, after: null, ...changes });
    request();
  }
  request();
  const element = h('section.card', h('div.toolbar', h('div.filter', icon('search'), input), filters), content);
  return Object.assign(element, { redraw: request });
}

/** Returns the objects to which the address limits a list, and a sentence about them. */
export function scopeOf(page) {
  const entries = ['agent', 'framework', 'role'].map((name) => [name, page.parameters[name]]).filter(([, id]) => id);
  const names = entries.map(([name, id], index) => [index > 0 && ' and', ` ${name} `, link([`${name}s`, id], id)]);
  return [Object.fromEntries(entries), entries.length ? ['Only those of', names, '. ', link(page.path, 'Show all')] : null];
}
