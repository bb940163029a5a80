//! The master, from outside.

mod access;
mod agent_commands;
mod api;
mod client;
mod commands;
mod constraints;
mod explanations;
mod feed;
mod golden;
mod group;
mod http_offers;
mod limits;
mod maintenance;
mod mesos_agents;
mod output_lines;
mod pace;
mod random_gangs;
mod random_offers;
mod random_plans;
mod recovery;
mod script;
mod settings;
mod shell;
mod tokens;
