// The names of secrets. No endpoint returns their values.

import { API, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { endpoint } from '../lib/live.js';
import { code, heading, time } from '../parts/basics.js';
import { action, field } from '../parts/dialog.js';
import { column, list, twoLines } from '../parts/list.js';

/** A field for passwords would drop the line breaks of a key, and browsers would offer to store its value. */
function valueField() {
  const input = h('textarea.masked', { name: 'value', rows: 3, required: true, spellcheck: 'false', autocomplete: 'off' });
  return h('label.field', h('span', 'Value'), input);
}

function createAction() {
  return action('New secret', {
    title: 'Store a secret',
    text: 'The value is never shown again. If the team has a secret of this name, its value is replaced.',
    fields: () => [
      field('Name', { name: 'name', required: true }),
      field('Team', { name: 'team' }, 'Leave it empty for your own jobs.'),
      valueField(),
    ],
    verb: 'Save',
    primary: true,
    done: 'The secret is stored.',
    run: ({ name, team, value }) => post(`${API}/secrets/set`, { name: name.trim(), team: team.trim() || null, value }),
  });
}

function actions({ name, team }) {
  const replace = action('Replace', {
    title: `Replace the value of ${name}`,
    text: 'The services that use the secret are updated with the new value.',
    fields: valueField,
    done: `${name} has a new value.`,
    run: ({ value }) => post(`${API}/secrets/set`, { name, team, value }),
  });
  const remove = action('Remove', {
    title: `Remove the secret ${name}?`,
    text: 'Its value cannot be recovered. A secret that a job uses is not removed.',
    danger: true,
    done: `${name} is removed.`,
    run: () => post(`${API}/secrets/remove`, { name, team }),
  });
  return h('div.actions', replace, remove);
}

export function index(page) {
  const secrets = list(page, {
    label: 'Secrets',
    query: endpoint(`/${API}/secrets`),
    rowsOf: ({ secrets }) => secrets.map((secret) => ({ ...secret, id: `${secret.team}:${secret.name}` })),
    sort: 'name',
    none: 'No secrets yet. Store passwords and keys here, so that they stay out of your job files.',
    columns: [
      column('Secret', 'name', ({ name, principals }) =>
        twoLines(h('b', name), principals.length > 0 && `also for ${principals.join(', ')}`),
      ),
      column('Team', 'team', ({ team }) => team),
      column('Version', '-version', ({ version }) => version, 'numeric minor'),
      column('Changed', '-changed', ({ changed }) => time(changed), 'numeric minor'),
      column('Actions', null, actions, 'numeric'),
    ],
  });
  const text = ['To give a secret to a job, add ', code('secrets = { VARIABLE = "NAME" }'), ' to its file.'];
  return [heading('Secrets', { text, actions: may('run_tasks') && createAction() }), secrets];
}
