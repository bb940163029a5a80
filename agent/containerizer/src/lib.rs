//! Runs tasks in containers: launcher, isolators, images, networks and volumes.
