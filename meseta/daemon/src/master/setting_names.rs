//! Selects the flags of a master that are settings of its cluster.

/// The settings that apply as soon as a master has stored them.
const IMMEDIATE: &[&str] = &[
    "accounting_history",
    "accounting_max_size",
    "acls",
    "allow_plain_http_tokens",
    "authenticate_http_frameworks",
    "authenticate_http_readonly",
    "authenticate_http_readwrite",
    "backup_count",
    "backup_days",
    "backup_interval",
    "backup_url",
    "jobs_default_time",
    "jobs_max_time",
    "login_hosts",
    "oidc_allowed_groups",
    "oidc_client_id",
    "oidc_device_client_id",
    "oidc_groups_claim",
    "oidc_issuer",
    "oidc_name_claim",
    "oidc_scopes",
    "oidc_token_lifetime",
    "oidc_trusted_names",
    "partitions",
    "permissions",
    "qos",
    "require_https",
    "root_submissions",
    "store_quota",
    "upload_grace",
    "upload_max_size",
    "upload_quota",
];

/// The settings that a leader reads at the start of its term.
pub(super) const OF_TERM: &[&str] = &[
    "agent_ping_timeout",
    "agent_removal_rate_limit",
    "agent_reregister_timeout",
    "allocation_interval",
    "allocator",
    "allocator_agent_recovery_factor",
    "allocator_recovery_timeout",
    "authenticate_agents",
    "authenticate_frameworks",
    "cluster",
    "cluster_network",
    "contested_offer_timeout",
    "daemon_ports",
    "default_partition",
    "drain_move_timeout",
    "fair_sharing_excluded_resource_names",
    "filter_gpu_resources",
    "framework_sorter",
    "gang_hold_timeout",
    "jobs_default_role",
    "jobs_default_user",
    "jobs_history",
    "keep_output",
    "max_agent_ping_timeouts",
    "max_completed_frameworks",
    "max_completed_tasks_per_framework",
    "max_executors_per_agent",
    "max_framework_priority",
    "max_operator_event_stream_subscribers",
    "max_unreachable_tasks_per_framework",
    "min_allocatable_resources",
    "offer_constraints_re2_max_mem",
    "offer_constraints_re2_max_program_size",
    "offer_timeout",
    "placement",
    "preemptible_roles",
    "preemption_notice",
    "priorities",
    "publish_per_framework_metrics",
    "rate_limits",
    "recovery_agent_removal_limit",
    "registry_gc_interval",
    "registry_max_agent_age",
    "registry_max_agent_count",
    "require_agent_domain",
    "role_sorter",
    "roles",
    "service_ports",
    "share_gpu_cost",
    "share_gpu_reserve",
    "share_half_life",
    "share_mem_cost",
    "smtp_domains",
    "smtp_from",
    "smtp_url",
    "webhook_allow",
    "weights",
    "workplace",
];

/// Flags that should be equal on all masters, but depend on the programs, files or secrets of each host, or are read only when its process starts.
pub(super) const COMPARED: &[&str] = &[
    "admission_hooks",
    "authorizer_interval",
    "authorizers",
    "credentials",
    "disk_profiles",
    "election_timeout",
    "firewall_rules",
    "hooks",
    "http_authenticators",
    "http_credentials",
    "jobs",
    "oidc_client_secret",
    "oidc_device_client_secret",
    "secret_resolver",
    "smtp_credential",
    "whitelist",
    "zk_path",
];

pub(super) fn is_setting(name: &str) -> bool {
    IMMEDIATE.contains(&name) || OF_TERM.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::master::flags::MasterFlags;

    #[test]
    fn each_flag_for_scheduling_is_shared_or_compared() {
        let command = crate::flags::command::<MasterFlags>();
        let names = [IMMEDIATE, OF_TERM, COMPARED].concat();
        for name in &names {
            assert!(command.get_arguments().any(|flag| flag.get_id() == name), "{name}");
        }
        let headings = [
            "Backups",
            "Offers",
            "Allocation",
            "Priorities and gangs",
            "Agents",
            "History and subscribers",
            "Jobs",
            "Notifications",
            "Permissions",
            "Identity provider",
        ];
        let flags = command
            .get_arguments()
            .filter(|flag| headings.contains(&flag.get_help_heading().unwrap_or_default()));
        let mut own: Vec<_> =
            flags.map(|flag| flag.get_id().as_str()).filter(|name| !names.contains(name)).collect();
        own.sort_unstable();
        assert_eq!(own, ["backup_dir", "domain", "marathon_port", "upload_min_free"]);
    }
}
