//! An agent process that is killed and restarted at any time. Its tasks continue, and no status update is
//! lost.

mod changed_settings;
mod copies;
mod corruption;
mod crash_points;
mod crashes;
mod custom_executor;
mod database;
mod descriptors;
mod gpu_recovery;
mod gpus;
mod http_executor;
mod http_framework;
mod images;
mod inherited;
mod lost_key;
mod private_files;
mod restarts;
mod revocable;
mod signals;
mod suspended;
mod test_cluster;
mod test_framework;
mod volumes;
mod without_token;
