// The buttons that change a job.

import { may } from '../lib/api.js';
import { h } from '../lib/dom.js';
import { changeJob, hasEnded } from '../lib/jobs.js';
import { address } from '../lib/routes.js';
import { action, field } from './dialog.js';

/** Returns the input with which a user agrees that an update leaves data behind. */
export const detachField = () =>
  field('Volumes to detach', { name: 'detach' }, 'As with --detach_volume: the job continues without the data of these volumes.');

/** Returns the part of a request for the text in that input. */
export const detachments = (text = '') => ({ detach_volumes: text.split(/[\s,]+/).filter(Boolean) });

function rollbackSettings(job, version) {
  const hasVolumes = [job.spec, ...(job.spec.sidecars ?? [])].some(({ volumes }) => volumes?.length);
  return {
    fields: () => hasVolumes && detachField(),
    done: `${job.name} is rolling back.`,
    run: ({ detach }) => changeJob(job.name, { rollback: { version } }, detachments(detach)),
  };
}

export function scaleAction(job) {
  if (job.kind !== 'service' || hasEnded(job) || !may('run_tasks')) return null;
  if (job.spec?.autoscale || job.spec?.every_agent) return null;
  return action('Scale', {
    title: `Scale ${job.name}`,
    text: 'Missing instances are started, and surplus ones are stopped.',
    fields: () => field('Instances', { name: 'instances', type: 'number', min: 0, required: true, value: job.desired }),
    done: `${job.name} is being scaled.`,
    run: ({ instances }) => changeJob(job.name, { scale: { instances: Number(instances) } }),
  });
}

export function restoreAction(job, version) {
  if (version === job.version || !may('run_tasks')) return null;
  return action('Roll back to this version', {
    title: `Roll ${job.name} back to version ${version}?`,
    text: `The job gets a new version with the settings of version ${version}.`,
    verb: 'Roll back',
    ...rollbackSettings(job, version),
  });
}

export function jobActions(job) {
  if (!may('run_tasks')) return null;
  const { name } = job;
  const change = (label, wanted, text, done, style) =>
    action(label, { title: `${label} ${name}?`, text, ...style, done: `${name} ${done}.`, run: () => changeJob(name, wanted) });
  const isActiveBatch = job.kind === 'batch' && !hasEnded(job);
  const isActiveSchedule = job.kind === 'scheduled' && !hasEnded(job);
  const isRun = name.includes(':');
  return [
    !job.attached && !isRun && h('a.button', { href: address(['editor', name]) }, 'Edit'),
    scaleAction(job),
    job.kind === 'service' &&
      job.state === 'paused' &&
      change('Promote', 'promote', 'The update continues with all other instances.', 'is updating', {
        primary: !job.update_failure,
      }),
    isActiveSchedule && change('Run', 'trigger', 'A run starts now, in addition to the scheduled ones.', 'has started'),
    !isActiveSchedule &&
      !isActiveBatch &&
      change('Restart', 'restart', 'New tasks replace all tasks of the job.', 'is restarting'),
    isActiveBatch && job.held && change('Release', 'release', 'The job returns to the queue.', 'is released'),
    isActiveBatch &&
      !job.held &&
      change('Hold', 'hold', 'The job starts no further tasks. Its running tasks continue.', 'is held'),
    job.versions.length > 1 &&
      action('Roll back', {
        title: `Roll back ${name}?`,
        text: 'The job returns to its previous version.',
        ...rollbackSettings(job),
      }),
    !hasEnded(job) &&
      change('Stop', 'stop', 'All tasks of the job are killed, and no others are started.', 'is stopping', { danger: true }),
  ];
}
