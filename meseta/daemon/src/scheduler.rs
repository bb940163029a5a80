//! The scheduler of jobs: within a master, or apart as `meseta jobs`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use access::messages::CLIENT;
use access::{Requirement, Subject};
use jobs::core::Capacity;
use jobs::shell::{JobsConfig, JobsService};
use libactor::Node;
use libactor::http::{HttpResponse, StatusCode};
use libactor::security::NodeRole;
use master::GroupHandle;
use protocol::AgentId;
use protocol::wire::{self, convert, v1};
use registry::replication::Leadership;

use super::shared_flags::{
    ADVERTISE_IP_FLAG, CONTEXT_FLAG, DAEMON_LOGGING, LEADER_TIMEOUT_FLAG, LISTEN_IP_FLAG, MASTER_FLAG,
};
use super::{Command, CommandError, daemon, leader, master_addresses};
use crate::exit::usage;
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};
use crate::master_client::{self, MasterClient, Request};
use crate::runtime::{self, TerminationSignals};

const HISTORY_FLAG: Flag = Flag::new(
    "jobs_history",
    FlagKind::Duration,
    "Time for which ended jobs and tasks are listed; the agents' --gc_delay limits their logs",
)
.default_value("1weeks");

/// Flags of a master.
pub(super) const EMBEDDED: FlagGroup = FlagGroup {
    title: "Jobs",
    flags: &[
        Flag::new("jobs", FlagKind::Switch, "Run the scheduler of services and jobs while this master leads")
            .default_value("true"),
        HISTORY_FLAG,
        Flag::new(
            "marathon_port",
            FlagKind::Port,
            "A further port for HTTP, such as 8080 for Marathon's clients (default: none)",
        ),
        Flag::new(
            "store_quota",
            FlagKind::Size,
            "Maximum size of each principal's keys in the store for frameworks",
        )
        .default_value("8MB"),
    ],
};

pub const COMMAND: Command = Command {
    name: "jobs",
    synopsis: "[flags]",
    actions: &[],
    summary: "run the scheduler of jobs apart from masters that have --no-jobs",
    flags: &[
        FlagGroup {
            title: "Scheduler",
            flags: &[
                MASTER_FLAG,
                CONTEXT_FLAG,
                LEADER_TIMEOUT_FLAG,
                LISTEN_IP_FLAG,
                ADVERTISE_IP_FLAG,
                Flag::new("port", FlagKind::Port, "Port to listen on").default_value("8080"),
                HISTORY_FLAG,
                Flag::new(
                    "credentials",
                    FlagKind::Secret("FILE"),
                    "Passwords of HTTP clients, as for a master. Root and your user on this host need none",
                ),
                Flag::new("acls", FlagKind::Text("JSON"), "Permissions of HTTP clients, as for a master"),
                Flag::new(
                    "insecure",
                    FlagKind::Switch,
                    "Let everyone who reaches the port run commands on the cluster",
                ),
            ],
        },
        DAEMON_LOGGING,
    ],
    hidden: false,
    run: |arguments| runtime::block_on(run_apart(arguments)),
};

fn config(flags: &Flags, masters: String) -> Result<JobsConfig, CommandError> {
    Ok(JobsConfig {
        masters,
        history: flags.duration("jobs_history").unwrap_or_default(),
        acls: daemon::acls(flags)?,
    })
}

/// Runs the scheduler whenever a master leads, unless its flags leave it out.
pub(super) async fn embed(node: &Node, master: &GroupHandle, flags: &Flags) -> Result<(), CommandError> {
    if let Some(port) = flags.parsed("marathon_port") {
        if !flags.switch("jobs") {
            return Err(flags
                .invalid("marathon_port", "it needs the scheduler of jobs; remove --no-jobs")
                .into());
        }
        node.listen_also(SocketAddr::new(node.bound_address().ip(), port))
            .await
            .map_err(|error| flags.invalid("marathon_port", error.to_string()))?;
    }
    if !flags.switch("jobs") {
        return Ok(());
    }
    let (service, master) =
        (JobsService::install(node, config(flags, node.address().to_string())?)?, master.clone());
    tokio::task::spawn_local(async move {
        let mut leadership = master.leadership();
        loop {
            let current = leadership.borrow_and_update().clone();
            service.stand_by(if let Leadership::Following { leader } = &current {
                Some(leader.address())
            } else {
                None
            });
            tokio::select! {
                biased;
                changed = leadership.changed() => if changed.is_err() { return },
                never = service.run(async || agents_in_process(&master).await), if current == Leadership::Leading => match never {},
            }
        }
    });
    Ok(())
}

