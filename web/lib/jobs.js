// Names, queries and changes of jobs.

import { API, post } from './api.js';
import { endpoint } from './live.js';

const MAX_DNS_LABEL_LENGTH = 63;
const MAX_PLAIN_TEAM_LENGTH = 40;

/** Adds the team to a name. Without it, the name could also stand for the job of another team. */
export const exact = (name) => (name.includes('@') ? name : name.replace(/:|$/, '@default$&'));

export const hasEnded = ({ state }) => ['succeeded', 'failed', 'stopping', 'stopped'].includes(state);
export const statusOf = (name) => endpoint(`/${API}/jobs/status`, { name: exact(name) });
export const changeJob = (name, action) => post(`${API}/jobs/change`, { name: exact(name), action });

/** Returns the query for the newest events of a job, or of all jobs. */
export const eventsOf = (name, last) => endpoint(`/${API}/jobs/events`, { job: name && exact(name), last: String(last) });

/**
 * Returns the name under which `meseta cluster dns` lists a job in its default zone, by the rules of jobs/src/discovery/dns.rs.
 * `discovery` comes from one of the job's tasks. The result is null if the team's domain contains a hash.
 */
export function dnsName({ name, team }, discovery) {
  if (team.length > MAX_PLAIN_TEAM_LENGTH || !/^[a-z0-9]+(-[a-z0-9]+)*$/.test(team)) return null;
  const api = discovery?.environment;
  const groups = name.split('@')[0].split('/');
  if (api) groups.reverse();
  const host = groups.join('-').toLowerCase().replace(/[_.]/g, '-').slice(0, MAX_DNS_LABEL_LENGTH);
  const domain = team === 'default' ? 'mesos' : `${team}.teams.mesos`;
  return `${host.replace(/^-+|-+$/g, '')}.${api ?? 'jobs'}.${domain}`;
}
