//! Flags of Mesos that agents do not need or do not support, and names of isolators that have another one here.

use crate::flags::{Flag, FlagGroup};

const NO_APPC: &str = "Images of type APPC are not supported; tasks that request one are rejected";
const NO_IP6: &str = "Statuses of containers on the host's network have the one address of the agent";
const IN_WORK_DIR: &str = "Networks and volumes of containers are always recorded in the work directory";
const NO_PORT_MAPPING: &str = "There is no isolator network/port_mapping; the network 'bridge' maps ports";
const NO_BANDWIDTH: &str = "The network bandwidth of containers can't be limited yet; remove the flag";
const NO_AUTHENTICATION: &str = "Each attempt to register includes the login";
const NO_PERF: &str = "Containers have no perf statistics; remove the flag";
const NO_PROVIDERS: &str =
    "Resource providers are not supported yet, so their resources would be missing; remove the flag";
const SYSTEMD: &str = "Containers outlive the agent if its unit has KillMode=process";
const NO_NET_CLS: &str = "Network packets of containers can't be marked yet; remove the flag";

pub(super) const CONTAINERS: FlagGroup = FlagGroup {
    title: "Flags of Mesos for containers that have no effect, or must have their default",
    flags: &[
        Flag::ineffective("docker", "The agent uses --docker_socket, not Docker's command line"),
        Flag::fixed_switch(
            "docker_ignore_runtime",
            false,
            "Let the tasks override the defaults of their images",
        ),
        Flag::ineffective("docker_mesos_image", "Executors of Docker containers run beside the agent"),
        Flag::ineffective(
            "docker_remove_delay",
            "Docker containers are removed at once; their output is in the sandbox",
        ),
        Flag::ineffective("docker_stop_timeout", "The kill policy of a task applies"),
        Flag::ineffective("docker_volume_checkpoint_dir", IN_WORK_DIR),
        Flag::fixed_switch("docker_volume_chown", false, "Let the driver set the owner of its volumes"),
        Flag::ineffective("image_provisioner_backend", "Images always use overlayfs"),
        Flag::ineffective("appc_simple_discovery_uri_prefix", NO_APPC),
        Flag::ineffective("appc_store_dir", NO_APPC),
        Flag::ineffective_switch("network_cni_metrics", "Containers have no network statistics"),
        Flag::ineffective_switch("network_cni_root_dir_persist", IN_WORK_DIR),
        Flag::ineffective("ip6", NO_IP6),
        Flag::ineffective("ip6_discovery_command", NO_IP6),
        Flag::ineffective("ephemeral_ports_per_container", NO_PORT_MAPPING),
        Flag::ineffective("eth0_name", NO_PORT_MAPPING),
        Flag::ineffective("lo_name", NO_PORT_MAPPING),
        Flag::unsupported("egress_rate_limit_per_container", &["0", "0B"], NO_BANDWIDTH),
        Flag::unsupported("ingress_rate_limit_per_container", &["0", "0B"], NO_BANDWIDTH),
        Flag::fixed_switch("egress_unique_flow_per_container", false, NO_BANDWIDTH),
        Flag::unsupported("egress_flow_classifier_parent", &["root"], NO_BANDWIDTH),
        Flag::ineffective_switch("network_enable_socket_statistics_summary", NO_PORT_MAPPING),
        Flag::ineffective_switch("network_enable_socket_statistics_details", NO_PORT_MAPPING),
        Flag::ineffective_switch("network_enable_snmp_statistics", NO_PORT_MAPPING),
        Flag::unsupported("cgroups_net_cls_primary_handle", &[], NO_NET_CLS),
        Flag::unsupported("cgroups_net_cls_secondary_handles", &[], NO_NET_CLS),
        Flag::unsupported("perf_events", &[], NO_PERF),
        Flag::ineffective("perf_duration", NO_PERF),
        Flag::ineffective("perf_interval", NO_PERF),
        Flag::ineffective(
            "cgroups_destroy_timeout",
            "The cgroups of a container are removed until none is left",
        ),
        Flag::ineffective("cgroups_hierarchy", "Cgroups are used where the system has mounted them"),
        Flag::ineffective_switch(
            "cgroups_cpu_enable_pids_and_tids_count",
            "Processes and threads are always counted",
        ),
        Flag::unsupported(
            "agent_subsystems",
            &[],
            "The agent stays in the cgroups in which it was started; let its service manager choose them",
        )
        .aliases(&["slave_subsystems"]),
        Flag::unsupported(
            "default_container_info",
            &[],
            "Containers have no default description yet; let the frameworks request what they need",
        ),
        Flag::unsupported(
            "host_path_volume_force_creation",
            &[],
            "Missing directories of volumes are not created; create them, then remove the flag",
        ),
        Flag::unsupported(
            "volume_gid_range",
            &[],
            "Volumes do not get groups of their own yet; remove the flag",
        ),
        Flag::ineffective("xfs_project_range", "There is no isolator disk/xfs; disk/du measures sandboxes"),
        Flag::fixed_switch(
            "xfs_kill_containers",
            false,
            "There is no isolator disk/xfs; use --enforce_container_disk_quota",
        ),
    ],
};

