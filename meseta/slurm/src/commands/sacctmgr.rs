//! `sacctmgr show` lists teams and classes, with which workflow tools check an account or a QOS.

use std::process::ExitCode;

use anyhow::{Result, bail};
use api::jobs::QosReport;
use api::teams::{QueueLimitName, TeamDescription};
use client::Client;
use protocol::TeamName;

use crate::CLUSTER_NAME;
use crate::invocation::{Invocation, print};
use crate::options::split_list;
use crate::tables::report::{self, ReportField, field};
use crate::values::duration;

const QOS_FORMAT: &str = "Name,Priority,MaxTRES,MaxWall,MaxTRESPU,MaxJobsPU,MaxSubmitPU";
const SUPPORTED: &str = "only 'show user', 'association', 'account', 'qos' and 'cluster' are supported; \
                         make changes with 'meseta team' and 'meseta auth user'";

/// A row of any list. The fields that its kind lacks are empty.
#[derive(Clone, Default)]
struct Association {
    /// The name of the listed object.
    name: String,
    team: String,
    user: String,
    /// The user's Unix account, by which programs ask for the user.
    unix_account: String,
    classes: String,
    max_time_secs: Option<u64>,
    max_jobs: Option<u64>,
    qos: QosReport,
}

const FIELDS: &[ReportField<Association>] = &[
    field("Account", 10, |row| row.team.clone()),
    field("Cluster", 10, |_| CLUSTER_NAME.into()),
    field("DefaultAccount", 14, |row| {
        if row.user.is_empty() { String::new() } else { TeamName::personal(&row.user).to_string() }
    }),
    field("MaxJobs", 7, |row| row.max_jobs.map(|jobs| jobs.to_string()).unwrap_or_default()),
    field("MaxJobsPerUser", 9, |row| limit(row.qos.user_running_jobs)),
    field("MaxJobsPU", 9, |row| limit(row.qos.user_running_jobs)),
    field("MaxSubmitJobsPerUser", 11, |row| limit(row.qos.user_submitted_jobs)),
    field("MaxSubmitJobsPU", 11, |row| limit(row.qos.user_submitted_jobs)),
    field("MaxSubmitPU", 11, |row| limit(row.qos.user_submitted_jobs)),
    field("MaxTRES", 13, |row| tres(row.qos.max_cpus, row.qos.max_gpus, row.qos.max_nodes)),
    field("MaxTRESPerJob", 13, |row| tres(row.qos.max_cpus, row.qos.max_gpus, row.qos.max_nodes)),
    field("MaxTRESPerUser", 13, |row| tres(row.qos.user_cpus, row.qos.user_gpus, None)),
    field("MaxTRESPU", 13, |row| tres(row.qos.user_cpus, row.qos.user_gpus, None)),
    field("MaxWall", 11, |row| row.max_time_secs.map(duration::long).unwrap_or_default()),
    field("Name", 10, |row| row.name.clone()),
    field("Partition", 10, |_| String::new()),
    field("Priority", 10, |row| row.qos.priority.to_string()),
    field("QOS", 20, |row| row.classes.clone()),
    field("User", 10, |row| row.user.clone()),
];

fn limit(max: Option<u32>) -> String {
    max.map(|max| max.to_string()).unwrap_or_default()
}

/// Returns limits in Slurm's notation for trackable resources.
fn tres(cpus: Option<u32>, gpus: Option<u32>, nodes: Option<u32>) -> String {
    let all = [("cpu", cpus), ("gres/gpu", gpus), ("node", nodes)];
    Vec::from_iter(all.into_iter().filter_map(|(name, max)| Some(format!("{name}={}", max?)))).join(",")
}

impl Association {
    fn named(name: impl ToString) -> Self {
        Self { name: name.to_string(), ..Self::default() }
    }

    fn of_qos(qos: QosReport) -> Self {
        Self { name: qos.name.clone(), max_time_secs: qos.max_time_secs, qos, ..Self::default() }
    }

