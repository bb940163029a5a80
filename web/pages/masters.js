// The masters, and the replication of their log.

import { get, may, post } from '../lib/api.js';
import { h, update } from '../lib/dom.js';
import { bytes, count, number } from '../lib/format.js';
import { endpoint, watch } from '../lib/live.js';
import { badge, card, code, facts, heading, notice, problem, quiet, tabs } from '../parts/basics.js';
import { figure } from '../parts/charts.js';
import { daemonLog, mayReadDaemonLogs } from '../parts/daemon-log.js';
import { action } from '../parts/dialog.js';
import { column, list, table, twoLines } from '../parts/list.js';

function transferAction({ id, role, active }) {
  if (role !== 'follower' || !active || !may('manage_masters')) return null;
  return action('Make leader', {
    title: `Make master ${id} the leader?`,
    text: 'Hosts and frameworks reconnect, and tasks continue. This page moves to the new leader.',
    done: `Master ${id} leads.`,
    run: () => post('masters/transfer', { to: id }),
  });
}

function replication(status) {
  const { masters, leader, term, commit, applied, log, snapshot } = status;
  // Only the leader observes the other masters.
  const leads = leader === status.id;
  const responds = (master) => master.active || master.id === status.id;
  const voters = masters.filter(({ role }) => role !== 'learner');
  const majority = Math.floor(voters.length / 2) + 1;
  const lag = ({ matched }) => (matched >= commit ? 'Up to date' : `${number(commit - matched)} behind`);
  const members = [
    column('Master', null, ({ id, address }) => twoLines(h('b', `Master ${id}`), address)),
    column('Role', null, ({ role }) => badge(role)),
    column('Connection', null, (master) =>
      responds(master) ? badge('reachable') : leads ? badge('unreachable') : quiet('Unknown'),
    ),
    column('Log', null, (master) => (leads ? lag(master) : quiet('Unknown')), 'minor'),
    column('Actions', null, transferAction, 'numeric minor'),
  ];
  const figures = h(
    'div.figures',
    figure('Reachable', voters.filter(responds).length, `of ${count(voters.length, 'voter')}`),
    figure('Tolerated failures', Math.max(0, voters.filter(responds).length - majority)),
    figure('Term', number(term)),
    figure('Committed', number(commit), 'entries'),
  );
  const details = {
    Cluster: status.cluster && code(status.cluster),
    Applied: number(applied),
    Entries: `${number(log.first)} to ${number(log.last)}`,
    Snapshot: snapshot.bytes > 0 && `${bytes(snapshot.bytes)} at entry ${number(snapshot.index)}`,
  };
  return [
    !leader && notice('bad', `No master leads. An election needs ${majority} of the ${voters.length} masters.`),
    status.change && notice('info', `The members are changing: ${status.change}`),
    leads && figures,
    card('Members', table('Masters', members, masters)),
    card(`Replicated log on master ${status.id}`, facts(details)),
  ];
}

async function members(page) {
  const element = h('div.live');
  const show = (status) => update(element, status.error ? problem(status.error) : replication(status));
  // The stream needs a leader, and this page is most important without one.
  watch(endpoint('/masters/status'), page.signal, show);
  show(await get('masters/status'));
  return element;
}

function flags(page) {
  return list(page, {
    label: 'Flags',
    query: endpoint('/flags'),
    rowsOf: ({ flags }) => Object.entries(flags).map(([name, value]) => ({ name, value })),
    sort: 'name',
    limit: 200,
    columns: [column('Flag', 'name', ({ name }) => `--${name}`), column('Value', null, ({ value }) => value && code(value))],
  });
}

async function logs(page) {
  const status = await get('masters/status');
  const ids = [status.id, ...status.masters.map(({ id }) => id)];
  return daemonLog(page, Object.fromEntries(ids.map((id) => [`Master ${id}`, id === status.id ? {} : { master_id: id }])));
}

export async function index(page) {
  const title = heading('Masters', { text: 'One master leads, and a majority stores each change.' });
  const views = { replication: () => members(page), flags: () => flags(page), logs: mayReadDaemonLogs() && (() => logs(page)) };
  return [title, await tabs(page, views)];
}
