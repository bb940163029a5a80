//! Converts between the settings of a team in the API and in the registry.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use access::{Directory, QueueLimits, Right, Team};
use api::job_file::limits::MAX_DURATION;
use api::teams::{ChangeTeam, ObjectLimits, QueueLimitName, TeamDescription, TeamSettings};
use protocol::validate::Invalid;
use protocol::wire::v1::capability_info::Capability;
use protocol::{Ranges, Role, TeamName};

/// Describes a shared or personal team.
pub(super) fn describe(directory: &Directory, name: &TeamName) -> TeamDescription {
    let team = directory.team(name);
    let is_personal = !directory.teams.contains_key(name);
    let range = |(first, last)| if first == last { format!("{first}") } else { format!("{first}-{last}") };
    let settings = TeamSettings {
        members: rights_as_text(&team.members),
        groups: rights_as_text(&team.groups),
        roles: if *name == TeamName::users() { as_text([name]) } else { as_text(directory.roles(name)) },
        accounts: as_text(&team.accounts),
        privileges: as_text(&team.privileges),
        capabilities: as_text(&team.capabilities),
        host_paths: as_text(&team.host_paths),
        images: as_text(&team.images),
        networks: as_text(&team.networks),
        host_names: as_text(&team.host_names),
        ports: team.ports.iter().map(range).collect(),
    };
    let limits = ObjectLimits {
        jobs: Some(team.limits.jobs),
        stored_bytes: Some(team.limits.stored_bytes),
        frameworks: Some(team.limits.frameworks),
        reservations: Some(team.limits.reservations),
        secrets: Some(team.limits.secrets),
    };
    TeamDescription {
        name: name.to_string(),
        is_personal,
        settings,
        limits,
        classes: team.allowed_classes(),
        queue: describe_queue(team.queue),
    }
}