pub(super) const OTHERS: FlagGroup = FlagGroup {
    title: "Flags of Mesos's agents that have no effect, or must have their default",
    flags: &[
        Flag::ineffective("authentication_backoff_factor", NO_AUTHENTICATION),
        Flag::ineffective("authentication_timeout_min", NO_AUTHENTICATION),
        Flag::ineffective("authentication_timeout_max", NO_AUTHENTICATION),
        Flag::ineffective("agent_features", "The capabilities of an agent follow from its version"),
        Flag::ineffective("launcher_dir", "All parts of an agent are in one program"),
        Flag::ineffective_switch("http_command_executor", "Command executors use a connection of their own"),
        Flag::ineffective(
            "http_heartbeat_interval",
            "The output of containers has a heartbeat every 30 seconds",
        ),
        Flag::ineffective(
            "executor_reregistration_retry_interval",
            "Executors try to reconnect until --recovery_timeout",
        ),
        Flag::unsupported(
            "max_completed_executors_per_framework",
            &["150"],
            "The agent always remembers 150 completed executors of each framework; remove the flag",
        ),
        Flag::ineffective(
            "hadoop_home",
            "URIs of the form hdfs:// are not supported; tasks that have one fail",
        ),
        Flag::ineffective_switch("systemd_enable_support", SYSTEMD),
        Flag::ineffective("systemd_runtime_directory", SYSTEMD),
        Flag::unsupported("resource_provider_config_dir", &[], NO_PROVIDERS),
        Flag::unsupported("egress_rate_per_cpu", &[], NO_BANDWIDTH),
        Flag::unsupported("minimum_egress_rate_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("maximum_egress_rate_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("egress_ceil_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("egress_burst", &[], NO_BANDWIDTH),
        Flag::unsupported("ingress_rate_per_cpu", &[], NO_BANDWIDTH),
        Flag::unsupported("minimum_ingress_rate_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("maximum_ingress_rate_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("ingress_ceil_limit", &[], NO_BANDWIDTH),
        Flag::unsupported("ingress_burst", &[], NO_BANDWIDTH),
        Flag::unsupported("disk_profile_adaptor", &[], NO_PROVIDERS),
    ],
};

/// Isolators of Mesos, each with the one that has its function here. `None`: the function needs no isolator.
const ISOLATORS: [(&str, Option<&str>); 12] = [
    ("cgroups/cpuacct", Some("cgroups/cpu")),
    ("filesystem/posix", Some("filesystem/posix")),
    ("volume/host_path", Some("filesystem/linux")),
    ("volume/sandbox_path", Some("filesystem/linux")),
    ("volume/secret", Some("filesystem/linux")),
    ("environment_secret", None),
    ("docker/runtime", None),
    ("docker/volume", None),
    ("linux/seccomp", None),
    ("network/cni", None),
    ("volume/csi", None),
    ("volume/image", None),
];

pub(super) fn names(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// Replaces the names of Mesos's isolators that have another one here.
pub(super) fn isolators(isolation: &str) -> String {
    let translate = |name| match ISOLATORS.iter().find(|(theirs, _)| *theirs == name) {
        Some((_, ours)) => *ours,
        None => Some(name),
    };
    names(isolation).filter_map(translate).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::super::flags::FLAGS;
    use super::*;
    use crate::flags::{FlagError, FlagSources, Flags, Positional};

    fn load(arguments: &[&str]) -> Result<Flags, FlagError> {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        Flags::load("agent", FLAGS, Positional::None, &arguments, &FlagSources::default())
    }

    #[test]
    fn isolators_of_mesos_are_translated() {
        assert_eq!(isolators("filesystem/posix,environment_secret"), "filesystem/posix");
        assert_eq!(isolators("cgroups/cpuacct, volume/host_path,auto"), "cgroups/cpu,filesystem/linux,auto");
    }

    #[test]
    fn harmless_flags_of_mesos_are_accepted() {
        let flags = load(&[
            "--launcher_dir=/usr/libexec/mesos",
            "--authorizer=local",
            "--systemd_enable_support=false",
            "--max_completed_executors_per_framework=150",
            "--no-authenticate_http_readonly",
        ]);
        let warnings = flags.unwrap().warnings;
        assert_eq!(warnings.len(), 2, "{warnings:?}");
    }
}
