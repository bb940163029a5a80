//! The settings and the start-up of Meseta's daemons.
