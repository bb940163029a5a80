// Names, queries and changes of jobs.

import { API, post } from './api.js';
import { endpoint } from './live.js';

/** Adds the team to a name. Without it, the name could also stand for the job of another team. */
export const exact = (name) => (name.includes('@') ? name : name.replace(/:|$/, '@default$&'));

export const hasEnded = ({ state }) => ['succeeded', 'failed', 'stopping', 'stopped'].includes(state);
export const statusOf = (name) => endpoint(`/${API}/jobs/status`, { name: exact(name) });
export const changeJob = (name, action) => post(`${API}/jobs/change`, { name: exact(name), action });

/** Returns the query for the newest events of a job, or of all jobs. */
export const eventsOf = (name, last) => endpoint(`/${API}/jobs/events`, { job: name && exact(name), last: String(last) });
