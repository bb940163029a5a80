// The teams, and the page of a team with its members and limits.

import { API, post, user } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes, count, duration, number, words } from '../lib/format.js';
import { endpoint } from '../lib/live.js';
import { address } from '../lib/routes.js';
import { badge, card, columns, empty, facts, heading, link, live, load, notice, quiet, tags } from '../parts/basics.js';
import { action, choiceField, field } from '../parts/dialog.js';
import { column, list, table, twoLines } from '../parts/list.js';

const TEAMS = endpoint(`/${API}/teams`);
const RIGHTS = {
  deploy: 'Deploy: run jobs and set secrets',
  view: 'View: see jobs and logs',
  manage: 'Manage: deploy, and change the members',
};
/** The entry with the settings of all personal teams. */
const DEFAULTS = 'users';
const MAX_JOBS = 10;

const isAdmin = () => user.role === 'admin';
const isShared = ({ name, is_personal }) => !is_personal && name !== DEFAULTS;
const membersOf = ({ settings }) => Object.keys(settings.members ?? {});
const change = (name, changes) => post(`${API}/teams/update`, { name, ...changes });

function kindOf(team) {
  if (team.name === DEFAULTS) return 'Defaults for personal teams';
  return team.is_personal ? 'Personal team' : 'Shared team';
}

/** The browser does not know the groups of its user. If a group manages the team, the master decides. */
function mayManage(team) {
  const { members = {}, groups = {} } = team.settings;
  return isShared(team) && (isAdmin() || [members[user.principal], ...Object.values(groups)].includes('manage'));
}

function createAction() {
  return action('New team', {
    title: 'Create a team',
    text: 'Only the members of a team can see and change its jobs, secrets and volumes.',
    fields: () => field('Name', { name: 'name', required: true }),
    verb: 'Create',
    primary: true,
    done: 'The team is created.',
    async run({ name }) {
      await post(`${API}/teams/create`, { name });
      location.assign(address(['teams', name]));
    },
  });
}

export function index(page) {
  const teams = list(page, {
    label: 'Teams',
    query: TEAMS,
    rowsOf: ({ teams }) => teams.map((team) => ({ ...team, kind: kindOf(team), members: membersOf(team).join(', ') })),
    sort: '-kind',
    none: 'No teams yet. You need teams only if several people share this cluster.',
    columns: [
      column('Team', 'name', ({ name }) => twoLines(link(['teams', name], name))),
      column('Type', 'kind', ({ kind }) => kind, 'minor'),
      column('Members', null, (team) =>
        isShared(team) ? twoLines(count(membersOf(team).length, 'member'), team.members) : quiet('–'),
      ),
      column('Job classes', null, ({ classes }) => tags(classes), 'extra'),
    ],
  });
  const text = 'Every job, secret and volume belongs to a team. Each user also has a personal team.';
  return [heading('Teams', { text, actions: isAdmin() && createAction() }), teams];
}

function memberCard(team) {
  const rowsOf = (kind) =>
    Object.entries(team.settings[kind] ?? {}).map(([name, right]) => ({ id: `${kind}/${name}`, kind, name, right }));
  const rows = [...rowsOf('members'), ...rowsOf('groups')];
  const add = action('Add member', {
    title: `Add a member to ${team.name}`,
    text: 'If the user is a member already, this changes their right.',
    fields: () => [field('User', { name: 'member', required: true }), choiceField('Access', 'right', RIGHTS)],
    done: 'The member is added.',
    run: ({ member, right }) => change(team.name, { add: { members: { [member.trim()]: right } } }),
  });
  const remove = ({ kind, name, right }) =>
    action('Remove', {
      title: `Remove ${name} from ${team.name}?`,
      text: `${name} loses access to the jobs, secrets and volumes of the team.`,
      danger: true,
      done: `${name} is removed.`,
      run: () => change(team.name, { remove: { [kind]: { [name]: right } } }),
    });
  const parts = [
    column('Member', null, ({ kind, name }) => [name, kind === 'groups' && quiet(' (group)')]),
    column('Access', null, ({ right }) => words(right)),
    mayManage(team) && column('Actions', null, remove, 'numeric'),
  ];
  const content = rows.length ? table('Members', parts.filter(Boolean), rows) : empty('This team has no members yet.');
  return card('Members', content, mayManage(team) && add);
}

function settingsCard({ settings, classes, queue, limits }) {
  const lists = Object.entries(settings).filter(([, values]) => Array.isArray(values));
  const atMost = (limit, format = number) => limit != null && `up to ${format(limit)}`;
  const values = {
    ...Object.fromEntries(lists.map(([name, values]) => [words(name), tags(values)])),
    'Job classes': tags(classes),
    GPUs: atMost(queue.gpus),
    'Running jobs': atMost(queue.running_jobs),
    'Waiting jobs': atMost(queue.waiting_jobs),
    'Time limit': atMost(queue.max_time_secs, duration),
    'Default time limit': queue.default_time_secs && duration(queue.default_time_secs),
    'Idle sessions': atMost(queue.idle_session_secs, duration),
    'Idle GPUs': atMost(queue.idle_gpu_secs, duration),
    Jobs: atMost(limits.jobs),
    'Records of jobs': atMost(limits.stored_bytes, bytes),
    Secrets: atMost(limits.secrets),
    'Volumes, reservations': atMost(limits.reservations),
    Frameworks: atMost(limits.frameworks),
  };
  return card('Permissions and limits', facts(values));
}

function jobCard(page, team) {
  const row = ({ name, state }) => h('li', h('div', link(['jobs', name], name)), badge(state));
  const render = ({ jobs }) => (jobs.length ? h('ul.rows', jobs.map(row)) : empty('This team has no jobs.'));
  const jobs = live(page, [endpoint(`/${API}/jobs`, { team, limit: String(MAX_JOBS) })], render);
  return card('Newest jobs', jobs, link(['jobs'], 'All jobs', { search: `@${team}` }));
}

export async function detail(page, name) {
  const remove = () =>
    action('Remove team', {
      title: `Remove the team ${name}?`,
      text: 'A team can be removed once it has no tasks, frameworks, volumes or secrets.',
      danger: true,
      done: `${name} is removed.`,
      run: () => post(`${API}/teams/remove`, { name }).then(() => location.assign(address(['teams']))),
    });
  const render = ({ teams }) => {
    const team = teams.find((team) => team.name === name);
    if (!team) return [heading(name), notice('plain', 'No settings are visible for a team of this name.')];
    const usage = name !== DEFAULTS && h('a.button', { href: address(['usage'], { team: name }) }, 'Usage');
    return [
      heading(name, { text: kindOf(team), actions: [usage, isAdmin() && isShared(team) && remove()] }),
      columns(isShared(team) && memberCard(team), settingsCard(team)),
    ];
  };
  await load(page, TEAMS);
  return [live(page, [TEAMS], render), name !== DEFAULTS && jobCard(page, name)];
}
