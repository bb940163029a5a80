//! Flags for the contents and the removal of sandboxes.

use crate::flags::{Flag, FlagGroup, FlagKind};

pub(super) const FETCHER: FlagGroup = FlagGroup {
    title: "Fetcher",
    flags: &[
        Flag::new(
            "fetcher_cache_dir",
            FlagKind::Text("DIR"),
            "Cache for downloaded files (default: 'fetch' in the work directory)",
        ),
        Flag::new("fetcher_cache_size", FlagKind::Size, "Maximum size of the cache").default_value("2GB"),
        Flag::new(
            "fetcher_stall_timeout",
            FlagKind::Duration,
            "Fail a download that receives no data for this long",
        )
        .default_value("1mins"),
        Flag::new(
            "fetcher_max_unpacked_size",
            FlagKind::Size,
            "Maximum size of the downloaded and unpacked files of one container",
        )
        .default_value("10GB"),
        Flag::new(
            "frameworks_home",
            FlagKind::Text("DIR"),
            "Directory for relative paths in the URIs of commands",
        ),
    ],
};

pub(super) const SANDBOXES: FlagGroup = FlagGroup {
    title: "Sandboxes",
    flags: &[
        Flag::new(
            "gc_delay",
            FlagKind::Duration,
            "Maximum time to keep the sandboxes of terminated executors; shorter if the disk fills up",
        )
        .default_value("1weeks"),
        Flag::new(
            "gc_disk_headroom",
            FlagKind::Text("FRACTION"),
            "Fraction of the disk to keep free: sandboxes are kept for gc_delay * (1 - headroom - disk usage)",
        )
        .default_value("0.1"),
        Flag::new(
            "gc_non_executor_container_sandboxes",
            FlagKind::Switch,
            "Also remove the sandboxes of terminated tasks of pods and other nested containers while their executor runs",
        )
        .default_value("true"),
        Flag::new("disk_watch_interval", FlagKind::Duration, "Interval at which the disk usage is checked")
            .default_value("1mins"),
        Flag::new(
            "enforce_container_disk_quota",
            FlagKind::Switch,
            "Kill containers whose sandbox exceeds their disk resource (disk/du)",
        )
        .default_value("false"),
        Flag::new(
            "container_disk_watch_interval",
            FlagKind::Duration,
            "Interval at which the size of sandboxes is measured (disk/du)",
        )
        .default_value("15secs"),
    ],
};

pub(super) const OUTPUT: FlagGroup = FlagGroup {
    title: "Output of tasks",
    flags: &[
        Flag::new(
            "container_logger",
            FlagKind::OneOf(&["bounded", "plain"]),
            "Whether the stdout and stderr files of tasks are rotated or grow without limit",
        )
        .default_value("bounded"),
        Flag::new("max_stdout_size", FlagKind::Size, "Size at which stdout is rotated to stdout.1")
            .default_value("10MB"),
        Flag::new("max_stderr_size", FlagKind::Size, "Size at which stderr is rotated to stderr.1")
            .default_value("10MB"),
        Flag::new("max_log_files", FlagKind::Number, "Number of rotated files to keep of each")
            .default_value("1"),
    ],
};

pub(super) const PORTS: FlagGroup = FlagGroup {
    title: "Ports of tasks",
    flags: &[
        Flag::new(
            "enforce_container_ports",
            FlagKind::Switch,
            "Kill containers that listen on ports which are not among their resources (network/ports)",
        )
        .default_value("false"),
        Flag::new(
            "container_ports_isolated_range",
            FlagKind::Text("RANGE"),
            "Ports to check, such as [1000-2000] (default: all but the ephemeral ports of the kernel)",
        ),
        Flag::new(
            "check_agent_port_range_only",
            FlagKind::Switch,
            "Check only the ports that the agent offers",
        )
        .default_value("false"),
        Flag::new(
            "container_ports_watch_interval",
            FlagKind::Duration,
            "Interval at which the listening sockets of containers are checked",
        )
        .default_value("30secs"),
    ],
};
