// The top of a job's page: its problems, its state, its address and the progress of its deployment.

import { now } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { count, duration, number, sentence } from '../lib/format.js';
import { SERVICE_PORT_NAME, hasEnded } from '../lib/jobs.js';
import { badge, code, link, notice, quiet, tags, time, withTimes } from './basics.js';
import { figure, segments } from './charts.js';
import { estimatedStart } from './why.js';

const MAX_ADDRESSES = 2;
const PROMOTION = 'The canaries are ready. Promote them to update the other instances, or roll the update back.';

export const activeTasks = (job) => job.tasks.filter(({ ended_at }) => !ended_at);
export const logParameters = (task) => ({ tab: 'logs', task: task.id, framework: task.framework_id });

const panel = (title, ...content) => h('section.card.figure', h('h2', title), content);
const unreachablePart = ({ unreachable }) => (unreachable > 0 ? [{ title: 'Unreachable', tone: 'warn', amount: unreachable }] : []);
const isStuck = (job) =>
  job.waiting === 'backoff' ||
  (['updating', 'paused'].includes(job.state) && !job.tasks.some(({ healthy, outdated }) => healthy && !outdated));

/** Shows why a job waits or fails. */
export function jobNotices(job) {
  const failure = job.tasks.find((task) => task.failed && !task.earlier && task.version === job.version);
  const isBroken = ['failing', 'failed'].includes(job.state) || (failure && isStuck(job));
  const text = job.waiting === 'promotion' && !job.update_failure ? PROMOTION : sentence(job.message);
  const message = text && h('p', withTimes(text));
  const cause = failure && [
    !job.message.includes(failure.message) && `${sentence(failure.message)} `,
    link(['jobs', job.name], 'Show the log of the failed task', logParameters(failure)),
  ];
  const isWaiting = (job.pending > 0 || job.unreachable > 0) && job.waiting !== 'array_limit';
  return [
    job.update_failure && notice('warn', h('b', 'The last update has failed'), h('p', withTimes(sentence(job.update_failure)))),
    isBroken &&
      notice(
        'bad',
        h('b', job.state === 'failed' ? 'The job has failed' : `Tasks of version ${job.version} are failing`),
        message,
        h('p', cause),
      ),
    !isBroken &&
      message &&
      notice(
        isWaiting ? 'warn' : 'info',
        isWaiting && h('b', job.running ? 'Some tasks are waiting' : 'Why is this not running?'),
        message,
      ),
  ];
}

export function instances(job, title = 'Instances') {
  const parts = [
    { title: 'Ready', tone: 'good', amount: job.healthy },
    { title: 'Not ready', tone: 'warn', amount: Math.max(0, job.running - job.healthy) },
    ...unreachablePart(job),
    { title: 'Waiting', tone: 'idle', amount: job.pending },
  ];
  return figure(title, number(job.healthy), `ready, ${number(hasEnded(job) ? 0 : job.desired)} desired`, segments(parts));
}

function route({ url, state, message }) {
  const verdict = { works: 'Works', pending: 'Does not work yet', broken: 'Does not work' }[state];
  const link = url.includes('*') ? code(url) : h('a', { href: url, target: '_blank', rel: 'noreferrer' }, url);
  return h('div.addresses', link, quiet(message ? `${verdict}: ${message}` : verdict));
}

const portLink = (target, mayServeHttp) =>
  mayServeHttp ? h('a', { href: `http://${target}/`, target: '_blank', rel: 'noreferrer' }, target) : h('span', target);

/** The addresses of a service in the network 'cluster', which needs no declared ports. */
function clusterAddresses({ addresses, exposures, network, spec, tasks }) {
  const ready = tasks.filter(({ healthy }) => healthy);
  const line = ({ service_port, loopback, protocol }, index) => {
    const isLoopback = exposures?.[index] === 'loopback';
    const one = (host, port) => portLink(`${isLoopback ? '127.0.0.1' : host}:${port}`, protocol !== 'udp');
    if (service_port) {
      const blocked = network.blocked_ports?.find(({ port }) => port === service_port);
      const host = blocked ? blocked.serving_host : ready[0].host;
      const note = blocked ? sentence(blocked.message) : isLoopback ? 'not for other computers' : 'on every host';
      return h('div.addresses', host && one(loopback ? '127.0.0.1' : host, service_port), quiet(note));
    }
    const mapped = ready.filter(({ ports, outdated }) => !outdated && ports?.[index]).slice(0, MAX_ADDRESSES);
    const links = mapped.map(({ host, ports }) => one(host, ports[index]));
    return links.length > 0 && h('div.addresses', links);
  };
  const name = h('div.dns', { title: network.names.join(', ') }, code(network.names.at(-1)), quiet(' for other jobs'));
  const ports = ready.length ? spec.ports?.map(line) : quiet('No instance is ready for requests.');
  return panel('Address', addresses?.map(route), ports, name);
}