/// Lists the limits in the queue that are set.
pub(super) fn describe_queue(limits: QueueLimits) -> BTreeMap<QueueLimitName, u64> {
    let all = [
        (QueueLimitName::Gpus, limits.gpus),
        (QueueLimitName::RunningJobs, limits.running_jobs),
        (QueueLimitName::WaitingJobs, limits.waiting_jobs),
        (QueueLimitName::DefaultTimeSecs, limits.default_time_secs),
        (QueueLimitName::MaxTimeSecs, limits.max_time_secs),
        (QueueLimitName::IdleSessionSecs, limits.idle_session_secs),
        (QueueLimitName::IdleGpuSecs, limits.idle_gpu_secs),
    ];
    all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// Returns the limits in the queue after a change.
///
/// # Errors
/// A time is zero or too long, or the default time exceeds the maximum.
pub(super) fn changed_queue(
    mut limits: QueueLimits,
    changes: &BTreeMap<QueueLimitName, Option<u64>>,
) -> Result<QueueLimits, Invalid> {
    for (name, value) in changes {
        match name {
            QueueLimitName::Gpus => limits.gpus = *value,
            QueueLimitName::RunningJobs => limits.running_jobs = *value,
            QueueLimitName::WaitingJobs => limits.waiting_jobs = *value,
            QueueLimitName::DefaultTimeSecs => limits.default_time_secs = *value,
            QueueLimitName::MaxTimeSecs => limits.max_time_secs = *value,
            QueueLimitName::IdleSessionSecs => limits.idle_session_secs = *value,
            QueueLimitName::IdleGpuSecs => limits.idle_gpu_secs = *value,
        }
    }
    let times =
        [limits.default_time_secs, limits.max_time_secs, limits.idle_session_secs, limits.idle_gpu_secs];
    if !times.iter().flatten().all(|seconds| (1..=MAX_DURATION.as_secs()).contains(seconds)) {
        return Err(Invalid("a time must be between 1 second and 10 years; 'none' removes it".to_owned()));
    }
    if limits.max_time_secs.is_some() && limits.default_time_secs > limits.max_time_secs {
        return Err(Invalid("--default_time must not exceed --max_time; change both together".to_owned()));
    }
    Ok(limits)
}

fn as_text(values: impl IntoIterator<Item = impl Display>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

pub(super) fn rights_as_text(rights: &BTreeMap<impl Display, Right>) -> BTreeMap<String, String> {
    rights.iter().map(|(name, right)| (name.to_string(), right.to_string())).collect()
}

/// Returns a team after a change.
///
/// # Errors
/// An entry is invalid, or the team does not have one that is to be removed.
pub(super) fn changed(mut team: Team, change: &ChangeTeam) -> Result<Team, Invalid> {
    let ChangeTeam { add, remove, limits, .. } = change;
    let verbatim = |text: &str| Ok(text.to_owned());
    change_rights(&mut team.members, &add.members, &remove.members)?;
    change_rights(&mut team.groups, &add.groups, &remove.groups)?;
    change_set(&mut team.accounts, &add.accounts, &remove.accounts, verbatim)?;
    change_set(&mut team.privileges, &add.privileges, &remove.privileges, str::parse)?;
    change_set(&mut team.capabilities, &add.capabilities, &remove.capabilities, capability)?;
    change_set(&mut team.host_paths, &add.host_paths, &remove.host_paths, host_path)?;
    change_set(&mut team.images, &add.images, &remove.images, image)?;
    change_set(&mut team.networks, &add.networks, &remove.networks, verbatim)?;
    change_set(&mut team.host_names, &add.host_names, &remove.host_names, host_name)?;
    for text in &remove.roles {
        let position = team.roles.iter().position(|role| role.as_str() == text);
        team.roles.remove(position.ok_or_else(|| missing(text))?);
    }
    for text in &add.roles {
        let role = Role::from(text.as_str());
        protocol::validate::role(&role)?;
        if !team.roles.contains(&role) {
            team.roles.push(role);
        }
    }
    for text in &remove.ports {
        let ports = ports(text)?;
        if !team.ports.contains(&ports) {
            return Err(missing(text));
        }
        team.ports.subtract(&ports);
    }
    for text in &add.ports {
        team.ports.add(&ports(text)?);
    }
    team.limits.jobs = limits.jobs.unwrap_or(team.limits.jobs);
    team.limits.stored_bytes = limits.stored_bytes.unwrap_or(team.limits.stored_bytes);
    team.limits.frameworks = limits.frameworks.unwrap_or(team.limits.frameworks);
    team.limits.reservations = limits.reservations.unwrap_or(team.limits.reservations);
    team.limits.secrets = limits.secrets.unwrap_or(team.limits.secrets);
    team.queue = changed_queue(team.queue, &change.queue)?;
    if let Some(classes) = &change.classes {
        if classes.is_empty() {
            return Err(Invalid("a team needs at least one class of jobs".to_owned()));
        }
        team.classes = Some(classes.clone());
    }
    Ok(team)
}

fn missing(entry: &str) -> Invalid {
    Invalid(format!("the team does not have '{entry}'; 'meseta team show' lists its settings"))
}

fn change_rights(
    rights: &mut BTreeMap<String, Right>,
    added: &BTreeMap<String, String>,
    removed: &BTreeMap<String, String>,
) -> Result<(), Invalid> {
    for name in removed.keys() {
        rights.remove(name).ok_or_else(|| missing(name))?;
    }
    for (name, right) in added {
        rights.insert(name.clone(), right.parse()?);
    }
    Ok(())
}

fn change_set<T: Ord>(
    set: &mut BTreeSet<T>,
    added: &[String],
    removed: &[String],
    parse: impl Fn(&str) -> Result<T, Invalid>,
) -> Result<(), Invalid> {
    for text in removed {
        if !set.remove(&parse(text)?) {
            return Err(missing(text));
        }
    }
    for text in added {
        set.insert(parse(text)?);
    }
    Ok(())
}

fn capability(text: &str) -> Result<String, Invalid> {
    let uppercase = text.to_ascii_uppercase();
    let name = uppercase.strip_prefix("CAP_").unwrap_or(&uppercase);
    match Capability::from_str_name(name) {
        Some(_) => Ok(name.to_owned()),
        None => Err(Invalid(format!("'{text}' is not a Linux capability, such as NET_ADMIN"))),
    }
}

fn host_path(text: &str) -> Result<String, Invalid> {
    if !text.starts_with('/') || text.contains('*') || text.split('/').any(|part| part == "..") {
        return Err(Invalid(format!("the path '{text}' must be absolute, without '..' and '*'")));
    }
    if text.ends_with(":ro") || text.ends_with(":rw") {
        return Err(Invalid(format!(
            "the path '{text}' must have no mode, because a team may mount its paths in both modes"
        )));
    }
    Ok(text.to_owned())
}

fn image(text: &str) -> Result<String, Invalid> {
    if text.is_empty() || text.strip_suffix('*').unwrap_or(text).contains('*') {
        return Err(Invalid(format!("'{text}' must be an image, or the start of its name and a final '*'")));
    }
    Ok(text.to_owned())
}

fn host_name(text: &str) -> Result<String, Invalid> {
    let is_label = |label: &str| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    if !text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label) {
        return Err(Invalid(format!("'{text}' must be a host name, such as shop.example or *.ml.example")));
    }
    Ok(text.to_ascii_lowercase())
}

fn ports(text: &str) -> Result<Ranges, Invalid> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first), Ok(last)) if (1..=last).contains(&first) => {
            Ok(Ranges::from_iter([(u64::from(first), u64::from(last))]))
        }
        _ => Err(Invalid(format!("'{text}' must be a port or a range of ports, such as 9000-9100"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(team: Team, fields: &str) -> Result<Team, Invalid> {
        changed(team, &serde_json::from_str(&format!(r#"{{"name": "ml", {fields}}}"#)).unwrap())
    }

    #[test]
    fn every_entry_that_was_added_can_be_removed() {
        let entries = r#"{"members": {"a": "view"}, "groups": {"g": "manage"}, "roles": ["r/s"], "accounts": ["u"],
            "privileges": ["root"], "capabilities": ["cap_net_raw"], "host_paths": ["/d"], "images": ["i/*"],
            "host_names": ["*.Example"], "ports": ["80", "90-99"]}"#;
        let team = change(Team::default(), &format!(r#""add": {entries}"#)).unwrap();
        assert!(team.capabilities.contains("NET_RAW") && team.host_names.contains("*.example"));
        assert_eq!(team.ports.count(), 11);
        assert_eq!(change(team, &format!(r#""remove": {entries}"#)), Ok(Team::default()));
    }

    #[test]
    fn entries_without_an_effect_are_rejected() {
        for (fields, expected) in [
            (r#""add": {"members": {"a": "admin"}}"#, "view, deploy, manage"),
            (r#""add": {"privileges": ["all"]}"#, "root, devices"),
            (r#""add": {"capabilities": ["NET"]}"#, "not a Linux capability"),
            (r#""add": {"host_paths": ["data"]}"#, "must be absolute"),
            (r#""add": {"host_paths": ["/data:ro"]}"#, "must have no mode"),
            (r#""add": {"images": ["*/a"]}"#, "a final '*'"),
            (r#""add": {"host_names": ["*example"]}"#, "must be a host name"),
            (r#""add": {"ports": ["9-1"]}"#, "range of ports"),
            (r#""remove": {"members": {"typo": ""}}"#, "does not have 'typo'"),
            (r#""remove": {"privileges": ["root"]}"#, "does not have 'root'"),
        ] {
            let error = change(Team::default(), fields).unwrap_err().0;
            assert!(error.contains(expected), "{fields}: {error}");
        }
    }
}
