// Logs in, and shows the page of the current address.

import { loadUser, logIn, returnFromProvider } from './lib/api.js';
import { h, replace } from './lib/dom.js';
import { connect, successiveSignals } from './lib/live.js';
import { SECTIONS, address, parse } from './lib/routes.js';
import * as overview from './pages/overview.js';
import { empty, heading, problem } from './parts/basics.js';
import { showFrame, showSection } from './parts/frame.js';

const main = h('main', { tabindex: -1 });
const nextSignal = successiveSignals();
const HAS_RELOADED = 'meseta.hasReloaded';

async function showPage(event) {
  const [path, parameters] = parse(location.hash);
  if (parameters.ticket) return location.reload();
  const [name = 'overview', ...ids] = path;
  const section = SECTIONS.find((section) => section.name === name);
  const page = {
    path,
    parameters,
    /** Aborts when another page is shown. */
    signal: nextSignal(),
    /** Stores filters and the like in the address. */
    set(changes) {
      if (!page.signal.aborted) history.replaceState(null, '', address(path, Object.assign(parameters, changes)));
    },
  };
  page.set({});
  showSection(section);
  main.setAttribute('aria-busy', 'true');
  const content = await render(section, page, ids).catch((error) => [heading(section.title), problem(error.message)]);
  if (page.signal.aborted) return;
  connect();
  const changesTab = document.activeElement.closest('.tabs');
  replace(main, content);
  main.removeAttribute('aria-busy');
  document.title = `${main.querySelector('h1')?.textContent ?? section.title} · Meseta`;
  if (!event) return;
  const focused = main.querySelector('[autofocus]') ?? (changesTab && main.querySelector('.tabs [aria-current]')) ?? main;
  focused.focus({ preventScroll: true });
  scrollTo(0, 0);
}

/** A browser aborts its requests when its host gets a network interface, and never repeats a failed import. Only a reload does. */
async function importPage(name) {
  try {
    const module = await import(`./pages/${name}.js`);
    sessionStorage.removeItem(HAS_RELOADED);
    return module;
  } catch (error) {
    if (!sessionStorage.getItem(HAS_RELOADED)) {
      sessionStorage.setItem(HAS_RELOADED, 'true');
      location.reload();
    }
    throw error;
  }
}

async function render(section, page, ids) {
  const module = section?.name === 'overview' ? overview : section && (await importPage(section.name));
  const view = ids.length ? module?.detail : module?.index;
  return view ? view(page, ...ids) : [heading('Page not found'), empty('Check the address, or choose a page in the menu.')];
}

async function start() {
  document.documentElement.dataset.theme = localStorage.getItem('meseta.theme') ?? '';
  const providerError = await returnFromProvider().catch((error) => error);
  const [path, { ticket, ...parameters }] = parse(location.hash);
  history.replaceState(null, '', address(path, parameters));
  const ticketError = ticket && (await logIn(`Ticket ${ticket}`).catch((error) => error));
  try {
    await loadUser();
  } catch (error) {
    const { askForLogin } = await import('./pages/login.js');
    await askForLogin(error.status === 401 ? (providerError ?? ticketError)?.message : error.message);
  }
  showFrame(main);
  addEventListener('hashchange', showPage);
  await showPage();
}

start();