function addresses(job, endpoints) {
  if (job.network?.virtual_address && !hasEnded(job)) return clusterAddresses(job);
  if (!job.spec.ports?.length)
    return panel('Address', quiet('This service has no ports. To give it an address, add ', code('ports'), ' to its file.'));
  const port = ({ name, addresses, tcp, explicit, service_port }, index, all) => {
    const isForActors = name === SERVICE_PORT_NAME;
    const one = (target) => portLink(target, tcp && !isForActors);
    return h(
      'div.addresses',
      all.length > 1 && quiet(name ?? `Port ${index}`),
      addresses.length ? addresses.slice(0, MAX_ADDRESSES).map(one) : quiet('No instance is ready for requests.'),
      addresses.length > MAX_ADDRESSES && quiet(`and ${number(addresses.length - MAX_ADDRESSES)} more`),
      isForActors && quiet('Only for ', code('meseta_actors::connect')),
      explicit && quiet(`Port ${service_port} answers only where a load balancer runs.`),
    );
  };
  const ports = endpoints[0]?.ports.map(port) ?? quiet(hasEnded(job) ? 'The service is stopped.' : endpoints.error);
  return panel('Address', job.addresses?.map(route), ports);
}

function deployment(job) {
  const active = activeTasks(job);
  const current = active.filter(({ outdated }) => !outdated);
  const ready = current.filter(({ healthy }) => healthy).length;
  const parts = [
    { title: 'Up to date', tone: 'good', amount: ready },
    { title: 'Starting', tone: 'info', amount: current.length - ready },
    { title: 'Older version', tone: 'warn', amount: active.length - current.length },
  ];
  let state = `with ${number(ready)} of ${number(job.desired)} ready`;
  if (hasEnded(job)) state = 'stopped';
  else if (job.state === 'paused') state = `paused at ${number(ready)} of ${number(job.desired)}`;
  else if (job.state === 'running' && ready >= job.desired && active.length === ready) state = 'complete';
  return figure('Deployment', `Version ${job.version}`, state, segments(parts, job.desired));
}

function batchFigures(job) {
  const parts = [
    { title: 'Succeeded', tone: 'good', amount: job.succeeded },
    { title: 'Failed', tone: 'bad', amount: job.failed },
    { title: 'Running', tone: 'info', amount: job.running },
    ...unreachablePart(job),
    { title: 'Waiting', tone: 'idle', amount: job.pending },
  ];
  const place = job.queue?.position;
  return [
    figure('Progress', number(job.succeeded + job.failed), `of ${count(job.desired, 'task')} done`, segments(parts, job.desired)),
    place > 0 &&
      figure(
        'Place in the queue',
        number(place),
        link(['queue'], 'Show the queue', { offset: place > 10 ? place - 10 : null }),
        h('div', quiet('Estimated start: '), estimatedStart(job.queue, job.waiting)),
      ),
    figure(
      'Time',
      duration((job.ended_at ?? now()) - job.submitted_at),
      job.ended_at ? 'in total' : 'so far',
      quiet('Submitted ', time(job.submitted_at)),
    ),
  ];
}

function scheduleFigures({ spec, runs }) {
  const last = runs.at(-1);
  const settings = Object.entries(spec.schedule ?? {}).filter(([, value]) => value && String(value));
  return [
    panel('Schedule', tags(settings.map(([name, value]) => `${name} = ${JSON.stringify(value)}`))),
    panel(
      'Last run',
      last
        ? h('div', badge(last.state), ' ', link(['jobs', last.name], time(last.submitted_at)))
        : quiet('This job has not run yet.'),
    ),
  ];
}

export function jobFigures(job, endpoints) {
  if (job.kind === 'service') return h('div.figures.status', instances(job), addresses(job, endpoints), deployment(job));
  return h('div.figures.status', job.kind === 'batch' ? batchFigures(job) : scheduleFigures(job));
}
