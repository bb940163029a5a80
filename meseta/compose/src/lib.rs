//! Translates Compose files into Meseta's applications.
