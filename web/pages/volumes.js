// Persistent volumes.

import { API, get, may, post } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { bytes } from '../lib/format.js';
import { endpoint } from '../lib/live.js';
import { agentLink, badge, button, code, heading, link, live, notice, quiet } from '../parts/basics.js';
import { meter } from '../parts/charts.js';
import { action, field, toast } from '../parts/dialog.js';
import { column, list, twoLines } from '../parts/list.js';

const MEBIBYTE = 2 ** 20;

const addressOf = ({ agent_id, role, volume_id }) => ({ agent_id, role, volume_id });
const change = (volume, action) => post(`${API}/jobs/volumes/change`, { volume: addressOf(volume), action });

function growAction(volume) {
  const size = Math.floor(volume.size_bytes / MEBIBYTE);
  return action('Grow', {
    title: `Grow ${volume.volume_id}`,
    text: `The volume has ${bytes(volume.size_bytes)}. Its job keeps running. A volume cannot shrink again.`,
    fields: () => field('New size (MiB)', { name: 'size', type: 'number', min: size + 1, required: true, value: 2 * size }),
    done: 'The volume is growing.',
    run: ({ size }) => change(volume, { grow: { size_bytes: Number(size) * MEBIBYTE } }),
  });
}

/** The volumes of an instance can only be destroyed together. */
function destroyAction(volume) {
  const isSibling = ({ job, instance, volume_id }) =>
    job && job === volume.job && instance === volume.instance && volume_id !== volume.volume_id;
  const siblings = volume.all.filter(isSibling).map(({ volume_id }) => volume_id);
  return action('Destroy', {
    title: `Destroy ${volume.volume_id}?`,
    text: `This deletes all files in ${[volume.volume_id, ...siblings].join(' and ')}, and cannot be undone.`,
    fields: () => field('Type "destroy" to confirm', { required: true, pattern: 'destroy', autocomplete: 'off' }),
    danger: true,
    done: 'The volume is being destroyed.',
    run: () => change(volume, { remove: { together_with: siblings } }),
  });
}

function actions(volume) {
  if (!may('run_tasks') || volume.state === 'removing') return null;
  return h('div.actions', volume.state !== 'in_use' && destroyAction(volume), !volume.profile && growAction(volume));
}

export function index(page) {
  const query = endpoint(`/${API}/jobs/volumes`, { after: page.parameters.from });
  // A measurement reads all directories of a volume, so it is made only on request.
  const measurements = new Map();
  async function measure(volume) {
    measurements.set(volume.id, await get(`${API}/volumes/usage`, addressOf(volume)));
    volumes.redraw();
  }
  function used(volume) {
    if (volume.profile) return null;
    if (!measurements.has(volume.id)) return button('Measure', () => measure(volume).catch((error) => toast(error.message)));
    const { used_bytes, incomplete } = measurements.get(volume.id);
    return h(
      'div.gauge',
      `${incomplete ? 'at least ' : ''}${bytes(used_bytes)}`,
      meter(used_bytes, volume.size_bytes, 0, 'used'),
    );
  }
  const volumes = list(page, {
    label: 'Volumes',
    query,
    rowsOf: ({ volumes: all }) => all.map((volume) => ({ ...volume, all, id: Object.values(addressOf(volume)).join('/') })),
    sort: 'volume_id',
    none: ['No volumes yet. To create one, add ', code('volumes = [{ path = "data", size = "1GB" }]'), ' to a job file.'],
    columns: [
      column('Volume', 'volume_id', ({ path, volume_id }) => twoLines(h('b', path), volume_id)),
      column(
        'Job',
        null,
        ({ job, instance }) => (job ? [link(['jobs', job], job), quiet(` #${instance}`)] : quiet('–')),
        'minor',
      ),
      column('State', 'state', ({ state }) => badge(state)),
      column('Team', 'team', ({ team }) => team, 'extra'),
      column('Host', 'host', (volume) => (volume.profile ? volume.host : agentLink(volume)), 'minor'),
      column('Size', '-size_bytes', ({ size_bytes }) => bytes(size_bytes), 'numeric'),
      column('Used', null, used, 'minor'),
      column('Actions', null, actions, 'numeric minor'),
    ],
  });
  const further = ({ next }) =>
    next && notice('info', 'The cluster has more volumes. ', link(page.path, 'Show the next ones', { from: next }));
  return [
    heading('Volumes', { text: 'Disk space on a host whose files remain when tasks end.' }),
    volumes,
    live(page, [query], further),
  ];
}
