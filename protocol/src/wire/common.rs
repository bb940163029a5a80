//! Parts of responses that masters and agents have in common.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{API_VERSION, v1};

/// Capabilities of our agents. Source of the names: Mesos `AgentInfo.Capability`.
pub const AGENT_CAPABILITIES: [&str; 7] = [
    "MULTI_ROLE",
    "HIERARCHICAL_ROLE",
    "RESERVATION_REFINEMENT",
    "RESIZE_VOLUME",
    "AGENT_OPERATION_FEEDBACK",
    "AGENT_DRAINING",
    "TASK_RESOURCE_LIMITS",
];

/// The version of a program. Its JSON is the response of `/version`; `/state` has the same fields.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct VersionInfo {
    /// The version of Mesos whose API the program implements. Clients parse it.
    pub version: String,
    /// The version of Meseta.
    pub meseta_version: String,
    /// The commit of the source code; empty if unknown.
    pub git_sha: String,
    /// The branch of the source code; empty if unknown.
    pub git_branch: String,
    /// The tag of the source code.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub git_tag: Option<String>,
    /// The build time as text; empty if unknown.
    pub build_date: String,
    /// The build time in seconds since the Unix epoch; 0 if unknown.
    pub build_time: f64,
    /// The user who built the program; empty if unknown.
    pub build_user: String,
}

impl VersionInfo {
    /// Creates the version of a program without build information.
    pub fn new(own: impl Into<String>) -> Self {
        Self {
            version: API_VERSION.to_owned(),
            meseta_version: own.into(),
            git_sha: String::new(),
            git_branch: String::new(),
            git_tag: None,
            build_date: String::new(),
            build_time: 0.0,
            build_user: String::new(),
        }
    }
}

impl From<&VersionInfo> for v1::VersionInfo {
    fn from(info: &VersionInfo) -> Self {
        Self {
            version: info.version.clone(),
            build_date: Some(info.build_date.clone()),
            build_time: Some(info.build_time),
            build_user: Some(info.build_user.clone()),
            git_sha: Some(info.git_sha.clone()),
            git_branch: Some(info.git_branch.clone()),
            git_tag: info.git_tag.clone(),
        }
    }
}

/// Converts the flags of a program, sorted by name.
pub fn flags(flags: &BTreeMap<String, String>) -> Vec<v1::Flag> {
    let flag =
        |(name, value): (&String, &String)| v1::Flag { name: name.clone(), value: Some(value.clone()) };
    flags.iter().map(flag).collect()
}

/// Converts the metrics of a node, sorted by name.
pub fn metrics(metrics: BTreeMap<String, f64>) -> Vec<v1::Metric> {
    metrics.into_iter().map(|(name, value)| v1::Metric { name, value: Some(value) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_has_those_of_the_api_and_the_program() {
        let shown = serde_json::to_value(VersionInfo::new("0.1.0")).unwrap();
        assert_eq!((&shown["version"], &shown["meseta_version"]), (&"1.11.0".into(), &"0.1.0".into()));
        for key in ["build_date", "build_time", "build_user", "git_branch", "git_sha"] {
            assert!(shown.get(key).is_some(), "{key}");
        }
        assert_eq!(shown.get("git_tag"), None);
        let info = v1::VersionInfo::from(&VersionInfo::new("0.1.0"));
        assert_eq!((info.version.as_str(), info.git_tag), ("1.11.0", None));
    }
}
