//! Flags for the isolation of containers.

use crate::flags::{Flag, FlagGroup, FlagKind};

pub(super) const CONTAINERS: FlagGroup = FlagGroup {
    title: "Containers",
    flags: &[
        Flag::new(
            "isolation",
            FlagKind::Text("NAME,..."),
            "Isolators to enable; 'auto' enables every isolator that this host supports",
        )
        .default_value("auto"),
        Flag::new(
            "launcher",
            FlagKind::OneOf(&["auto", "linux", "posix"]),
            "How the processes of a container are tracked: linux uses cgroups v2 and needs root; posix uses a subreaper; auto \
             selects the first that works",
        )
        .default_value("auto"),
        Flag::new("cgroups_root", FlagKind::Text("NAME"), "Parent cgroup of the containers' cgroups")
            .default_value("meseta"),
        Flag::new(
            "runtime_dir",
            FlagKind::Text("DIR"),
            "Directory for runtime state that need not survive a reboot (default: 'run' in the work directory)",
        ),
    ],
};

pub(super) const CGROUPS: FlagGroup = FlagGroup {
    title: "Cgroups",
    flags: &[
        Flag::new(
            "cgroups_enable_cfs",
            FlagKind::Switch,
            "Limit containers to their CPUs by CFS quotas, in addition to shares (cgroups/cpu)",
        )
        .default_value("false"),
        Flag::new("cgroups_limit_swap", FlagKind::Switch, "Count swap space as memory (cgroups/mem)")
            .default_value("false"),
        Flag::new(
            "cgroups_pids_limit",
            FlagKind::Number,
            "Maximum number of processes and threads of a container; 0 is unlimited (cgroups/pids)",
        )
        .default_value("4096"),
        Flag::new(
            "allowed_devices",
            FlagKind::Text("PATH,..."),
            "Device files for all containers, such as /dev/fuse,/dev/net/tun, in addition to those that every process \
             needs (cgroups/devices)",
        ),
        Flag::new(
            "cgroups_blkio_limits",
            FlagKind::Text("LIMITS"),
            "Limits per second for the block devices of a container, such as '254:0 rbps=1048576 wbps=1048576 riops=100 \
             wiops=100; ...' (cgroups/blkio)",
        ),
        Flag::new(
            "cgroups_cpuset_cpus",
            FlagKind::Text("CPUS"),
            "CPUs for containers, such as 2-7,9 (cgroups/cpuset; default: all)",
        ),
        Flag::new(
            "cgroups_cpuset_pin",
            FlagKind::Switch,
            "Give containers that request whole CPUs exclusive use of them (cgroups/cpuset)",
        )
        .default_value("false"),
    ],
};

pub(super) const PRIVILEGES: FlagGroup = FlagGroup {
    title: "Privileges and namespaces",
    flags: &[
        Flag::new(
            "effective_capabilities",
            FlagKind::Text("NAME,..."),
            "Default capabilities for containers that request none, such as NET_RAW; also as JSON (linux/capabilities)",
        )
        .aliases(&["allowed_capabilities"]),
        Flag::new(
            "bounding_capabilities",
            FlagKind::Text("NAME,..."),
            "Capability bounding set of every container (linux/capabilities)",
        ),
        Flag::new(
            "private_tmp",
            FlagKind::Switch,
            "Mount a /tmp and a /var/tmp from the sandbox into each container (filesystem/linux)",
        )
        .default_value("false"),
        Flag::new(
            "follow_host_path_links",
            FlagKind::Switch,
            "Follow symbolic links in the host paths of volumes; turn this off if the ACL mount_host_paths restricts them (filesystem/linux)",
        )
        .default_value("true"),
        Flag::new(
            "disallow_sharing_agent_pid_namespace",
            FlagKind::Switch,
            "Reject containers that request the PID namespace of the agent (namespaces/pid)",
        )
        .default_value("false"),
        Flag::new(
            "disallow_sharing_agent_ipc_namespace",
            FlagKind::Switch,
            "Reject containers that request the IPC namespace of the agent (namespaces/ipc)",
        )
        .default_value("false"),
        Flag::new(
            "default_container_shm_size",
            FlagKind::Size,
            "Size of /dev/shm in containers that do not request one (namespaces/ipc; default: set by the kernel)",
        ),
    ],
};

pub(super) const GPUS: FlagGroup = FlagGroup {
    title: "GPUs",
    flags: &[
        Flag::new(
            "nvidia_gpu_devices",
            FlagKind::Text("GPU,..."),
            "GPUs to offer, as indices or as UUIDs of GPUs and MIG devices (default: all)",
        ),
        Flag::new(
            "gpu_attributes",
            FlagKind::Switch,
            "Add the model, memory, MIG profile and topology of the GPUs to the agent's attributes",
        )
        .default_value("false"),
        Flag::new(
            "nvml_library",
            FlagKind::Text("PATH"),
            "Management library of the NVIDIA driver (default: libnvidia-ml.so.1, if it is installed)",
        ),
    ],
};
