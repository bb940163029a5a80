//! Requests and responses of Meseta's own HTTP API, and the job file.
