// Names, queries and changes of jobs.

import { API, post } from './api.js';
import { endpoint } from './live.js';

/** The port of an actor service that receives calls. The same as SERVICE_PORT_NAME in protocol/api/src/actors.rs. */
export const SERVICE_PORT_NAME = 'meseta-actors';

/** Adds the team to a name. Without it, the name could also stand for the job of another team. */
export const exact = (name) => (name.includes('@') ? name : name.replace(/:|$/, '@default$&'));

export const hasEnded = ({ state }) => ['succeeded', 'failed', 'stopping', 'stopped'].includes(state);
export const statusOf = (name) => endpoint(`/${API}/jobs/status`, { name: exact(name) });
export const changeJob = (name, action, further) => post(`${API}/jobs/change`, { name: exact(name), action, ...further });

/** Returns the query for the newest jobs of one type. */
export const jobsOf = (kind, limit) => endpoint(`/${API}/jobs`, { kind, limit: String(limit) });

/** Returns the name of a job's application, as the command line writes it. */
export const applicationOf = ({ application, team }) => (team === 'default' ? application : `${application}@${team}`);

/** Returns the query for the newest events of a job, or of all jobs. */
export const eventsOf = (name, last) => endpoint(`/${API}/jobs/events`, { job: name && exact(name), last: String(last) });

/** Returns the message of a job in a list, after the first problem of its actors. */
export const messageOf = ({ message, actor_summary }) => [actor_summary?.problem, message].filter(Boolean).join('; ');
