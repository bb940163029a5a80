// The search for any object or page, and the list of keys.

import { debounce, h, replace } from '../lib/dom.js';
import { endpoint, first, successiveSignals } from '../lib/live.js';
import { SECTIONS, address, taskAddress } from '../lib/routes.js';
import { badge, button, facts, quiet } from './basics.js';
import { checkbox, openDialog } from './dialog.js';
import { icon } from './icons.js';

const PER_KIND = 5;

async function find(search, signal) {
  const named = (name) => name.toLowerCase().includes(search.toLowerCase());
  const pages = SECTIONS.filter(({ title }) => named(title)).map(({ name, title }) => ({
    kind: name,
    name: title,
    href: address([name]),
  }));
  if (!search) return pages;
  const list = (view, sort) => ({ view, sort, search, limit: PER_KIND });
  const queries = [
    endpoint('/meseta/v1/jobs', { search, limit: String(PER_KIND) }),
    list('agents'),
    list('tasks', '-updated_at'),
    list('frameworks', '-tasks'),
    { view: 'roles' },
  ];
  const [jobs, agents, tasks, frameworks, roles] = await Promise.all(queries.map((query) => first(query, signal)));
  const hits = (kind, rows = []) =>
    rows.slice(0, PER_KIND).map((row) => ({
      kind,
      name: row.name || row.host,
      state: row.state,
      text: kind === 'tasks' ? `task on ${row.host}` : kind.slice(0, -1),
      href: kind === 'tasks' ? taskAddress(row) : address([kind, row.id ?? row.name]),
    }));
  const matching = (rows) => rows?.filter(({ name }) => named(name));
  const objects = {
    jobs: jobs.jobs,
    agents: agents.rows,
    roles: matching(roles.roles),
    tasks: tasks.rows,
    frameworks: frameworks.rows,
  };
  return [...pages, ...Object.entries(objects).flatMap((entry) => hits(...entry))];
}

export function openSearch() {
  const list = h('div.hits', { id: 'hits', role: 'listbox', 'aria-label': 'Results' });
  const status = h('p.empty', { role: 'status' });
  const label = 'Search for a job, task, host, framework or role';
  const input = h('input', {
    role: 'combobox',
    'aria-controls': 'hits',
    'aria-expanded': 'true',
    'aria-label': label,
    placeholder: label,
  });
  const { dialog, signal } = openDialog('Search', 'search', input, list, status);
  const nextSignal = successiveSignals(signal);
  let [selected, searched, pending] = [0];

  function select(index) {
    selected = (index + list.children.length) % list.children.length;
    [...list.children].forEach((hit, position) => (hit.ariaSelected = String(position === selected)));
    input.setAttribute('aria-activedescendant', list.children[selected]?.id ?? '');
    list.children[selected]?.scrollIntoView({ block: 'nearest' });
  }
  function show(hits) {
    const option = ({ kind, name, text, state, href }, index) =>
      h(
        'a',
        { href, id: `hit-${index}`, role: 'option', onclick: () => dialog.close() },
        icon(kind),
        h('b', name),
        quiet(text),
        state && badge(state),
      );
    replace(list, hits.map(option));
    replace(status, !hits.length && 'Nothing matches.');
    select(0);
  }
  function search() {
    if (searched !== input.value.trim()) pending = find((searched = input.value.trim()), nextSignal()).then(show);
    return pending;
  }
  input.oninput = debounce(search);
  input.onkeydown = (event) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) select(selected + step);
    else if (event.key === 'Enter') search().then(() => list.children[selected]?.click());
    else return;
    event.preventDefault();
  };
  search();
}

export function showKeys() {
  const keys = (...names) =>
    h(
      'span.tags',
      names.map((name) => h('kbd', name)),
    );
  const general = { Search: keys('Ctrl K'), 'Filter the list': keys('/'), 'Next, previous row': keys('j', 'k') };
  const sections = Object.fromEntries(SECTIONS.map(({ title, key }) => [title, keys('g', key)]));
  const enabled = checkbox('Use the keys without Ctrl', {
    checked: localStorage.getItem('meseta.keys') !== 'off',
    onchange: ({ target }) => localStorage.setItem('meseta.keys', target.checked ? 'on' : 'off'),
  });
  const close = h(
    'div.actions',
    button('Close', () => dialog.close()),
  );
  const { dialog } = openDialog(
    'Keyboard shortcuts',
    null,
    h('div.form', h('h2', 'Keyboard shortcuts'), facts({ ...general, ...sections }), enabled, close),
  );
}