/// Returns what GET_AGENTS would, without the encoding.
async fn agents_in_process(master: &GroupHandle) -> Option<BTreeMap<AgentId, Capacity>> {
    let snapshot = master.snapshot().await?;
    let agents = snapshot.agents.values().map(|agent| {
        let free = agent.info.resources.clone() - agent.used.clone();
        (
            agent.id.clone(),
            Capacity {
                info: agent.info.clone(),
                free,
                connected: agent.connected,
                deactivated: agent.deactivated,
            },
        )
    });
    Some(agents.collect())
}

async fn agents_over_http(client: &mut MasterClient) -> Result<BTreeMap<AgentId, Capacity>, CommandError> {
    let page = leader::post(
        client,
        "/api/v1",
        &serde_json::json!({ "type": "GET_AGENTS" }),
        "cannot list the agents",
    )
    .await?;
    let response: v1::master::Response = wire::decode_object(page.to_string().as_bytes())?;
    let mut agents = BTreeMap::new();
    for agent in response.get_agents.unwrap_or_default().agents {
        let (total, deactivated) = (convert::resources(&agent.total_resources)?, agent.deactivated());
        let free = total.clone() - convert::resources(&agent.allocated_resources)?;
        let info =
            Arc::new(protocol::AgentInfo { resources: total, ..convert::agent_info(agent.agent_info)? });
        agents.extend(
            info.id
                .clone()
                .map(|id| (id, Capacity { info, free, connected: agent.active || deactivated, deactivated })),
        );
    }
    Ok(agents)
}

async fn run_apart(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let flags =
        Flags::load(COMMAND.name, COMMAND.flags, Positional::None, arguments, &FlagSources::of_process())?;
    daemon::start_log(&flags, COMMAND.name, "INFO")?;
    let has_logins =
        ["credentials", "http_credentials", "http_authenticators"].iter().any(|name| flags.is_set(name));
    if has_logins && !flags.is_set("acls") {
        return Err(usage(
            "the masters do not apply their ACLs to the users of this scheduler. Pass the same --acls, or --acls={} if they have none",
        ));
    }
    let mut client = leader::client(&flags)?;
    if client.ask_leader(&Request::Get("/jobs/schema")).await?.status == 200 {
        // Without a flag of the daemon, the word is the plural of `job`.
        if flags
            .all()
            .all(|(name, _)| !flags.is_set(name) || ["master", "context", "timeout"].contains(&name))
        {
            super::print(&super::job::listing(&mut client.into(), false).await?.text());
            return Ok(ExitCode::SUCCESS);
        }
        return Err(usage(
            "the masters run the scheduler themselves. To list the jobs, use 'meseta status'; to run it here, give them --no-jobs",
        ));
    }
    if client.ask_leader(&Request::Get("/tokens")).await?.status == 403 {
        return Err(usage("the scheduler acts for all users, and needs a token with the role admin"));
    }
    let masters = master_addresses(&flags, "master")?;
    let config = config(&flags, masters.join(","))?;
    let mut listen = daemon::listen_config(&flags)?;
    let names = listen.advertise_ip.iter().map(ToString::to_string).collect();
    listen.role = Some(NodeRole {
        role: CLIENT.to_owned(),
        token: master_client::token()?.cloned(),
        names,
        directory: None,
    });
    let (mut signals, node, acls) =
        (TerminationSignals::listen()?, listen.bind("").await?, config.acls.clone());
    if let Some(certificate) = master_client::certificate_for_driver(&masters).await {
        node.security().set_certificate(certificate.clone())?;
    }
    node.authorize_http(move |request| {
        let subject = Subject::new(request.identity.role(), request.identity.principal());
        let requirement = request
            .actor
            .is_empty()
            .then(|| Requirement::of_node(&request.path, !request.query.is_empty()))?;
        Some(HttpResponse::text(StatusCode::FORBIDDEN, requirement.check(&acls, &subject).err()?))
    });
    let service = JobsService::install(&node, config)?;
    tracing::info!("listening on {}", node.pid(COMMAND.name));
    let agents =
        async || agents_over_http(&mut client).await.inspect_err(|error| tracing::warn!("{error}")).ok();
    tokio::select! {
        never = service.run(agents) => match never {},
        signal = signals.next() => tracing::info!(signal, "shutting down; the tasks continue"),
    }
    node.shutdown().await;
    Ok(ExitCode::SUCCESS)
}
