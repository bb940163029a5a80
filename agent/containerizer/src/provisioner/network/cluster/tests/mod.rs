//! Real packets between hosts and containers that are network namespaces.