    fn of_team(team: &TeamDescription, all_qos: &[QosReport]) -> Self {
        let usable = all_qos.iter().filter(|qos| {
            qos.teams.contains(&team.name) || (qos.teams.is_empty() && team.classes.contains(&qos.class))
        });
        Self {
            team: team.name.clone(),
            classes: usable.map(|qos| qos.name.as_str()).collect::<Vec<_>>().join(","),
            max_time_secs: team.queue.get(&QueueLimitName::MaxTimeSecs).copied(),
            max_jobs: team.queue.get(&QueueLimitName::RunningJobs).copied(),
            ..Self::named(&team.name)
        }
    }
}

fn memberships(client: &Client, all_qos: &[QosReport]) -> Result<Vec<Association>> {
    let teams = client.teams()?.teams;
    let mut rows = Vec::new();
    for user in client.users()?.users {
        let personal = TeamName::personal(&user.name).to_string();
        for name in [&personal].into_iter().chain(user.teams.keys().filter(|name| **name != personal)) {
            rows.push(Association {
                name: user.name.clone(),
                team: name.clone(),
                user: user.name.clone(),
                unix_account: user.account.clone().unwrap_or_default(),
                ..teams
                    .iter()
                    .find(|team| team.name == *name)
                    .map(|team| Association::of_team(team, all_qos))
                    .unwrap_or_default()
            });
        }
    }
    Ok(rows)
}

pub(crate) fn run(call: &Invocation<'_>) -> Result<ExitCode> {
    let [verb, kind, conditions @ ..] = &call.options.operands[..] else { bail!(SUPPORTED) };
    if !["show", "list"].contains(&verb.to_ascii_lowercase().as_str()) {
        bail!(SUPPORTED);
    }
    let client = call.frontend.connect()?;
    let all_qos = &client.job_qos()?;
    let (mut format, mut rows) = match kind.to_ascii_lowercase().get(..3) {
        Some("use" | "ass") => ("Cluster,Account,User,MaxJobs,MaxWall,QOS", memberships(&client, all_qos)?),
        Some("acc") => (
            "Account,MaxJobs,MaxWall,QOS",
            client.teams()?.teams.iter().map(|team| Association::of_team(team, all_qos)).collect(),
        ),
        Some("qos") => (QOS_FORMAT, all_qos.iter().cloned().map(Association::of_qos).collect()),
        Some("clu") => ("Cluster", vec![Association::named(CLUSTER_NAME)]),
        _ => bail!(SUPPORTED),
    };
    for condition in
        conditions.iter().filter(|word| !["where", "withassoc"].contains(&word.to_lowercase().as_str()))
    {
        let (key, values) = condition.split_once('=').unwrap_or(("name", condition));
        let is_listed = |name: &str| split_list(values).any(|value| value.eq_ignore_ascii_case(name));
        match key.to_ascii_lowercase().trim_end_matches('s') {
            "format" => format = values,
            "name" => rows.retain(|row| is_listed(&row.name) || is_listed(&row.unix_account)),
            "user" => rows.retain(|row| is_listed(&row.user) || is_listed(&row.unix_account)),
            "account" => rows.retain(|row| is_listed(&row.team)),
            "cluster" => rows.retain(|_| is_listed(CLUSTER_NAME)),
            _ => bail!("unknown condition '{key}': expected name, user, account, cluster or format"),
        }
    }
    let columns = report::select(FIELDS, format)?;
    let of_user = ["Cluster", "DefaultAccount", "Name", "User"];
    if kind.to_ascii_lowercase().starts_with("use")
        && columns.iter().all(|column| of_user.contains(&column.name))
    {
        rows.dedup_by(|one, other| one.user == other.user);
    }
    print(&report::render(&columns, &rows, &call.options))?;
    Ok(ExitCode::SUCCESS)
}
