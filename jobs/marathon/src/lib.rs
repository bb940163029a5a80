//! The APIs of Marathon and Chronos, as adapters for Meseta's jobs.
