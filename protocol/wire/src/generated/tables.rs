static MESETA__REGISTRY__FRAMEWORKINFO__CAPABILITY: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("REVOCABLE_RESOURCES", 1),
    ("TASK_KILLING_STATE", 2),
    ("GPU_RESOURCES", 3),
    ("SHARED_RESOURCES", 4),
    ("PARTITION_AWARE", 5),
    ("MULTI_ROLE", 6),
    ("RESERVATION_REFINEMENT", 7),
    ("REGION_AWARE", 8),
] };
static MESETA__REGISTRY__RESERVATION__KIND: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("STATIC", 1),
    ("DYNAMIC", 2),
] };
static MESOS__V1__AGENTINFO__CAPABILITY__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("MULTI_ROLE", 1),
    ("HIERARCHICAL_ROLE", 2),
    ("RESERVATION_REFINEMENT", 3),
    ("RESOURCE_PROVIDER", 4),
    ("RESIZE_VOLUME", 5),
    ("AGENT_OPERATION_FEEDBACK", 6),
    ("AGENT_DRAINING", 7),
    ("TASK_RESOURCE_LIMITS", 8),
] };
static MESOS__V1__CSIPLUGINCONTAINERINFO__SERVICE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("CONTROLLER_SERVICE", 1),
    ("NODE_SERVICE", 2),
] };
static MESOS__V1__CAPABILITYINFO__CAPABILITY: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("CHOWN", 1000),
    ("DAC_OVERRIDE", 1001),
    ("DAC_READ_SEARCH", 1002),
    ("FOWNER", 1003),
    ("FSETID", 1004),
    ("KILL", 1005),
    ("SETGID", 1006),
    ("SETUID", 1007),
    ("SETPCAP", 1008),
    ("LINUX_IMMUTABLE", 1009),
    ("NET_BIND_SERVICE", 1010),
    ("NET_BROADCAST", 1011),
    ("NET_ADMIN", 1012),
    ("NET_RAW", 1013),
    ("IPC_LOCK", 1014),
    ("IPC_OWNER", 1015),
    ("SYS_MODULE", 1016),
    ("SYS_RAWIO", 1017),
    ("SYS_CHROOT", 1018),
    ("SYS_PTRACE", 1019),
    ("SYS_PACCT", 1020),
    ("SYS_ADMIN", 1021),
    ("SYS_BOOT", 1022),
    ("SYS_NICE", 1023),
    ("SYS_RESOURCE", 1024),
    ("SYS_TIME", 1025),
    ("SYS_TTY_CONFIG", 1026),
    ("MKNOD", 1027),
    ("LEASE", 1028),
    ("AUDIT_WRITE", 1029),
    ("AUDIT_CONTROL", 1030),
    ("SETFCAP", 1031),
    ("MAC_OVERRIDE", 1032),
    ("MAC_ADMIN", 1033),
    ("SYSLOG", 1034),
    ("WAKE_ALARM", 1035),
    ("BLOCK_SUSPEND", 1036),
    ("AUDIT_READ", 1037),
    ("PERFMON", 1038),
    ("BPF", 1039),
    ("CHECKPOINT_RESTORE", 1040),
] };
static MESOS__V1__CGROUPINFO__BLKIO__OPERATION: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("TOTAL", 1),
    ("READ", 2),
    ("WRITE", 3),
    ("SYNC", 4),
    ("ASYNC", 5),
    ("DISCARD", 6),
] };
static MESOS__V1__CHECKINFO__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("COMMAND", 1),
    ("HTTP", 2),
    ("TCP", 3),
] };
static MESOS__V1__CONTAINERINFO__DOCKERINFO__NETWORK: Enum = Enum { values: &[
    ("HOST", 1),
    ("BRIDGE", 2),
    ("NONE", 3),
    ("USER", 4),
] };
static MESOS__V1__CONTAINERINFO__TYPE: Enum = Enum { values: &[
    ("DOCKER", 1),
    ("MESOS", 2),
] };
static MESOS__V1__DISCOVERYINFO__VISIBILITY: Enum = Enum { values: &[
    ("FRAMEWORK", 0),
    ("CLUSTER", 1),
    ("EXTERNAL", 2),
] };
static MESOS__V1__DRAINSTATE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("DRAINING", 1),
    ("DRAINED", 2),
] };
static MESOS__V1__ENVIRONMENT__VARIABLE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("VALUE", 1),
    ("SECRET", 2),
] };
static MESOS__V1__EXECUTORINFO__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("DEFAULT", 1),
    ("CUSTOM", 2),
] };
static MESOS__V1__FRAMEWORKINFO__CAPABILITY__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("REVOCABLE_RESOURCES", 1),
    ("TASK_KILLING_STATE", 2),
    ("GPU_RESOURCES", 3),
    ("SHARED_RESOURCES", 4),
    ("PARTITION_AWARE", 5),
    ("MULTI_ROLE", 6),
    ("RESERVATION_REFINEMENT", 7),
    ("REGION_AWARE", 8),
] };
static MESOS__V1__HEALTHCHECK__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("COMMAND", 1),
    ("HTTP", 2),
    ("TCP", 3),
] };
static MESOS__V1__IMAGE__TYPE: Enum = Enum { values: &[
    ("APPC", 1),
    ("DOCKER", 2),
] };
static MESOS__V1__LINUXINFO__IPCMODE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("PRIVATE", 1),
    ("SHARE_PARENT", 2),
] };
static MESOS__V1__MACHINEINFO__MODE: Enum = Enum { values: &[
    ("UP", 1),
    ("DRAINING", 2),
    ("DOWN", 3),
] };
static MESOS__V1__MASTERINFO__CAPABILITY__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("AGENT_UPDATE", 1),
    ("AGENT_DRAINING", 2),
    ("QUOTA_V2", 3),
] };
static MESOS__V1__MOUNTPROPAGATION__MODE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("HOST_TO_CONTAINER", 1),
    ("BIDIRECTIONAL", 2),
] };
static MESOS__V1__NETWORKINFO__PROTOCOL: Enum = Enum { values: &[
    ("IPv4", 1),
    ("IPv6", 2),
] };
static MESOS__V1__OFFER__OPERATION__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("LAUNCH", 1),
    ("LAUNCH_GROUP", 6),
    ("RESERVE", 2),
    ("UNRESERVE", 3),
    ("CREATE", 4),
    ("DESTROY", 5),
    ("GROW_VOLUME", 11),
    ("SHRINK_VOLUME", 12),
    ("CREATE_DISK", 13),
    ("DESTROY_DISK", 14),
] };
static MESOS__V1__OPERATIONSTATE: Enum = Enum { values: &[
    ("OPERATION_UNSUPPORTED", 0),
    ("OPERATION_PENDING", 1),
    ("OPERATION_FINISHED", 2),
    ("OPERATION_FAILED", 3),
    ("OPERATION_ERROR", 4),
    ("OPERATION_DROPPED", 5),
    ("OPERATION_UNREACHABLE", 6),
    ("OPERATION_GONE_BY_OPERATOR", 7),
    ("OPERATION_RECOVERING", 8),
    ("OPERATION_UNKNOWN", 9),
] };
static MESOS__V1__RLIMITINFO__RLIMIT__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("RLMT_AS", 1),
    ("RLMT_CORE", 2),
    ("RLMT_CPU", 3),
    ("RLMT_DATA", 4),
    ("RLMT_FSIZE", 5),
    ("RLMT_LOCKS", 6),
    ("RLMT_MEMLOCK", 7),
    ("RLMT_MSGQUEUE", 8),
    ("RLMT_NICE", 9),
    ("RLMT_NOFILE", 10),
    ("RLMT_NPROC", 11),
    ("RLMT_RSS", 12),
    ("RLMT_RTPRIO", 13),
    ("RLMT_RTTIME", 14),
    ("RLMT_SIGPENDING", 15),
    ("RLMT_STACK", 16),
] };
static MESOS__V1__RESOURCE__DISKINFO__SOURCE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("PATH", 1),
    ("MOUNT", 2),
    ("BLOCK", 3),
    ("RAW", 4),
] };
static MESOS__V1__RESOURCE__RESERVATIONINFO__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("STATIC", 1),
    ("DYNAMIC", 2),
] };
static MESOS__V1__SECRET__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("REFERENCE", 1),
    ("VALUE", 2),
] };
static MESOS__V1__TASKSTATE: Enum = Enum { values: &[
    ("TASK_STAGING", 6),
    ("TASK_STARTING", 0),
    ("TASK_RUNNING", 1),
    ("TASK_KILLING", 8),
    ("TASK_FINISHED", 2),
    ("TASK_FAILED", 3),
    ("TASK_KILLED", 4),
    ("TASK_ERROR", 7),
    ("TASK_LOST", 5),
    ("TASK_DROPPED", 9),
    ("TASK_UNREACHABLE", 10),
    ("TASK_GONE", 11),
    ("TASK_GONE_BY_OPERATOR", 12),
    ("TASK_UNKNOWN", 13),
] };
static MESOS__V1__TASKSTATUS__REASON: Enum = Enum { values: &[
    ("REASON_COMMAND_EXECUTOR_FAILED", 0),
    ("REASON_CONTAINER_LAUNCH_FAILED", 21),
    ("REASON_CONTAINER_LIMITATION", 19),
    ("REASON_CONTAINER_LIMITATION_DISK", 20),
    ("REASON_CONTAINER_LIMITATION_MEMORY", 8),
    ("REASON_CONTAINER_PREEMPTED", 17),
    ("REASON_CONTAINER_UPDATE_FAILED", 22),
    ("REASON_MAX_COMPLETION_TIME_REACHED", 33),
    ("REASON_EXECUTOR_REGISTRATION_TIMEOUT", 23),
    ("REASON_EXECUTOR_REREGISTRATION_TIMEOUT", 24),
    ("REASON_EXECUTOR_TERMINATED", 1),
    ("REASON_EXECUTOR_UNREGISTERED", 2),
    ("REASON_FRAMEWORK_REMOVED", 3),
    ("REASON_GC_ERROR", 4),
    ("REASON_INVALID_FRAMEWORKID", 5),
    ("REASON_INVALID_OFFERS", 6),
    ("REASON_IO_SWITCHBOARD_EXITED", 27),
    ("REASON_MASTER_DISCONNECTED", 7),
    ("REASON_RECONCILIATION", 9),
    ("REASON_RESOURCES_UNKNOWN", 18),
    ("REASON_AGENT_DISCONNECTED", 10),
    ("REASON_AGENT_DRAINING", 34),
    ("REASON_AGENT_REMOVED", 11),
    ("REASON_AGENT_REMOVED_BY_OPERATOR", 31),
    ("REASON_AGENT_REREGISTERED", 32),
    ("REASON_AGENT_RESTARTED", 12),
    ("REASON_AGENT_UNKNOWN", 13),
    ("REASON_TASK_KILLED_DURING_LAUNCH", 30),
    ("REASON_TASK_CHECK_STATUS_UPDATED", 28),
    ("REASON_TASK_HEALTH_CHECK_STATUS_UPDATED", 29),
    ("REASON_TASK_GROUP_INVALID", 25),
    ("REASON_TASK_GROUP_UNAUTHORIZED", 26),
    ("REASON_TASK_INVALID", 14),
    ("REASON_TASK_UNAUTHORIZED", 15),
    ("REASON_TASK_UNKNOWN", 16),
] };
static MESOS__V1__TASKSTATUS__SOURCE: Enum = Enum { values: &[
    ("SOURCE_MASTER", 0),
    ("SOURCE_AGENT", 1),
    ("SOURCE_EXECUTOR", 2),
] };
static MESOS__V1__VALUE__TYPE: Enum = Enum { values: &[
    ("SCALAR", 0),
    ("RANGES", 1),
    ("SET", 2),
    ("TEXT", 3),
] };
static MESOS__V1__VOLUME__MODE: Enum = Enum { values: &[
    ("RW", 1),
    ("RO", 2),
] };
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__ACCESSMODE__MODE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SINGLE_NODE_WRITER", 1),
    ("SINGLE_NODE_READER_ONLY", 2),
    ("MULTI_NODE_READER_ONLY", 3),
    ("MULTI_NODE_SINGLE_WRITER", 4),
    ("MULTI_NODE_MULTI_WRITER", 5),
] };
static MESOS__V1__VOLUME__SOURCE__SANDBOXPATH__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SELF", 1),
    ("PARENT", 2),
] };
static MESOS__V1__VOLUME__SOURCE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("DOCKER_VOLUME", 1),
    ("HOST_PATH", 4),
    ("SANDBOX_PATH", 2),
    ("SECRET", 3),
    ("CSI_VOLUME", 5),
    ("TMPFS", 1000),
] };
static MESOS__V1__AGENT__CALL__ATTACHCONTAINERINPUT__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("CONTAINER_ID", 1),
    ("PROCESS_IO", 2),
] };
static MESOS__V1__AGENT__CALL__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("GET_HEALTH", 1),
    ("GET_FLAGS", 2),
    ("GET_VERSION", 3),
    ("GET_METRICS", 4),
    ("GET_LOGGING_LEVEL", 5),
    ("SET_LOGGING_LEVEL", 6),
    ("LIST_FILES", 7),
    ("READ_FILE", 8),
    ("GET_STATE", 9),
    ("GET_CONTAINERS", 10),
    ("GET_FRAMEWORKS", 11),
    ("GET_EXECUTORS", 12),
    ("GET_OPERATIONS", 31),
    ("GET_TASKS", 13),
    ("GET_AGENT", 20),
    ("GET_RESOURCE_PROVIDERS", 26),
    ("LAUNCH_NESTED_CONTAINER", 14),
    ("WAIT_NESTED_CONTAINER", 15),
    ("KILL_NESTED_CONTAINER", 16),
    ("REMOVE_NESTED_CONTAINER", 21),
    ("LAUNCH_NESTED_CONTAINER_SESSION", 17),
    ("ATTACH_CONTAINER_INPUT", 18),
    ("ATTACH_CONTAINER_OUTPUT", 19),
    ("LAUNCH_CONTAINER", 22),
    ("WAIT_CONTAINER", 23),
    ("KILL_CONTAINER", 24),
    ("REMOVE_CONTAINER", 25),
    ("ADD_RESOURCE_PROVIDER_CONFIG", 27),
    ("UPDATE_RESOURCE_PROVIDER_CONFIG", 28),
    ("REMOVE_RESOURCE_PROVIDER_CONFIG", 29),
    ("MARK_RESOURCE_PROVIDER_GONE", 32),
    ("PRUNE_IMAGES", 30),
] };
static MESOS__V1__AGENT__PROCESSIO__CONTROL__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("TTY_INFO", 1),
    ("HEARTBEAT", 2),
] };
static MESOS__V1__AGENT__PROCESSIO__DATA__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("STDIN", 1),
    ("STDOUT", 2),
    ("STDERR", 3),
] };
static MESOS__V1__AGENT__PROCESSIO__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("DATA", 1),
    ("CONTROL", 2),
] };
static MESOS__V1__AGENT__RESPONSE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("GET_HEALTH", 1),
    ("GET_FLAGS", 2),
    ("GET_VERSION", 3),
    ("GET_METRICS", 4),
    ("GET_LOGGING_LEVEL", 5),
    ("LIST_FILES", 6),
    ("READ_FILE", 7),
    ("GET_STATE", 8),
    ("GET_CONTAINERS", 9),
    ("GET_FRAMEWORKS", 10),
    ("GET_EXECUTORS", 11),
    ("GET_OPERATIONS", 17),
    ("GET_TASKS", 12),
    ("GET_AGENT", 14),
    ("GET_RESOURCE_PROVIDERS", 16),
    ("WAIT_NESTED_CONTAINER", 13),
    ("WAIT_CONTAINER", 15),
] };
static MESOS__V1__ALLOCATOR__INVERSEOFFERSTATUS__STATUS: Enum = Enum { values: &[
    ("UNKNOWN", 1),
    ("ACCEPT", 2),
    ("DECLINE", 3),
] };
static MESOS__V1__EXECUTOR__CALL__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SUBSCRIBE", 1),
    ("UPDATE", 2),
    ("MESSAGE", 3),
    ("HEARTBEAT", 4),
] };
static MESOS__V1__EXECUTOR__EVENT__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SUBSCRIBED", 1),
    ("LAUNCH", 2),
    ("LAUNCH_GROUP", 8),
    ("KILL", 3),
    ("ACKNOWLEDGED", 4),
    ("MESSAGE", 5),
    ("ERROR", 6),
    ("SHUTDOWN", 7),
    ("HEARTBEAT", 9),
] };
static MESOS__V1__MASTER__CALL__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("GET_HEALTH", 1),
    ("GET_FLAGS", 2),
    ("GET_VERSION", 3),
    ("GET_METRICS", 4),
    ("GET_LOGGING_LEVEL", 5),
    ("SET_LOGGING_LEVEL", 6),
    ("LIST_FILES", 7),
    ("READ_FILE", 8),
    ("GET_STATE", 9),
    ("GET_AGENTS", 10),
    ("GET_FRAMEWORKS", 11),
    ("GET_EXECUTORS", 12),
    ("GET_OPERATIONS", 33),
    ("GET_TASKS", 13),
    ("GET_ROLES", 14),
    ("GET_WEIGHTS", 15),
    ("UPDATE_WEIGHTS", 16),
    ("GET_MASTER", 17),
    ("SUBSCRIBE", 18),
    ("RESERVE_RESOURCES", 19),
    ("UNRESERVE_RESOURCES", 20),
    ("CREATE_VOLUMES", 21),
    ("DESTROY_VOLUMES", 22),
    ("GROW_VOLUME", 34),
    ("SHRINK_VOLUME", 35),
    ("GET_MAINTENANCE_STATUS", 23),
    ("GET_MAINTENANCE_SCHEDULE", 24),
    ("UPDATE_MAINTENANCE_SCHEDULE", 25),
    ("START_MAINTENANCE", 26),
    ("STOP_MAINTENANCE", 27),
    ("DRAIN_AGENT", 37),
    ("DEACTIVATE_AGENT", 38),
    ("REACTIVATE_AGENT", 39),
    ("GET_QUOTA", 28),
    ("UPDATE_QUOTA", 36),
    ("SET_QUOTA", 29),
    ("REMOVE_QUOTA", 30),
    ("TEARDOWN", 31),
    ("MARK_AGENT_GONE", 32),
] };
static MESOS__V1__MASTER__EVENT__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SUBSCRIBED", 1),
    ("TASK_ADDED", 2),
    ("TASK_UPDATED", 3),
    ("AGENT_ADDED", 4),
    ("AGENT_REMOVED", 5),
    ("FRAMEWORK_ADDED", 6),
    ("FRAMEWORK_UPDATED", 7),
    ("FRAMEWORK_REMOVED", 8),
    ("HEARTBEAT", 9),
] };
static MESOS__V1__MASTER__RESPONSE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("GET_HEALTH", 1),
    ("GET_FLAGS", 2),
    ("GET_VERSION", 3),
    ("GET_METRICS", 4),
    ("GET_LOGGING_LEVEL", 5),
    ("LIST_FILES", 6),
    ("READ_FILE", 7),
    ("GET_STATE", 8),
    ("GET_AGENTS", 9),
    ("GET_FRAMEWORKS", 10),
    ("GET_EXECUTORS", 11),
    ("GET_OPERATIONS", 19),
    ("GET_TASKS", 12),
    ("GET_ROLES", 13),
    ("GET_WEIGHTS", 14),
    ("GET_MASTER", 15),
    ("GET_MAINTENANCE_STATUS", 16),
    ("GET_MAINTENANCE_SCHEDULE", 17),
    ("GET_QUOTA", 18),
] };
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__SELECTOR__PSEUDOATTRIBUTETYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("HOSTNAME", 1),
    ("REGION", 2),
    ("ZONE", 3),
] };
static MESOS__V1__SCHEDULER__CALL__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SUBSCRIBE", 1),
    ("TEARDOWN", 2),
    ("ACCEPT", 3),
    ("DECLINE", 4),
    ("ACCEPT_INVERSE_OFFERS", 13),
    ("DECLINE_INVERSE_OFFERS", 14),
    ("REVIVE", 5),
    ("KILL", 6),
    ("SHUTDOWN", 7),
    ("ACKNOWLEDGE", 8),
    ("ACKNOWLEDGE_OPERATION_STATUS", 15),
    ("RECONCILE", 9),
    ("RECONCILE_OPERATIONS", 16),
    ("MESSAGE", 10),
    ("REQUEST", 11),
    ("SUPPRESS", 12),
    ("UPDATE_FRAMEWORK", 17),
] };
static MESOS__V1__SCHEDULER__EVENT__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("SUBSCRIBED", 1),
    ("OFFERS", 2),
    ("INVERSE_OFFERS", 9),
    ("RESCIND", 3),
    ("RESCIND_INVERSE_OFFER", 10),
    ("UPDATE", 4),
    ("UPDATE_OPERATION_STATUS", 11),
    ("MESSAGE", 5),
    ("FAILURE", 6),
    ("ERROR", 7),
    ("HEARTBEAT", 8),
] };
static MESOS__V1__SCHEDULER__RESPONSE__TYPE: Enum = Enum { values: &[
    ("UNKNOWN", 0),
    ("RECONCILE_OPERATIONS", 1),
] };
static MESETA__REGISTRY__ADDMASTER: Message = Message { name: "AddMaster", size: size_of::<super::registry::AddMaster>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("address", 2, Required, Kind::String, None, false),
] };
wire_message!(super::registry::AddMaster, "meseta.registry.AddMaster", MESETA__REGISTRY__ADDMASTER);
static MESETA__REGISTRY__ADMITTED: Message = Message { name: "Admitted", size: size_of::<super::registry::Admitted>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("info", 1, Required, Kind::Message(&MESETA__REGISTRY__AGENTINFO), None, false),
    field!("settings", 2, Optional, Kind::Message(&MESETA__REGISTRY__OPERATORSETTINGS), None, false),
] };
wire_message!(super::registry::Admitted, "meseta.registry.Admitted", MESETA__REGISTRY__ADMITTED);
static MESETA__REGISTRY__AGENTINFO: Message = Message { name: "AgentInfo", size: size_of::<super::registry::AgentInfo>(), has_maps: false, required: 6, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("id", 1, Optional, Kind::String, None, false),
    field!("hostname", 2, Required, Kind::String, None, false),
    field!("port", 3, Required, Kind::Uint32, None, false),
    field!("resources", 4, Repeated, Kind::Message(&MESETA__REGISTRY__RESOURCE), None, false),
    field!("attributes", 5, Repeated, Kind::Message(&MESETA__REGISTRY__ATTRIBUTE), None, false),
    field!("node", 6, Optional, Kind::Message(&MESETA__REGISTRY__AGENTNODE), None, false),
    field!("domain", 7, Optional, Kind::Message(&MESETA__REGISTRY__FAULTDOMAIN), None, false),
] };
wire_message!(super::registry::AgentInfo, "meseta.registry.AgentInfo", MESETA__REGISTRY__AGENTINFO);
static MESETA__REGISTRY__AGENTNODE: Message = Message { name: "AgentNode", size: size_of::<super::registry::AgentNode>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("key", 1, Required, Kind::Bytes, None, false),
    field!("ip", 2, Optional, Kind::Bytes, None, false),
    field!("name", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::registry::AgentNode, "meseta.registry.AgentNode", MESETA__REGISTRY__AGENTNODE);
static MESETA__REGISTRY__AGENTREF: Message = Message { name: "AgentRef", size: size_of::<super::registry::AgentRef>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent_id", 1, Required, Kind::String, None, false),
] };
wire_message!(super::registry::AgentRef, "meseta.registry.AgentRef", MESETA__REGISTRY__AGENTREF);
static MESETA__REGISTRY__ATTRIBUTE: Message = Message { name: "Attribute", size: size_of::<super::registry::Attribute>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("scalar", 2, Optional, Kind::Uint64, None, false),
    field!("ranges", 3, Optional, Kind::Message(&MESETA__REGISTRY__RANGES), None, false),
    field!("text", 4, Optional, Kind::String, None, false),
] };
wire_message!(super::registry::Attribute, "meseta.registry.Attribute", MESETA__REGISTRY__ATTRIBUTE);
static MESETA__REGISTRY__DISK: Message = Message { name: "Disk", size: size_of::<super::registry::Disk>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("path", 1, Optional, Kind::String, None, false),
    field!("mount", 2, Optional, Kind::String, None, false),
    field!("volume", 3, Optional, Kind::Message(&MESETA__REGISTRY__PERSISTENTVOLUME), None, false),
] };
wire_message!(super::registry::Disk, "meseta.registry.Disk", MESETA__REGISTRY__DISK);
static MESETA__REGISTRY__DRAIN: Message = Message { name: "Drain", size: size_of::<super::registry::Drain>(), has_maps: false, required: 6, by_number: &[255, 0, 1, 2], fields: &[
    field!("max_grace_period", 1, Optional, Kind::Message(&MESETA__REGISTRY__DURATION), None, false),
    field!("mark_gone", 2, Required, Kind::Bool, None, false),
    field!("drained", 3, Required, Kind::Bool, None, false),
] };
wire_message!(super::registry::Drain, "meseta.registry.Drain", MESETA__REGISTRY__DRAIN);
static MESETA__REGISTRY__DRAINAGENT: Message = Message { name: "DrainAgent", size: size_of::<super::registry::DrainAgent>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Required, Kind::String, None, false),
    field!("drain", 2, Required, Kind::Message(&MESETA__REGISTRY__DRAIN), None, false),
] };
wire_message!(super::registry::DrainAgent, "meseta.registry.DrainAgent", MESETA__REGISTRY__DRAINAGENT);
static MESETA__REGISTRY__DURATION: Message = Message { name: "Duration", size: size_of::<super::registry::Duration>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("seconds", 1, Required, Kind::Uint64, None, false),
    field!("nanoseconds", 2, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::Duration, "meseta.registry.Duration", MESETA__REGISTRY__DURATION);
static MESETA__REGISTRY__ENTRY: Message = Message { name: "Entry", size: size_of::<super::registry::Entry>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("format", 1, Required, Kind::Uint32, None, false),
    field!("writer", 2, Optional, Kind::String, None, false),
    field!("operations", 3, Repeated, Kind::Message(&MESETA__REGISTRY__OPERATION), None, false),
] };
wire_message!(super::registry::Entry, "meseta.registry.Entry", MESETA__REGISTRY__ENTRY);
static MESETA__REGISTRY__ENTRYHEAD: Message = Message { name: "EntryHead", size: size_of::<super::registry::EntryHead>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("format", 1, Required, Kind::Uint32, None, false),
    field!("writer", 2, Optional, Kind::String, None, false),
    field!("operations", 3, Repeated, Kind::Message(&MESETA__REGISTRY__ENTRYHEAD__OPERATIONHEAD), None, false),
] };
wire_message!(super::registry::EntryHead, "meseta.registry.EntryHead", MESETA__REGISTRY__ENTRYHEAD);
static MESETA__REGISTRY__ENTRYHEAD__OPERATIONHEAD: Message = Message { name: "OperationHead", size: size_of::<super::registry::entry_head::OperationHead>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("version", 1, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::entry_head::OperationHead, "meseta.registry.EntryHead.OperationHead", MESETA__REGISTRY__ENTRYHEAD__OPERATIONHEAD);
static MESETA__REGISTRY__FAULTDOMAIN: Message = Message { name: "FaultDomain", size: size_of::<super::registry::FaultDomain>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("region", 1, Required, Kind::String, None, false),
    field!("zone", 2, Required, Kind::String, None, false),
] };
wire_message!(super::registry::FaultDomain, "meseta.registry.FaultDomain", MESETA__REGISTRY__FAULTDOMAIN);
static MESETA__REGISTRY__FORMERMEMBER: Message = Message { name: "FormerMember", size: size_of::<super::registry::FormerMember>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("disk", 2, Optional, Kind::Bytes, None, false),
] };
wire_message!(super::registry::FormerMember, "meseta.registry.FormerMember", MESETA__REGISTRY__FORMERMEMBER);
static MESETA__REGISTRY__FOUNDCLUSTER: Message = Message { name: "FoundCluster", size: size_of::<super::registry::FoundCluster>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("cluster", 1, Required, Kind::Bytes, None, false),
] };
wire_message!(super::registry::FoundCluster, "meseta.registry.FoundCluster", MESETA__REGISTRY__FOUNDCLUSTER);
static MESETA__REGISTRY__FRAMEWORKINFO: Message = Message { name: "FrameworkInfo", size: size_of::<super::registry::FrameworkInfo>(), has_maps: false, required: 30, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12], fields: &[
    field!("id", 1, Optional, Kind::String, None, false),
    field!("user", 2, Required, Kind::String, None, false),
    field!("name", 3, Required, Kind::String, None, false),
    field!("failover_timeout", 4, Required, Kind::Message(&MESETA__REGISTRY__DURATION), None, false),
    field!("checkpoint", 5, Required, Kind::Bool, None, false),
    field!("roles", 6, Repeated, Kind::String, None, false),
    field!("hostname", 7, Optional, Kind::String, None, false),
    field!("principal", 8, Optional, Kind::String, None, false),
    field!("webui_url", 9, Optional, Kind::String, None, false),
    field!("capabilities", 10, Repeated, Kind::Enum(&MESETA__REGISTRY__FRAMEWORKINFO__CAPABILITY), None, false),
    field!("labels", 11, Repeated, Kind::Message(&MESETA__REGISTRY__LABEL), None, false),
    field!("offer_filters", 12, Repeated, Kind::Message(&MESETA__REGISTRY__OFFERFILTER), None, false),
    field!("planning", 13, Optional, Kind::Bool, None, false),
] };
wire_message!(super::registry::FrameworkInfo, "meseta.registry.FrameworkInfo", MESETA__REGISTRY__FRAMEWORKINFO);
static MESETA__REGISTRY__HOST: Message = Message { name: "Host", size: size_of::<super::registry::Host>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("port", 2, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::Host, "meseta.registry.Host", MESETA__REGISTRY__HOST);
static MESETA__REGISTRY__IDENTIFYMASTER: Message = Message { name: "IdentifyMaster", size: size_of::<super::registry::IdentifyMaster>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("disk", 2, Required, Kind::Bytes, None, false),
    field!("version", 3, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::IdentifyMaster, "meseta.registry.IdentifyMaster", MESETA__REGISTRY__IDENTIFYMASTER);
static MESETA__REGISTRY__KEYVALUE: Message = Message { name: "KeyValue", size: size_of::<super::registry::KeyValue>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("key", 1, Required, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Bytes, None, false),
    field!("version", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::registry::KeyValue, "meseta.registry.KeyValue", MESETA__REGISTRY__KEYVALUE);
static MESETA__REGISTRY__KEYSPACE: Message = Message { name: "Keyspace", size: size_of::<super::registry::Keyspace>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("owner", 1, Required, Kind::String, None, false),
    field!("revision", 2, Required, Kind::Uint64, None, false),
    field!("last_removal", 3, Required, Kind::Uint64, None, false),
    field!("entries", 4, Repeated, Kind::Message(&MESETA__REGISTRY__KEYVALUE), None, false),
] };
wire_message!(super::registry::Keyspace, "meseta.registry.Keyspace", MESETA__REGISTRY__KEYSPACE);
static MESETA__REGISTRY__LABEL: Message = Message { name: "Label", size: size_of::<super::registry::Label>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Required, Kind::String, None, false),
    field!("value", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::registry::Label, "meseta.registry.Label", MESETA__REGISTRY__LABEL);
static MESETA__REGISTRY__LEADERINFO: Message = Message { name: "LeaderInfo", size: size_of::<super::registry::LeaderInfo>(), has_maps: false, required: 63, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("term", 2, Required, Kind::Uint64, None, false),
    field!("pid", 3, Required, Kind::String, None, false),
    field!("hostname", 4, Required, Kind::String, None, false),
    field!("version", 5, Required, Kind::String, None, false),
    field!("since", 6, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::LeaderInfo, "meseta.registry.LeaderInfo", MESETA__REGISTRY__LEADERINFO);
static MESETA__REGISTRY__MACHINEID: Message = Message { name: "MachineId", size: size_of::<super::registry::MachineId>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("hostname", 1, Required, Kind::String, None, false),
    field!("ip", 2, Required, Kind::String, None, false),
] };
wire_message!(super::registry::MachineId, "meseta.registry.MachineId", MESETA__REGISTRY__MACHINEID);
static MESETA__REGISTRY__MACHINES: Message = Message { name: "Machines", size: size_of::<super::registry::Machines>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("machines", 1, Repeated, Kind::Message(&MESETA__REGISTRY__MACHINEID), None, false),
] };
wire_message!(super::registry::Machines, "meseta.registry.Machines", MESETA__REGISTRY__MACHINES);
static MESETA__REGISTRY__MAINTENANCEWINDOW: Message = Message { name: "MaintenanceWindow", size: size_of::<super::registry::MaintenanceWindow>(), has_maps: false, required: 2, by_number: &[255, 0, 1, 2], fields: &[
    field!("machines", 1, Repeated, Kind::Message(&MESETA__REGISTRY__MACHINEID), None, false),
    field!("start", 2, Required, Kind::Uint64, None, false),
    field!("duration", 3, Optional, Kind::Message(&MESETA__REGISTRY__DURATION), None, false),
] };
wire_message!(super::registry::MaintenanceWindow, "meseta.registry.MaintenanceWindow", MESETA__REGISTRY__MAINTENANCEWINDOW);
static MESETA__REGISTRY__MARKAGENT: Message = Message { name: "MarkAgent", size: size_of::<super::registry::MarkAgent>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Required, Kind::String, None, false),
    field!("since", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::MarkAgent, "meseta.registry.MarkAgent", MESETA__REGISTRY__MARKAGENT);
static MESETA__REGISTRY__MARKFRAMEWORK: Message = Message { name: "MarkFramework", size: size_of::<super::registry::MarkFramework>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::String, None, false),
    field!("at", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::MarkFramework, "meseta.registry.MarkFramework", MESETA__REGISTRY__MARKFRAMEWORK);
static MESETA__REGISTRY__MEMBER: Message = Message { name: "Member", size: size_of::<super::registry::Member>(), has_maps: false, required: 11, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("address", 2, Required, Kind::String, None, false),
    field!("disk", 3, Optional, Kind::Bytes, None, false),
    field!("version", 4, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::Member, "meseta.registry.Member", MESETA__REGISTRY__MEMBER);
static MESETA__REGISTRY__OFFERFILTER: Message = Message { name: "OfferFilter", size: size_of::<super::registry::OfferFilter>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("role", 1, Required, Kind::String, None, false),
    field!("alternatives", 2, Repeated, Kind::Message(&MESETA__REGISTRY__OFFERFILTER__ALTERNATIVE), None, false),
] };
wire_message!(super::registry::OfferFilter, "meseta.registry.OfferFilter", MESETA__REGISTRY__OFFERFILTER);
static MESETA__REGISTRY__OFFERFILTER__ALTERNATIVE: Message = Message { name: "Alternative", size: size_of::<super::registry::offer_filter::Alternative>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("amounts", 1, Repeated, Kind::Message(&MESETA__REGISTRY__RESOURCE), None, false),
] };
wire_message!(super::registry::offer_filter::Alternative, "meseta.registry.OfferFilter.Alternative", MESETA__REGISTRY__OFFERFILTER__ALTERNATIVE);
static MESETA__REGISTRY__OPERATION: Message = Message { name: "Operation", size: size_of::<super::registry::Operation>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37], fields: &[
    field!("version", 1, Required, Kind::Uint32, None, false),
    field!("admit_agent", 2, Optional, Kind::Message(&MESETA__REGISTRY__AGENTINFO), None, false),
    field!("update_agent", 3, Optional, Kind::Message(&MESETA__REGISTRY__AGENTINFO), None, false),
    field!("mark_agent_unreachable", 4, Optional, Kind::Message(&MESETA__REGISTRY__MARKAGENT), None, false),
    field!("mark_agent_reachable", 5, Optional, Kind::Message(&MESETA__REGISTRY__AGENTINFO), None, false),
    field!("remove_agent", 6, Optional, Kind::Message(&MESETA__REGISTRY__AGENTREF), None, false),
    field!("mark_agent_gone", 7, Optional, Kind::Message(&MESETA__REGISTRY__MARKAGENT), None, false),
    field!("deactivate_agent", 8, Optional, Kind::Message(&MESETA__REGISTRY__AGENTREF), None, false),
    field!("reactivate_agent", 9, Optional, Kind::Message(&MESETA__REGISTRY__AGENTREF), None, false),
    field!("drain_agent", 10, Optional, Kind::Message(&MESETA__REGISTRY__DRAINAGENT), None, false),
    field!("mark_agent_drained", 11, Optional, Kind::Message(&MESETA__REGISTRY__AGENTREF), None, false),
    field!("prune", 12, Optional, Kind::Message(&MESETA__REGISTRY__PRUNE), None, false),
    field!("subscribe_framework", 13, Optional, Kind::Message(&MESETA__REGISTRY__SUBSCRIBEFRAMEWORK), None, false),
    field!("disconnect_framework", 14, Optional, Kind::Message(&MESETA__REGISTRY__MARKFRAMEWORK), None, false),
    field!("remove_framework", 15, Optional, Kind::Message(&MESETA__REGISTRY__MARKFRAMEWORK), None, false),
    field!("update_weights", 16, Optional, Kind::Message(&MESETA__REGISTRY__WEIGHTS), None, false),
    field!("update_quotas", 17, Optional, Kind::Message(&MESETA__REGISTRY__QUOTAS), None, false),
    field!("update_schedule", 18, Optional, Kind::Message(&MESETA__REGISTRY__SCHEDULE), None, false),
    field!("start_maintenance", 19, Optional, Kind::Message(&MESETA__REGISTRY__MACHINES), None, false),
    field!("stop_maintenance", 20, Optional, Kind::Message(&MESETA__REGISTRY__MACHINES), None, false),
    field!("found_cluster", 21, Optional, Kind::Message(&MESETA__REGISTRY__FOUNDCLUSTER), None, false),
    field!("start_term", 22, Optional, Kind::Message(&MESETA__REGISTRY__LEADERINFO), None, false),
    field!("add_master", 23, Optional, Kind::Message(&MESETA__REGISTRY__ADDMASTER), None, false),
    field!("remove_master", 24, Optional, Kind::Message(&MESETA__REGISTRY__REMOVEMASTER), None, false),
    field!("replace_master", 25, Optional, Kind::Message(&MESETA__REGISTRY__REPLACEMASTER), None, false),
    field!("identify_master", 26, Optional, Kind::Message(&MESETA__REGISTRY__IDENTIFYMASTER), None, false),
    field!("create_token", 27, Optional, Kind::Message(&MESETA__REGISTRY__TOKEN), None, false),
    field!("revoke_token", 28, Optional, Kind::Message(&MESETA__REGISTRY__TOKENREF), None, false),
    field!("use_token", 29, Optional, Kind::Message(&MESETA__REGISTRY__USETOKEN), None, false),
    field!("revoke_node", 30, Optional, Kind::Message(&MESETA__REGISTRY__REVOKENODE), None, false),
    field!("rotate_join_tokens", 31, Optional, Kind::Message(&MESETA__REGISTRY__ROTATEJOINTOKENS), None, false),
    field!("set_secret", 32, Optional, Kind::Message(&MESETA__REGISTRY__SETSECRET), None, false),
    field!("remove_secret", 33, Optional, Kind::Message(&MESETA__REGISTRY__SECRETREF), None, false),
    field!("write_store", 34, Optional, Kind::Message(&MESETA__REGISTRY__STOREWRITE), None, false),
    field!("change_policy", 35, Optional, Kind::String, None, false),
    field!("change_hosts", 36, Optional, Kind::String, None, false),
    field!("change_keys", 37, Optional, Kind::String, None, false),
    field!("reseal_store", 38, Optional, Kind::Message(&MESETA__REGISTRY__STORERESEAL), None, false),
] };
wire_message!(super::registry::Operation, "meseta.registry.Operation", MESETA__REGISTRY__OPERATION);
static MESETA__REGISTRY__OPERATORSETTINGS: Message = Message { name: "OperatorSettings", size: size_of::<super::registry::OperatorSettings>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("deactivated", 1, Required, Kind::Bool, None, false),
    field!("drain", 2, Optional, Kind::Message(&MESETA__REGISTRY__DRAIN), None, false),
] };
wire_message!(super::registry::OperatorSettings, "meseta.registry.OperatorSettings", MESETA__REGISTRY__OPERATORSETTINGS);
static MESETA__REGISTRY__PERSISTENTVOLUME: Message = Message { name: "PersistentVolume", size: size_of::<super::registry::PersistentVolume>(), has_maps: false, required: 27, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("shared", 2, Required, Kind::Bool, None, false),
    field!("principal", 3, Optional, Kind::String, None, false),
    field!("container_path", 4, Required, Kind::String, None, false),
    field!("read_only", 5, Required, Kind::Bool, None, false),
] };
wire_message!(super::registry::PersistentVolume, "meseta.registry.PersistentVolume", MESETA__REGISTRY__PERSISTENTVOLUME);
static MESETA__REGISTRY__PRINCIPALS: Message = Message { name: "Principals", size: size_of::<super::registry::Principals>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("names", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::registry::Principals, "meseta.registry.Principals", MESETA__REGISTRY__PRINCIPALS);
static MESETA__REGISTRY__PRUNE: Message = Message { name: "Prune", size: size_of::<super::registry::Prune>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("unreachable", 1, Repeated, Kind::String, None, false),
    field!("gone", 2, Repeated, Kind::String, None, false),
] };
wire_message!(super::registry::Prune, "meseta.registry.Prune", MESETA__REGISTRY__PRUNE);
static MESETA__REGISTRY__QUOTA: Message = Message { name: "Quota", size: size_of::<super::registry::Quota>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("role", 1, Required, Kind::String, None, false),
    field!("guarantees", 2, Repeated, Kind::Message(&MESETA__REGISTRY__RESOURCE), None, false),
    field!("limits", 3, Repeated, Kind::Message(&MESETA__REGISTRY__RESOURCE), None, false),
] };
wire_message!(super::registry::Quota, "meseta.registry.Quota", MESETA__REGISTRY__QUOTA);
static MESETA__REGISTRY__QUOTAS: Message = Message { name: "Quotas", size: size_of::<super::registry::Quotas>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("quotas", 1, Repeated, Kind::Message(&MESETA__REGISTRY__QUOTA), None, false),
] };
wire_message!(super::registry::Quotas, "meseta.registry.Quotas", MESETA__REGISTRY__QUOTAS);
static MESETA__REGISTRY__RANGE: Message = Message { name: "Range", size: size_of::<super::registry::Range>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("begin", 1, Required, Kind::Uint64, None, false),
    field!("end", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::Range, "meseta.registry.Range", MESETA__REGISTRY__RANGE);
static MESETA__REGISTRY__RANGES: Message = Message { name: "Ranges", size: size_of::<super::registry::Ranges>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("ranges", 1, Repeated, Kind::Message(&MESETA__REGISTRY__RANGE), None, false),
] };
wire_message!(super::registry::Ranges, "meseta.registry.Ranges", MESETA__REGISTRY__RANGES);
static MESETA__REGISTRY__REMOVEMASTER: Message = Message { name: "RemoveMaster", size: size_of::<super::registry::RemoveMaster>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::RemoveMaster, "meseta.registry.RemoveMaster", MESETA__REGISTRY__REMOVEMASTER);
static MESETA__REGISTRY__REPLACEMASTER: Message = Message { name: "ReplaceMaster", size: size_of::<super::registry::ReplaceMaster>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("old", 1, Required, Kind::Uint64, None, false),
    field!("new", 2, Required, Kind::Uint64, None, false),
    field!("address", 3, Required, Kind::String, None, false),
] };
wire_message!(super::registry::ReplaceMaster, "meseta.registry.ReplaceMaster", MESETA__REGISTRY__REPLACEMASTER);
static MESETA__REGISTRY__RESERVATION: Message = Message { name: "Reservation", size: size_of::<super::registry::Reservation>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("kind", 1, Required, Kind::Enum(&MESETA__REGISTRY__RESERVATION__KIND), None, false),
    field!("role", 2, Required, Kind::String, None, false),
    field!("principal", 3, Optional, Kind::String, None, false),
    field!("labels", 4, Repeated, Kind::Message(&MESETA__REGISTRY__LABEL), None, false),
] };
wire_message!(super::registry::Reservation, "meseta.registry.Reservation", MESETA__REGISTRY__RESERVATION);
static MESETA__REGISTRY__RESOURCE: Message = Message { name: "Resource", size: size_of::<super::registry::Resource>(), has_maps: false, required: 5, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("reservations", 2, Repeated, Kind::Message(&MESETA__REGISTRY__RESERVATION), None, false),
    field!("revocable", 3, Required, Kind::Bool, None, false),
    field!("scalar", 4, Optional, Kind::Uint64, None, false),
    field!("ranges", 5, Optional, Kind::Message(&MESETA__REGISTRY__RANGES), None, false),
    field!("set", 6, Optional, Kind::Message(&MESETA__REGISTRY__SET), None, false),
    field!("disk", 7, Optional, Kind::Message(&MESETA__REGISTRY__DISK), None, false),
] };
wire_message!(super::registry::Resource, "meseta.registry.Resource", MESETA__REGISTRY__RESOURCE);
static MESETA__REGISTRY__REVOKENODE: Message = Message { name: "RevokeNode", size: size_of::<super::registry::RevokeNode>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("at", 2, Required, Kind::Uint64, None, false),
    field!("until", 3, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::RevokeNode, "meseta.registry.RevokeNode", MESETA__REGISTRY__REVOKENODE);
static MESETA__REGISTRY__REVOKEDNODE: Message = Message { name: "RevokedNode", size: size_of::<super::registry::RevokedNode>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("until", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::RevokedNode, "meseta.registry.RevokedNode", MESETA__REGISTRY__REVOKEDNODE);
static MESETA__REGISTRY__ROTATEJOINTOKENS: Message = Message { name: "RotateJoinTokens", size: size_of::<super::registry::RotateJoinTokens>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::registry::RotateJoinTokens, "meseta.registry.RotateJoinTokens", MESETA__REGISTRY__ROTATEJOINTOKENS);
static MESETA__REGISTRY__SCHEDULE: Message = Message { name: "Schedule", size: size_of::<super::registry::Schedule>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("windows", 1, Repeated, Kind::Message(&MESETA__REGISTRY__MAINTENANCEWINDOW), None, false),
] };
wire_message!(super::registry::Schedule, "meseta.registry.Schedule", MESETA__REGISTRY__SCHEDULE);
static MESETA__REGISTRY__SECRET: Message = Message { name: "Secret", size: size_of::<super::registry::Secret>(), has_maps: false, required: 27, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("value", 2, Required, Kind::Bytes, None, false),
    field!("principals", 3, Repeated, Kind::String, None, false),
    field!("version", 4, Required, Kind::Uint64, None, false),
    field!("changed", 5, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::Secret, "meseta.registry.Secret", MESETA__REGISTRY__SECRET);
static MESETA__REGISTRY__SECRETREF: Message = Message { name: "SecretRef", size: size_of::<super::registry::SecretRef>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
] };
wire_message!(super::registry::SecretRef, "meseta.registry.SecretRef", MESETA__REGISTRY__SECRETREF);
static MESETA__REGISTRY__SET: Message = Message { name: "Set", size: size_of::<super::registry::Set>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("items", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::registry::Set, "meseta.registry.Set", MESETA__REGISTRY__SET);
static MESETA__REGISTRY__SETSECRET: Message = Message { name: "SetSecret", size: size_of::<super::registry::SetSecret>(), has_maps: false, required: 11, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("value", 2, Required, Kind::Bytes, None, false),
    field!("principals", 3, Optional, Kind::Message(&MESETA__REGISTRY__PRINCIPALS), None, false),
    field!("at", 4, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::SetSecret, "meseta.registry.SetSecret", MESETA__REGISTRY__SETSECRET);
static MESETA__REGISTRY__STATE: Message = Message { name: "State", size: size_of::<super::registry::State>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21], fields: &[
    field!("version", 1, Required, Kind::Uint32, None, false),
    field!("leader", 2, Optional, Kind::Message(&MESETA__REGISTRY__LEADERINFO), None, false),
    field!("cluster", 3, Optional, Kind::Bytes, None, false),
    field!("masters", 4, Repeated, Kind::Message(&MESETA__REGISTRY__MEMBER), None, false),
    field!("former_masters", 5, Repeated, Kind::Message(&MESETA__REGISTRY__FORMERMEMBER), None, false),
    field!("admitted", 6, Repeated, Kind::Message(&MESETA__REGISTRY__ADMITTED), None, false),
    field!("unreachable", 7, Repeated, Kind::Message(&MESETA__REGISTRY__UNREACHABLE), None, false),
    field!("gone", 8, Repeated, Kind::Message(&MESETA__REGISTRY__MARKAGENT), None, false),
    field!("frameworks", 9, Repeated, Kind::Message(&MESETA__REGISTRY__SUBSCRIBED), None, false),
    field!("removed_frameworks", 10, Repeated, Kind::Message(&MESETA__REGISTRY__MARKFRAMEWORK), None, false),
    field!("weights", 11, Repeated, Kind::Message(&MESETA__REGISTRY__WEIGHT), None, false),
    field!("quotas", 12, Repeated, Kind::Message(&MESETA__REGISTRY__QUOTA), None, false),
    field!("maintenance", 13, Repeated, Kind::Message(&MESETA__REGISTRY__MAINTENANCEWINDOW), None, false),
    field!("machines_down", 14, Repeated, Kind::Message(&MESETA__REGISTRY__MACHINEID), None, false),
    field!("tokens", 15, Repeated, Kind::Message(&MESETA__REGISTRY__TOKEN), None, false),
    field!("revoked_nodes", 16, Repeated, Kind::Message(&MESETA__REGISTRY__REVOKEDNODE), None, false),
    field!("join_generation", 17, Optional, Kind::Uint64, None, false),
    field!("secrets", 18, Repeated, Kind::Message(&MESETA__REGISTRY__SECRET), None, false),
    field!("keyspaces", 19, Repeated, Kind::Message(&MESETA__REGISTRY__KEYSPACE), None, false),
    field!("policy", 20, Optional, Kind::String, None, false),
    field!("hosts", 21, Optional, Kind::String, None, false),
    field!("keys", 22, Optional, Kind::String, None, false),
] };
wire_message!(super::registry::State, "meseta.registry.State", MESETA__REGISTRY__STATE);
static MESETA__REGISTRY__STATEHEAD: Message = Message { name: "StateHead", size: size_of::<super::registry::StateHead>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("version", 1, Required, Kind::Uint32, None, false),
    field!("leader", 2, Optional, Kind::Message(&MESETA__REGISTRY__STATEHEAD__LEADER), None, false),
] };
wire_message!(super::registry::StateHead, "meseta.registry.StateHead", MESETA__REGISTRY__STATEHEAD);
static MESETA__REGISTRY__STATEHEAD__LEADER: Message = Message { name: "Leader", size: size_of::<super::registry::state_head::Leader>(), has_maps: false, required: 0, by_number: &[255, 255, 255, 255, 255, 0], fields: &[
    field!("version", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::registry::state_head::Leader, "meseta.registry.StateHead.Leader", MESETA__REGISTRY__STATEHEAD__LEADER);
static MESETA__REGISTRY__STORERESEAL: Message = Message { name: "StoreReseal", size: size_of::<super::registry::StoreReseal>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("owner", 1, Required, Kind::String, None, false),
    field!("entries", 2, Repeated, Kind::Message(&MESETA__REGISTRY__KEYVALUE), None, false),
] };
wire_message!(super::registry::StoreReseal, "meseta.registry.StoreReseal", MESETA__REGISTRY__STORERESEAL);
static MESETA__REGISTRY__STOREWRITE: Message = Message { name: "StoreWrite", size: size_of::<super::registry::StoreWrite>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("owner", 1, Required, Kind::String, None, false),
    field!("quota", 2, Required, Kind::Uint64, None, false),
    field!("expected", 3, Repeated, Kind::Message(&MESETA__REGISTRY__KEYVALUE), None, false),
    field!("writes", 4, Repeated, Kind::Message(&MESETA__REGISTRY__KEYVALUE), None, false),
] };
wire_message!(super::registry::StoreWrite, "meseta.registry.StoreWrite", MESETA__REGISTRY__STOREWRITE);
static MESETA__REGISTRY__SUBSCRIBEFRAMEWORK: Message = Message { name: "SubscribeFramework", size: size_of::<super::registry::SubscribeFramework>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("framework", 1, Required, Kind::Message(&MESETA__REGISTRY__FRAMEWORKINFO), None, false),
    field!("at", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::SubscribeFramework, "meseta.registry.SubscribeFramework", MESETA__REGISTRY__SUBSCRIBEFRAMEWORK);
static MESETA__REGISTRY__SUBSCRIBED: Message = Message { name: "Subscribed", size: size_of::<super::registry::Subscribed>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("info", 1, Required, Kind::Message(&MESETA__REGISTRY__FRAMEWORKINFO), None, false),
    field!("since", 2, Required, Kind::Uint64, None, false),
    field!("disconnected", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::registry::Subscribed, "meseta.registry.Subscribed", MESETA__REGISTRY__SUBSCRIBED);
static MESETA__REGISTRY__TOKEN: Message = Message { name: "Token", size: size_of::<super::registry::Token>(), has_maps: false, required: 31, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("hash", 2, Required, Kind::Bytes, None, false),
    field!("principal", 3, Required, Kind::String, None, false),
    field!("role", 4, Required, Kind::String, None, false),
    field!("created", 5, Required, Kind::Uint64, None, false),
    field!("expires", 6, Optional, Kind::Uint64, None, false),
    field!("remaining_uses", 7, Optional, Kind::Uint32, None, false),
] };
wire_message!(super::registry::Token, "meseta.registry.Token", MESETA__REGISTRY__TOKEN);
static MESETA__REGISTRY__TOKENREF: Message = Message { name: "TokenRef", size: size_of::<super::registry::TokenRef>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
] };
wire_message!(super::registry::TokenRef, "meseta.registry.TokenRef", MESETA__REGISTRY__TOKENREF);
static MESETA__REGISTRY__UNREACHABLE: Message = Message { name: "Unreachable", size: size_of::<super::registry::Unreachable>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("agent_id", 1, Required, Kind::String, None, false),
    field!("since", 2, Required, Kind::Uint64, None, false),
    field!("settings", 3, Optional, Kind::Message(&MESETA__REGISTRY__OPERATORSETTINGS), None, false),
    field!("host", 4, Optional, Kind::Message(&MESETA__REGISTRY__HOST), None, false),
    field!("node", 5, Optional, Kind::Message(&MESETA__REGISTRY__AGENTNODE), None, false),
] };
wire_message!(super::registry::Unreachable, "meseta.registry.Unreachable", MESETA__REGISTRY__UNREACHABLE);
static MESETA__REGISTRY__USETOKEN: Message = Message { name: "UseToken", size: size_of::<super::registry::UseToken>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("at", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::UseToken, "meseta.registry.UseToken", MESETA__REGISTRY__USETOKEN);
static MESETA__REGISTRY__WEIGHT: Message = Message { name: "Weight", size: size_of::<super::registry::Weight>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("role", 1, Required, Kind::String, None, false),
    field!("thousandths", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::registry::Weight, "meseta.registry.Weight", MESETA__REGISTRY__WEIGHT);
static MESETA__REGISTRY__WEIGHTS: Message = Message { name: "Weights", size: size_of::<super::registry::Weights>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("weights", 1, Repeated, Kind::Message(&MESETA__REGISTRY__WEIGHT), None, false),
] };
wire_message!(super::registry::Weights, "meseta.registry.Weights", MESETA__REGISTRY__WEIGHTS);
static MESETA__REGISTRY__DUMP__EXTENSION: Message = Message { name: "Extension", size: size_of::<super::registry::dump::Extension>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7], fields: &[
    field!("cluster", 1, Optional, Kind::String, None, false),
    field!("term", 2, Optional, Kind::Uint64, None, false),
    field!("leads_since", 3, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("masters", 4, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION__MASTER), None, false),
    field!("former_masters", 5, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION__FORMERMASTER), None, false),
    field!("frameworks", 6, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION__FRAMEWORK), None, false),
    field!("removed_frameworks", 7, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION__REMOVEDFRAMEWORK), None, false),
    field!("unreachable_agents", 8, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION__UNREACHABLEAGENT), None, false),
] };
wire_message!(super::registry::dump::Extension, "meseta.registry.dump.Extension", MESETA__REGISTRY__DUMP__EXTENSION);
static MESETA__REGISTRY__DUMP__EXTENSION__FORMERMASTER: Message = Message { name: "FormerMaster", size: size_of::<super::registry::dump::extension::FormerMaster>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("disk", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::registry::dump::extension::FormerMaster, "meseta.registry.dump.Extension.FormerMaster", MESETA__REGISTRY__DUMP__EXTENSION__FORMERMASTER);
static MESETA__REGISTRY__DUMP__EXTENSION__FRAMEWORK: Message = Message { name: "Framework", size: size_of::<super::registry::dump::extension::Framework>(), has_maps: true, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("since", 2, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("disconnected", 3, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::registry::dump::extension::Framework, "meseta.registry.dump.Extension.Framework", MESETA__REGISTRY__DUMP__EXTENSION__FRAMEWORK);
static MESETA__REGISTRY__DUMP__EXTENSION__MASTER: Message = Message { name: "Master", size: size_of::<super::registry::dump::extension::Master>(), has_maps: false, required: 11, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("id", 1, Required, Kind::Uint64, None, false),
    field!("address", 2, Required, Kind::String, None, false),
    field!("disk", 3, Optional, Kind::String, None, false),
    field!("version", 4, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::dump::extension::Master, "meseta.registry.dump.Extension.Master", MESETA__REGISTRY__DUMP__EXTENSION__MASTER);
static MESETA__REGISTRY__DUMP__EXTENSION__REMOVEDFRAMEWORK: Message = Message { name: "RemovedFramework", size: size_of::<super::registry::dump::extension::RemovedFramework>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("timestamp", 2, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::registry::dump::extension::RemovedFramework, "meseta.registry.dump.Extension.RemovedFramework", MESETA__REGISTRY__DUMP__EXTENSION__REMOVEDFRAMEWORK);
static MESETA__REGISTRY__DUMP__EXTENSION__UNREACHABLEAGENT: Message = Message { name: "UnreachableAgent", size: size_of::<super::registry::dump::extension::UnreachableAgent>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("hostname", 2, Required, Kind::String, None, false),
    field!("port", 3, Required, Kind::Uint32, None, false),
] };
wire_message!(super::registry::dump::extension::UnreachableAgent, "meseta.registry.dump.Extension.UnreachableAgent", MESETA__REGISTRY__DUMP__EXTENSION__UNREACHABLEAGENT);
static MESETA__REGISTRY__DUMP__REGISTRY: Message = Message { name: "Registry", size: size_of::<super::registry::dump::Registry>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 4, 5, 255, 7, 2, 3, 255, 8, 6, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 9], fields: &[
    field!("master", 1, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__MASTER), None, false),
    field!("slaves", 2, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__SLAVES), None, false),
    field!("unreachable", 7, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVES), None, false),
    field!("gone", 8, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVES), None, false),
    field!("machines", 3, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__MACHINES), None, false),
    field!("schedules", 4, Repeated, Kind::Message(&MESOS__V1__MAINTENANCE__SCHEDULE), None, false),
    field!("quota_configs", 11, Repeated, Kind::Message(&MESOS__V1__QUOTA__QUOTACONFIG), None, false),
    field!("weights", 6, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__WEIGHT), None, false),
    field!("minimum_capabilities", 10, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__MINIMUMCAPABILITY), None, false),
    field!("meseta", 100, Optional, Kind::Message(&MESETA__REGISTRY__DUMP__EXTENSION), None, false),
] };
wire_message!(super::registry::dump::Registry, "meseta.registry.dump.Registry", MESETA__REGISTRY__DUMP__REGISTRY);
static MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVE: Message = Message { name: "GoneSlave", size: size_of::<super::registry::dump::registry::GoneSlave>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("timestamp", 2, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::registry::dump::registry::GoneSlave, "meseta.registry.dump.Registry.GoneSlave", MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVE);
static MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVES: Message = Message { name: "GoneSlaves", size: size_of::<super::registry::dump::registry::GoneSlaves>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("slaves", 1, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVE), None, false),
] };
wire_message!(super::registry::dump::registry::GoneSlaves, "meseta.registry.dump.Registry.GoneSlaves", MESETA__REGISTRY__DUMP__REGISTRY__GONESLAVES);
static MESETA__REGISTRY__DUMP__REGISTRY__MACHINE: Message = Message { name: "Machine", size: size_of::<super::registry::dump::registry::Machine>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__MACHINEINFO), None, false),
] };
wire_message!(super::registry::dump::registry::Machine, "meseta.registry.dump.Registry.Machine", MESETA__REGISTRY__DUMP__REGISTRY__MACHINE);
static MESETA__REGISTRY__DUMP__REGISTRY__MACHINES: Message = Message { name: "Machines", size: size_of::<super::registry::dump::registry::Machines>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("machines", 1, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__MACHINE), None, false),
] };
wire_message!(super::registry::dump::registry::Machines, "meseta.registry.dump.Registry.Machines", MESETA__REGISTRY__DUMP__REGISTRY__MACHINES);
static MESETA__REGISTRY__DUMP__REGISTRY__MASTER: Message = Message { name: "Master", size: size_of::<super::registry::dump::registry::Master>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__MASTERINFO), None, false),
] };
wire_message!(super::registry::dump::registry::Master, "meseta.registry.dump.Registry.Master", MESETA__REGISTRY__DUMP__REGISTRY__MASTER);
static MESETA__REGISTRY__DUMP__REGISTRY__MINIMUMCAPABILITY: Message = Message { name: "MinimumCapability", size: size_of::<super::registry::dump::registry::MinimumCapability>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("capability", 1, Required, Kind::String, None, false),
] };
wire_message!(super::registry::dump::registry::MinimumCapability, "meseta.registry.dump.Registry.MinimumCapability", MESETA__REGISTRY__DUMP__REGISTRY__MINIMUMCAPABILITY);
static MESETA__REGISTRY__DUMP__REGISTRY__SLAVE: Message = Message { name: "Slave", size: size_of::<super::registry::dump::registry::Slave>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("drain_info", 2, Optional, Kind::Message(&MESOS__V1__DRAININFO), None, false),
    field!("deactivated", 3, Optional, Kind::Bool, Some("false"), false),
] };
wire_message!(super::registry::dump::registry::Slave, "meseta.registry.dump.Registry.Slave", MESETA__REGISTRY__DUMP__REGISTRY__SLAVE);
static MESETA__REGISTRY__DUMP__REGISTRY__SLAVES: Message = Message { name: "Slaves", size: size_of::<super::registry::dump::registry::Slaves>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("slaves", 1, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__SLAVE), None, false),
] };
wire_message!(super::registry::dump::registry::Slaves, "meseta.registry.dump.Registry.Slaves", MESETA__REGISTRY__DUMP__REGISTRY__SLAVES);
static MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVE: Message = Message { name: "UnreachableSlave", size: size_of::<super::registry::dump::registry::UnreachableSlave>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("timestamp", 2, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("drain_info", 3, Optional, Kind::Message(&MESOS__V1__DRAININFO), None, false),
    field!("deactivated", 4, Optional, Kind::Bool, Some("false"), false),
] };
wire_message!(super::registry::dump::registry::UnreachableSlave, "meseta.registry.dump.Registry.UnreachableSlave", MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVE);
static MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVES: Message = Message { name: "UnreachableSlaves", size: size_of::<super::registry::dump::registry::UnreachableSlaves>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("slaves", 1, Repeated, Kind::Message(&MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVE), None, false),
] };
wire_message!(super::registry::dump::registry::UnreachableSlaves, "meseta.registry.dump.Registry.UnreachableSlaves", MESETA__REGISTRY__DUMP__REGISTRY__UNREACHABLESLAVES);
static MESETA__REGISTRY__DUMP__REGISTRY__WEIGHT: Message = Message { name: "Weight", size: size_of::<super::registry::dump::registry::Weight>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__WEIGHTINFO), None, false),
] };
wire_message!(super::registry::dump::registry::Weight, "meseta.registry.dump.Registry.Weight", MESETA__REGISTRY__DUMP__REGISTRY__WEIGHT);
static MESOS__V1__ADDRESS: Message = Message { name: "Address", size: size_of::<super::v1::Address>(), has_maps: false, required: 4, by_number: &[255, 0, 1, 2], fields: &[
    field!("hostname", 1, Optional, Kind::String, None, false),
    field!("ip", 2, Optional, Kind::String, None, false),
    field!("port", 3, Required, Kind::Int32, None, false),
] };
wire_message!(super::v1::Address, "mesos.v1.Address", MESOS__V1__ADDRESS);
static MESOS__V1__AGENTID: Message = Message { name: "AgentID", size: size_of::<super::v1::AgentId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::AgentId, "mesos.v1.AgentID", MESOS__V1__AGENTID);
static MESOS__V1__AGENTINFO: Message = Message { name: "AgentInfo", size: size_of::<super::v1::AgentInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 255, 2, 255, 3, 4, 5, 1, 255, 6], fields: &[
    field!("hostname", 1, Required, Kind::String, None, false),
    field!("port", 8, Optional, Kind::Int32, Some("5051"), false),
    field!("resources", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("attributes", 5, Repeated, Kind::Message(&MESOS__V1__ATTRIBUTE), None, false),
    field!("id", 6, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("checkpoint", 7, Optional, Kind::Bool, None, false),
    field!("domain", 10, Optional, Kind::Message(&MESOS__V1__DOMAININFO), None, false),
] };
wire_message!(super::v1::AgentInfo, "mesos.v1.AgentInfo", MESOS__V1__AGENTINFO);
static MESOS__V1__AGENTINFO__CAPABILITY: Message = Message { name: "Capability", size: size_of::<super::v1::agent_info::Capability>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENTINFO__CAPABILITY__TYPE), None, false),
] };
wire_message!(super::v1::agent_info::Capability, "mesos.v1.AgentInfo.Capability", MESOS__V1__AGENTINFO__CAPABILITY);
static MESOS__V1__ATTRIBUTE: Message = Message { name: "Attribute", size: size_of::<super::v1::Attribute>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3, 5, 4], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("type", 2, Required, Kind::Enum(&MESOS__V1__VALUE__TYPE), None, false),
    field!("scalar", 3, Optional, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
    field!("ranges", 4, Optional, Kind::Message(&MESOS__V1__VALUE__RANGES), None, false),
    field!("set", 6, Optional, Kind::Message(&MESOS__V1__VALUE__SET), None, false),
    field!("text", 5, Optional, Kind::Message(&MESOS__V1__VALUE__TEXT), None, false),
] };
wire_message!(super::v1::Attribute, "mesos.v1.Attribute", MESOS__V1__ATTRIBUTE);
static MESOS__V1__CSIPLUGINCONTAINERINFO: Message = Message { name: "CSIPluginContainerInfo", size: size_of::<super::v1::CsiPluginContainerInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("services", 1, Repeated, Kind::Enum(&MESOS__V1__CSIPLUGINCONTAINERINFO__SERVICE), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("resources", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("container", 4, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
] };
wire_message!(super::v1::CsiPluginContainerInfo, "mesos.v1.CSIPluginContainerInfo", MESOS__V1__CSIPLUGINCONTAINERINFO);
static MESOS__V1__CSIPLUGINENDPOINT: Message = Message { name: "CSIPluginEndpoint", size: size_of::<super::v1::CsiPluginEndpoint>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("csi_service", 1, Required, Kind::Enum(&MESOS__V1__CSIPLUGINCONTAINERINFO__SERVICE), None, false),
    field!("endpoint", 2, Required, Kind::String, None, false),
] };
wire_message!(super::v1::CsiPluginEndpoint, "mesos.v1.CSIPluginEndpoint", MESOS__V1__CSIPLUGINENDPOINT);
static MESOS__V1__CSIPLUGININFO: Message = Message { name: "CSIPluginInfo", size: size_of::<super::v1::CsiPluginInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("type", 1, Required, Kind::String, None, false),
    field!("name", 2, Optional, Kind::String, Some("\"default\""), false),
    field!("containers", 3, Repeated, Kind::Message(&MESOS__V1__CSIPLUGINCONTAINERINFO), None, false),
    field!("endpoints", 4, Repeated, Kind::Message(&MESOS__V1__CSIPLUGINENDPOINT), None, false),
    field!("target_path_root", 5, Optional, Kind::String, None, false),
    field!("target_path_exists", 6, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::CsiPluginInfo, "mesos.v1.CSIPluginInfo", MESOS__V1__CSIPLUGININFO);
static MESOS__V1__CAPABILITYINFO: Message = Message { name: "CapabilityInfo", size: size_of::<super::v1::CapabilityInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("capabilities", 1, Repeated, Kind::Enum(&MESOS__V1__CAPABILITYINFO__CAPABILITY), None, false),
] };
wire_message!(super::v1::CapabilityInfo, "mesos.v1.CapabilityInfo", MESOS__V1__CAPABILITYINFO);
static MESOS__V1__CGROUPINFO: Message = Message { name: "CgroupInfo", size: size_of::<super::v1::CgroupInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("net_cls", 1, Optional, Kind::Message(&MESOS__V1__CGROUPINFO__NETCLS), None, false),
] };
wire_message!(super::v1::CgroupInfo, "mesos.v1.CgroupInfo", MESOS__V1__CGROUPINFO);
static MESOS__V1__CGROUPINFO__BLKIO: Message = Message { name: "Blkio", size: size_of::<super::v1::cgroup_info::Blkio>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::cgroup_info::Blkio, "mesos.v1.CgroupInfo.Blkio", MESOS__V1__CGROUPINFO__BLKIO);
static MESOS__V1__CGROUPINFO__BLKIO__CFQ: Message = Message { name: "CFQ", size: size_of::<super::v1::cgroup_info::blkio::Cfq>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::cgroup_info::blkio::Cfq, "mesos.v1.CgroupInfo.Blkio.CFQ", MESOS__V1__CGROUPINFO__BLKIO__CFQ);
static MESOS__V1__CGROUPINFO__BLKIO__CFQ__STATISTICS: Message = Message { name: "Statistics", size: size_of::<super::v1::cgroup_info::blkio::cfq::Statistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8], fields: &[
    field!("device", 1, Optional, Kind::Message(&MESOS__V1__DEVICE__NUMBER), None, false),
    field!("sectors", 2, Optional, Kind::Uint64, None, false),
    field!("time", 3, Optional, Kind::Uint64, None, false),
    field!("io_serviced", 4, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_service_bytes", 5, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_service_time", 6, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_wait_time", 7, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_merged", 8, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_queued", 9, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
] };
wire_message!(super::v1::cgroup_info::blkio::cfq::Statistics, "mesos.v1.CgroupInfo.Blkio.CFQ.Statistics", MESOS__V1__CGROUPINFO__BLKIO__CFQ__STATISTICS);
static MESOS__V1__CGROUPINFO__BLKIO__STATISTICS: Message = Message { name: "Statistics", size: size_of::<super::v1::cgroup_info::blkio::Statistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("cfq", 1, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__CFQ__STATISTICS), None, false),
    field!("cfq_recursive", 2, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__CFQ__STATISTICS), None, false),
    field!("throttling", 3, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__THROTTLING__STATISTICS), None, false),
] };
wire_message!(super::v1::cgroup_info::blkio::Statistics, "mesos.v1.CgroupInfo.Blkio.Statistics", MESOS__V1__CGROUPINFO__BLKIO__STATISTICS);
static MESOS__V1__CGROUPINFO__BLKIO__THROTTLING: Message = Message { name: "Throttling", size: size_of::<super::v1::cgroup_info::blkio::Throttling>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::cgroup_info::blkio::Throttling, "mesos.v1.CgroupInfo.Blkio.Throttling", MESOS__V1__CGROUPINFO__BLKIO__THROTTLING);
static MESOS__V1__CGROUPINFO__BLKIO__THROTTLING__STATISTICS: Message = Message { name: "Statistics", size: size_of::<super::v1::cgroup_info::blkio::throttling::Statistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("device", 1, Optional, Kind::Message(&MESOS__V1__DEVICE__NUMBER), None, false),
    field!("io_serviced", 2, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
    field!("io_service_bytes", 3, Repeated, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__VALUE), None, false),
] };
wire_message!(super::v1::cgroup_info::blkio::throttling::Statistics, "mesos.v1.CgroupInfo.Blkio.Throttling.Statistics", MESOS__V1__CGROUPINFO__BLKIO__THROTTLING__STATISTICS);
static MESOS__V1__CGROUPINFO__BLKIO__VALUE: Message = Message { name: "Value", size: size_of::<super::v1::cgroup_info::blkio::Value>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("op", 1, Optional, Kind::Enum(&MESOS__V1__CGROUPINFO__BLKIO__OPERATION), None, false),
    field!("value", 2, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::cgroup_info::blkio::Value, "mesos.v1.CgroupInfo.Blkio.Value", MESOS__V1__CGROUPINFO__BLKIO__VALUE);
static MESOS__V1__CGROUPINFO__NETCLS: Message = Message { name: "NetCls", size: size_of::<super::v1::cgroup_info::NetCls>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("classid", 1, Optional, Kind::Uint32, None, false),
] };
wire_message!(super::v1::cgroup_info::NetCls, "mesos.v1.CgroupInfo.NetCls", MESOS__V1__CGROUPINFO__NETCLS);
static MESOS__V1__CHECKINFO: Message = Message { name: "CheckInfo", size: size_of::<super::v1::CheckInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 4, 5, 6, 3], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__CHECKINFO__TYPE), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__CHECKINFO__COMMAND), None, false),
    field!("http", 3, Optional, Kind::Message(&MESOS__V1__CHECKINFO__HTTP), None, false),
    field!("tcp", 7, Optional, Kind::Message(&MESOS__V1__CHECKINFO__TCP), None, false),
    field!("delay_seconds", 4, Optional, Kind::Double, Some("15.0"), false),
    field!("interval_seconds", 5, Optional, Kind::Double, Some("10.0"), false),
    field!("timeout_seconds", 6, Optional, Kind::Double, Some("20.0"), false),
] };
wire_message!(super::v1::CheckInfo, "mesos.v1.CheckInfo", MESOS__V1__CHECKINFO);
static MESOS__V1__CHECKINFO__COMMAND: Message = Message { name: "Command", size: size_of::<super::v1::check_info::Command>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("command", 1, Required, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
] };
wire_message!(super::v1::check_info::Command, "mesos.v1.CheckInfo.Command", MESOS__V1__CHECKINFO__COMMAND);
static MESOS__V1__CHECKINFO__HTTP: Message = Message { name: "Http", size: size_of::<super::v1::check_info::Http>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("port", 1, Required, Kind::Uint32, None, false),
    field!("path", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::check_info::Http, "mesos.v1.CheckInfo.Http", MESOS__V1__CHECKINFO__HTTP);
static MESOS__V1__CHECKINFO__TCP: Message = Message { name: "Tcp", size: size_of::<super::v1::check_info::Tcp>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("port", 1, Required, Kind::Uint32, None, false),
] };
wire_message!(super::v1::check_info::Tcp, "mesos.v1.CheckInfo.Tcp", MESOS__V1__CHECKINFO__TCP);
static MESOS__V1__CHECKSTATUSINFO: Message = Message { name: "CheckStatusInfo", size: size_of::<super::v1::CheckStatusInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__CHECKINFO__TYPE), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__CHECKSTATUSINFO__COMMAND), None, false),
    field!("http", 3, Optional, Kind::Message(&MESOS__V1__CHECKSTATUSINFO__HTTP), None, false),
    field!("tcp", 4, Optional, Kind::Message(&MESOS__V1__CHECKSTATUSINFO__TCP), None, false),
] };
wire_message!(super::v1::CheckStatusInfo, "mesos.v1.CheckStatusInfo", MESOS__V1__CHECKSTATUSINFO);
static MESOS__V1__CHECKSTATUSINFO__COMMAND: Message = Message { name: "Command", size: size_of::<super::v1::check_status_info::Command>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("exit_code", 1, Optional, Kind::Int32, None, false),
] };
wire_message!(super::v1::check_status_info::Command, "mesos.v1.CheckStatusInfo.Command", MESOS__V1__CHECKSTATUSINFO__COMMAND);
static MESOS__V1__CHECKSTATUSINFO__HTTP: Message = Message { name: "Http", size: size_of::<super::v1::check_status_info::Http>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("status_code", 1, Optional, Kind::Uint32, None, false),
] };
wire_message!(super::v1::check_status_info::Http, "mesos.v1.CheckStatusInfo.Http", MESOS__V1__CHECKSTATUSINFO__HTTP);
static MESOS__V1__CHECKSTATUSINFO__TCP: Message = Message { name: "Tcp", size: size_of::<super::v1::check_status_info::Tcp>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("succeeded", 1, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::check_status_info::Tcp, "mesos.v1.CheckStatusInfo.Tcp", MESOS__V1__CHECKSTATUSINFO__TCP);
static MESOS__V1__COMMANDINFO: Message = Message { name: "CommandInfo", size: size_of::<super::v1::CommandInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 3, 255, 5, 2, 4], fields: &[
    field!("uris", 1, Repeated, Kind::Message(&MESOS__V1__COMMANDINFO__URI), None, false),
    field!("environment", 2, Optional, Kind::Message(&MESOS__V1__ENVIRONMENT), None, false),
    field!("shell", 6, Optional, Kind::Bool, Some("true"), false),
    field!("value", 3, Optional, Kind::String, None, false),
    field!("arguments", 7, Repeated, Kind::String, None, false),
    field!("user", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::CommandInfo, "mesos.v1.CommandInfo", MESOS__V1__COMMANDINFO);
static MESOS__V1__COMMANDINFO__URI: Message = Message { name: "URI", size: size_of::<super::v1::command_info::Uri>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
    field!("executable", 2, Optional, Kind::Bool, None, false),
    field!("extract", 3, Optional, Kind::Bool, Some("true"), false),
    field!("cache", 4, Optional, Kind::Bool, None, false),
    field!("output_file", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::command_info::Uri, "mesos.v1.CommandInfo.URI", MESOS__V1__COMMANDINFO__URI);
static MESOS__V1__CONTAINERID: Message = Message { name: "ContainerID", size: size_of::<super::v1::ContainerId>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
    field!("parent", 2, Optional, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::ContainerId, "mesos.v1.ContainerID", MESOS__V1__CONTAINERID);
static MESOS__V1__CONTAINERINFO: Message = Message { name: "ContainerInfo", size: size_of::<super::v1::ContainerInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 3, 2, 4, 255, 5, 6, 7, 8], fields: &[
    field!("type", 1, Required, Kind::Enum(&MESOS__V1__CONTAINERINFO__TYPE), None, false),
    field!("volumes", 2, Repeated, Kind::Message(&MESOS__V1__VOLUME), None, false),
    field!("hostname", 4, Optional, Kind::String, None, false),
    field!("docker", 3, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO__DOCKERINFO), None, false),
    field!("mesos", 5, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO__MESOSINFO), None, false),
    field!("network_infos", 7, Repeated, Kind::Message(&MESOS__V1__NETWORKINFO), None, false),
    field!("linux_info", 8, Optional, Kind::Message(&MESOS__V1__LINUXINFO), None, false),
    field!("rlimit_info", 9, Optional, Kind::Message(&MESOS__V1__RLIMITINFO), None, false),
    field!("tty_info", 10, Optional, Kind::Message(&MESOS__V1__TTYINFO), None, false),
] };
wire_message!(super::v1::ContainerInfo, "mesos.v1.ContainerInfo", MESOS__V1__CONTAINERINFO);
static MESOS__V1__CONTAINERINFO__DOCKERINFO: Message = Message { name: "DockerInfo", size: size_of::<super::v1::container_info::DockerInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("image", 1, Required, Kind::String, None, false),
    field!("network", 2, Optional, Kind::Enum(&MESOS__V1__CONTAINERINFO__DOCKERINFO__NETWORK), Some("\"HOST\""), false),
    field!("port_mappings", 3, Repeated, Kind::Message(&MESOS__V1__CONTAINERINFO__DOCKERINFO__PORTMAPPING), None, false),
    field!("privileged", 4, Optional, Kind::Bool, Some("false"), false),
    field!("parameters", 5, Repeated, Kind::Message(&MESOS__V1__PARAMETER), None, false),
    field!("force_pull_image", 6, Optional, Kind::Bool, None, false),
    field!("volume_driver", 7, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::container_info::DockerInfo, "mesos.v1.ContainerInfo.DockerInfo", MESOS__V1__CONTAINERINFO__DOCKERINFO);
static MESOS__V1__CONTAINERINFO__DOCKERINFO__PORTMAPPING: Message = Message { name: "PortMapping", size: size_of::<super::v1::container_info::docker_info::PortMapping>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("host_port", 1, Required, Kind::Uint32, None, false),
    field!("container_port", 2, Required, Kind::Uint32, None, false),
    field!("protocol", 3, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::container_info::docker_info::PortMapping, "mesos.v1.ContainerInfo.DockerInfo.PortMapping", MESOS__V1__CONTAINERINFO__DOCKERINFO__PORTMAPPING);
static MESOS__V1__CONTAINERINFO__MESOSINFO: Message = Message { name: "MesosInfo", size: size_of::<super::v1::container_info::MesosInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1, 2], fields: &[
    field!("image", 1, Optional, Kind::Message(&MESOS__V1__IMAGE), None, false),
    field!("read_only", 1000, Optional, Kind::Bool, None, false),
    field!("working_dir", 1001, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::container_info::MesosInfo, "mesos.v1.ContainerInfo.MesosInfo", MESOS__V1__CONTAINERINFO__MESOSINFO);
static MESOS__V1__CONTAINERSTATUS: Message = Message { name: "ContainerStatus", size: size_of::<super::v1::ContainerStatus>(), has_maps: false, required: 0, by_number: &[255, 1, 2, 3, 0], fields: &[
    field!("container_id", 4, Optional, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("network_infos", 1, Repeated, Kind::Message(&MESOS__V1__NETWORKINFO), None, false),
    field!("cgroup_info", 2, Optional, Kind::Message(&MESOS__V1__CGROUPINFO), None, false),
    field!("executor_pid", 3, Optional, Kind::Uint32, None, false),
] };
wire_message!(super::v1::ContainerStatus, "mesos.v1.ContainerStatus", MESOS__V1__CONTAINERSTATUS);
static MESOS__V1__CREDENTIAL: Message = Message { name: "Credential", size: size_of::<super::v1::Credential>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("principal", 1, Required, Kind::String, None, false),
    field!("secret", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::Credential, "mesos.v1.Credential", MESOS__V1__CREDENTIAL);
static MESOS__V1__CREDENTIALS: Message = Message { name: "Credentials", size: size_of::<super::v1::Credentials>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("credentials", 1, Repeated, Kind::Message(&MESOS__V1__CREDENTIAL), None, false),
] };
wire_message!(super::v1::Credentials, "mesos.v1.Credentials", MESOS__V1__CREDENTIALS);
static MESOS__V1__DEVICE: Message = Message { name: "Device", size: size_of::<super::v1::Device>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("path", 1, Optional, Kind::String, None, false),
    field!("number", 2, Optional, Kind::Message(&MESOS__V1__DEVICE__NUMBER), None, false),
] };
wire_message!(super::v1::Device, "mesos.v1.Device", MESOS__V1__DEVICE);
static MESOS__V1__DEVICE__NUMBER: Message = Message { name: "Number", size: size_of::<super::v1::device::Number>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("major_number", 1, Required, Kind::Uint64, None, false),
    field!("minor_number", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::v1::device::Number, "mesos.v1.Device.Number", MESOS__V1__DEVICE__NUMBER);
static MESOS__V1__DEVICEACCESS: Message = Message { name: "DeviceAccess", size: size_of::<super::v1::DeviceAccess>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("device", 1, Required, Kind::Message(&MESOS__V1__DEVICE), None, false),
    field!("access", 2, Required, Kind::Message(&MESOS__V1__DEVICEACCESS__ACCESS), None, false),
] };
wire_message!(super::v1::DeviceAccess, "mesos.v1.DeviceAccess", MESOS__V1__DEVICEACCESS);
static MESOS__V1__DEVICEACCESS__ACCESS: Message = Message { name: "Access", size: size_of::<super::v1::device_access::Access>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("read", 1, Optional, Kind::Bool, None, false),
    field!("write", 2, Optional, Kind::Bool, None, false),
    field!("mknod", 3, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::device_access::Access, "mesos.v1.DeviceAccess.Access", MESOS__V1__DEVICEACCESS__ACCESS);
static MESOS__V1__DEVICEWHITELIST: Message = Message { name: "DeviceWhitelist", size: size_of::<super::v1::DeviceWhitelist>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("allowed_devices", 1, Repeated, Kind::Message(&MESOS__V1__DEVICEACCESS), None, false),
] };
wire_message!(super::v1::DeviceWhitelist, "mesos.v1.DeviceWhitelist", MESOS__V1__DEVICEWHITELIST);
static MESOS__V1__DISCOVERYINFO: Message = Message { name: "DiscoveryInfo", size: size_of::<super::v1::DiscoveryInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("visibility", 1, Required, Kind::Enum(&MESOS__V1__DISCOVERYINFO__VISIBILITY), None, false),
    field!("name", 2, Optional, Kind::String, None, false),
    field!("environment", 3, Optional, Kind::String, None, false),
    field!("location", 4, Optional, Kind::String, None, false),
    field!("version", 5, Optional, Kind::String, None, false),
    field!("ports", 6, Optional, Kind::Message(&MESOS__V1__PORTS), None, false),
    field!("labels", 7, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::DiscoveryInfo, "mesos.v1.DiscoveryInfo", MESOS__V1__DISCOVERYINFO);
static MESOS__V1__DISKSTATISTICS: Message = Message { name: "DiskStatistics", size: size_of::<super::v1::DiskStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("source", 1, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__SOURCE), None, false),
    field!("persistence", 2, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__PERSISTENCE), None, false),
    field!("limit_bytes", 3, Optional, Kind::Uint64, None, false),
    field!("used_bytes", 4, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::DiskStatistics, "mesos.v1.DiskStatistics", MESOS__V1__DISKSTATISTICS);
static MESOS__V1__DOMAININFO: Message = Message { name: "DomainInfo", size: size_of::<super::v1::DomainInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("fault_domain", 1, Optional, Kind::Message(&MESOS__V1__DOMAININFO__FAULTDOMAIN), None, false),
] };
wire_message!(super::v1::DomainInfo, "mesos.v1.DomainInfo", MESOS__V1__DOMAININFO);
static MESOS__V1__DOMAININFO__FAULTDOMAIN: Message = Message { name: "FaultDomain", size: size_of::<super::v1::domain_info::FaultDomain>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("region", 1, Required, Kind::Message(&MESOS__V1__DOMAININFO__FAULTDOMAIN__REGIONINFO), None, false),
    field!("zone", 2, Required, Kind::Message(&MESOS__V1__DOMAININFO__FAULTDOMAIN__ZONEINFO), None, false),
] };
wire_message!(super::v1::domain_info::FaultDomain, "mesos.v1.DomainInfo.FaultDomain", MESOS__V1__DOMAININFO__FAULTDOMAIN);
static MESOS__V1__DOMAININFO__FAULTDOMAIN__REGIONINFO: Message = Message { name: "RegionInfo", size: size_of::<super::v1::domain_info::fault_domain::RegionInfo>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::domain_info::fault_domain::RegionInfo, "mesos.v1.DomainInfo.FaultDomain.RegionInfo", MESOS__V1__DOMAININFO__FAULTDOMAIN__REGIONINFO);
static MESOS__V1__DOMAININFO__FAULTDOMAIN__ZONEINFO: Message = Message { name: "ZoneInfo", size: size_of::<super::v1::domain_info::fault_domain::ZoneInfo>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::domain_info::fault_domain::ZoneInfo, "mesos.v1.DomainInfo.FaultDomain.ZoneInfo", MESOS__V1__DOMAININFO__FAULTDOMAIN__ZONEINFO);
static MESOS__V1__DRAINCONFIG: Message = Message { name: "DrainConfig", size: size_of::<super::v1::DrainConfig>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("max_grace_period", 1, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
    field!("mark_gone", 2, Optional, Kind::Bool, Some("false"), false),
] };
wire_message!(super::v1::DrainConfig, "mesos.v1.DrainConfig", MESOS__V1__DRAINCONFIG);
static MESOS__V1__DRAININFO: Message = Message { name: "DrainInfo", size: size_of::<super::v1::DrainInfo>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("state", 1, Required, Kind::Enum(&MESOS__V1__DRAINSTATE), None, false),
    field!("config", 2, Required, Kind::Message(&MESOS__V1__DRAINCONFIG), None, false),
] };
wire_message!(super::v1::DrainInfo, "mesos.v1.DrainInfo", MESOS__V1__DRAININFO);
static MESOS__V1__DURATIONINFO: Message = Message { name: "DurationInfo", size: size_of::<super::v1::DurationInfo>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("nanoseconds", 1, Required, Kind::Int64, None, false),
] };
wire_message!(super::v1::DurationInfo, "mesos.v1.DurationInfo", MESOS__V1__DURATIONINFO);
static MESOS__V1__ENVIRONMENT: Message = Message { name: "Environment", size: size_of::<super::v1::Environment>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("variables", 1, Repeated, Kind::Message(&MESOS__V1__ENVIRONMENT__VARIABLE), None, false),
] };
wire_message!(super::v1::Environment, "mesos.v1.Environment", MESOS__V1__ENVIRONMENT);
static MESOS__V1__ENVIRONMENT__VARIABLE: Message = Message { name: "Variable", size: size_of::<super::v1::environment::Variable>(), has_maps: false, required: 1, by_number: &[255, 0, 2, 1, 3], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("type", 3, Optional, Kind::Enum(&MESOS__V1__ENVIRONMENT__VARIABLE__TYPE), Some("\"VALUE\""), false),
    field!("value", 2, Optional, Kind::String, None, false),
    field!("secret", 4, Optional, Kind::Message(&MESOS__V1__SECRET), None, false),
] };
wire_message!(super::v1::environment::Variable, "mesos.v1.Environment.Variable", MESOS__V1__ENVIRONMENT__VARIABLE);
static MESOS__V1__EXECUTORID: Message = Message { name: "ExecutorID", size: size_of::<super::v1::ExecutorId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::ExecutorId, "mesos.v1.ExecutorID", MESOS__V1__EXECUTORID);
static MESOS__V1__EXECUTORINFO: Message = Message { name: "ExecutorInfo", size: size_of::<super::v1::ExecutorInfo>(), has_maps: false, required: 2, by_number: &[255, 1, 255, 255, 8, 5, 255, 3, 2, 6, 7, 4, 9, 10, 11, 0], fields: &[
    field!("type", 15, Optional, Kind::Enum(&MESOS__V1__EXECUTORINFO__TYPE), None, false),
    field!("executor_id", 1, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("framework_id", 8, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("command", 7, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("container", 11, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
    field!("resources", 5, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("name", 9, Optional, Kind::String, None, false),
    field!("source", 10, Optional, Kind::String, None, false),
    field!("data", 4, Optional, Kind::Bytes, None, false),
    field!("discovery", 12, Optional, Kind::Message(&MESOS__V1__DISCOVERYINFO), None, false),
    field!("shutdown_grace_period", 13, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
    field!("labels", 14, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::ExecutorInfo, "mesos.v1.ExecutorInfo", MESOS__V1__EXECUTORINFO);
static MESOS__V1__FILEINFO: Message = Message { name: "FileInfo", size: size_of::<super::v1::FileInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
    field!("nlink", 2, Optional, Kind::Int32, None, false),
    field!("size", 3, Optional, Kind::Uint64, None, false),
    field!("mtime", 4, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("mode", 5, Optional, Kind::Uint32, None, false),
    field!("uid", 6, Optional, Kind::String, None, false),
    field!("gid", 7, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::FileInfo, "mesos.v1.FileInfo", MESOS__V1__FILEINFO);
static MESOS__V1__FILTERS: Message = Message { name: "Filters", size: size_of::<super::v1::Filters>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("refuse_seconds", 1, Optional, Kind::Double, Some("5.0"), false),
] };
wire_message!(super::v1::Filters, "mesos.v1.Filters", MESOS__V1__FILTERS);
static MESOS__V1__FLAG: Message = Message { name: "Flag", size: size_of::<super::v1::Flag>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("value", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::Flag, "mesos.v1.Flag", MESOS__V1__FLAG);
static MESOS__V1__FRAMEWORKID: Message = Message { name: "FrameworkID", size: size_of::<super::v1::FrameworkId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::FrameworkId, "mesos.v1.FrameworkID", MESOS__V1__FRAMEWORKID);
static MESOS__V1__FRAMEWORKINFO: Message = Message { name: "FrameworkInfo", size: size_of::<super::v1::FrameworkInfo>(), has_maps: true, required: 3, by_number: &[255, 0, 1, 2, 3, 4, 5, 7, 8, 9, 10, 11, 6, 12], fields: &[
    field!("user", 1, Required, Kind::String, None, false),
    field!("name", 2, Required, Kind::String, None, false),
    field!("id", 3, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("failover_timeout", 4, Optional, Kind::Double, Some("0.0"), false),
    field!("checkpoint", 5, Optional, Kind::Bool, Some("false"), false),
    field!("role", 6, Optional, Kind::String, None, false),
    field!("roles", 12, Repeated, Kind::String, None, false),
    field!("hostname", 7, Optional, Kind::String, None, false),
    field!("principal", 8, Optional, Kind::String, None, false),
    field!("webui_url", 9, Optional, Kind::String, None, false),
    field!("capabilities", 10, Repeated, Kind::Message(&MESOS__V1__FRAMEWORKINFO__CAPABILITY), None, false),
    field!("labels", 11, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("offer_filters", 13, Map, Kind::Message(&MESOS__V1__FRAMEWORKINFO__OFFERFILTERSENTRY), None, false),
] };
wire_message!(super::v1::FrameworkInfo, "mesos.v1.FrameworkInfo", MESOS__V1__FRAMEWORKINFO);
static MESOS__V1__FRAMEWORKINFO__CAPABILITY: Message = Message { name: "Capability", size: size_of::<super::v1::framework_info::Capability>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__FRAMEWORKINFO__CAPABILITY__TYPE), None, false),
] };
wire_message!(super::v1::framework_info::Capability, "mesos.v1.FrameworkInfo.Capability", MESOS__V1__FRAMEWORKINFO__CAPABILITY);
static MESOS__V1__FRAMEWORKINFO__OFFERFILTERSENTRY: Message = Message { name: "OfferFiltersEntry", size: 0, has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Message(&MESOS__V1__OFFERFILTERS), None, false),
] };
static MESOS__V1__HEALTHCHECK: Message = Message { name: "HealthCheck", size: size_of::<super::v1::HealthCheck>(), has_maps: false, required: 0, by_number: &[255, 7, 0, 1, 2, 3, 4, 6, 5, 8], fields: &[
    field!("delay_seconds", 2, Optional, Kind::Double, Some("15.0"), false),
    field!("interval_seconds", 3, Optional, Kind::Double, Some("10.0"), false),
    field!("timeout_seconds", 4, Optional, Kind::Double, Some("20.0"), false),
    field!("consecutive_failures", 5, Optional, Kind::Uint32, Some("3"), false),
    field!("grace_period_seconds", 6, Optional, Kind::Double, Some("10.0"), false),
    field!("type", 8, Optional, Kind::Enum(&MESOS__V1__HEALTHCHECK__TYPE), None, false),
    field!("command", 7, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("http", 1, Optional, Kind::Message(&MESOS__V1__HEALTHCHECK__HTTPCHECKINFO), None, false),
    field!("tcp", 9, Optional, Kind::Message(&MESOS__V1__HEALTHCHECK__TCPCHECKINFO), None, false),
] };
wire_message!(super::v1::HealthCheck, "mesos.v1.HealthCheck", MESOS__V1__HEALTHCHECK);
static MESOS__V1__HEALTHCHECK__HTTPCHECKINFO: Message = Message { name: "HTTPCheckInfo", size: size_of::<super::v1::health_check::HttpCheckInfo>(), has_maps: false, required: 4, by_number: &[255, 2, 3, 1, 4, 0], fields: &[
    field!("protocol", 5, Optional, Kind::Enum(&MESOS__V1__NETWORKINFO__PROTOCOL), Some("\"IPv4\""), false),
    field!("scheme", 3, Optional, Kind::String, None, false),
    field!("port", 1, Required, Kind::Uint32, None, false),
    field!("path", 2, Optional, Kind::String, None, false),
    field!("statuses", 4, Repeated, Kind::Uint32, None, false),
] };
wire_message!(super::v1::health_check::HttpCheckInfo, "mesos.v1.HealthCheck.HTTPCheckInfo", MESOS__V1__HEALTHCHECK__HTTPCHECKINFO);
static MESOS__V1__HEALTHCHECK__TCPCHECKINFO: Message = Message { name: "TCPCheckInfo", size: size_of::<super::v1::health_check::TcpCheckInfo>(), has_maps: false, required: 2, by_number: &[255, 1, 0], fields: &[
    field!("protocol", 2, Optional, Kind::Enum(&MESOS__V1__NETWORKINFO__PROTOCOL), Some("\"IPv4\""), false),
    field!("port", 1, Required, Kind::Uint32, None, false),
] };
wire_message!(super::v1::health_check::TcpCheckInfo, "mesos.v1.HealthCheck.TCPCheckInfo", MESOS__V1__HEALTHCHECK__TCPCHECKINFO);
static MESOS__V1__ICMPSTATISTICS: Message = Message { name: "IcmpStatistics", size: size_of::<super::v1::IcmpStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26], fields: &[
    field!("InMsgs", 1, Optional, Kind::Int64, None, false),
    field!("InErrors", 2, Optional, Kind::Int64, None, false),
    field!("InCsumErrors", 3, Optional, Kind::Int64, None, false),
    field!("InDestUnreachs", 4, Optional, Kind::Int64, None, false),
    field!("InTimeExcds", 5, Optional, Kind::Int64, None, false),
    field!("InParmProbs", 6, Optional, Kind::Int64, None, false),
    field!("InSrcQuenchs", 7, Optional, Kind::Int64, None, false),
    field!("InRedirects", 8, Optional, Kind::Int64, None, false),
    field!("InEchos", 9, Optional, Kind::Int64, None, false),
    field!("InEchoReps", 10, Optional, Kind::Int64, None, false),
    field!("InTimestamps", 11, Optional, Kind::Int64, None, false),
    field!("InTimestampReps", 12, Optional, Kind::Int64, None, false),
    field!("InAddrMasks", 13, Optional, Kind::Int64, None, false),
    field!("InAddrMaskReps", 14, Optional, Kind::Int64, None, false),
    field!("OutMsgs", 15, Optional, Kind::Int64, None, false),
    field!("OutErrors", 16, Optional, Kind::Int64, None, false),
    field!("OutDestUnreachs", 17, Optional, Kind::Int64, None, false),
    field!("OutTimeExcds", 18, Optional, Kind::Int64, None, false),
    field!("OutParmProbs", 19, Optional, Kind::Int64, None, false),
    field!("OutSrcQuenchs", 20, Optional, Kind::Int64, None, false),
    field!("OutRedirects", 21, Optional, Kind::Int64, None, false),
    field!("OutEchos", 22, Optional, Kind::Int64, None, false),
    field!("OutEchoReps", 23, Optional, Kind::Int64, None, false),
    field!("OutTimestamps", 24, Optional, Kind::Int64, None, false),
    field!("OutTimestampReps", 25, Optional, Kind::Int64, None, false),
    field!("OutAddrMasks", 26, Optional, Kind::Int64, None, false),
    field!("OutAddrMaskReps", 27, Optional, Kind::Int64, None, false),
] };
wire_message!(super::v1::IcmpStatistics, "mesos.v1.IcmpStatistics", MESOS__V1__ICMPSTATISTICS);
static MESOS__V1__IMAGE: Message = Message { name: "Image", size: size_of::<super::v1::Image>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("type", 1, Required, Kind::Enum(&MESOS__V1__IMAGE__TYPE), None, false),
    field!("appc", 2, Optional, Kind::Message(&MESOS__V1__IMAGE__APPC), None, false),
    field!("docker", 3, Optional, Kind::Message(&MESOS__V1__IMAGE__DOCKER), None, false),
    field!("cached", 4, Optional, Kind::Bool, Some("true"), false),
] };
wire_message!(super::v1::Image, "mesos.v1.Image", MESOS__V1__IMAGE);
static MESOS__V1__IMAGE__APPC: Message = Message { name: "Appc", size: size_of::<super::v1::image::Appc>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("id", 2, Optional, Kind::String, None, false),
    field!("labels", 3, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::image::Appc, "mesos.v1.Image.Appc", MESOS__V1__IMAGE__APPC);
static MESOS__V1__IMAGE__DOCKER: Message = Message { name: "Docker", size: size_of::<super::v1::image::Docker>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("credential", 2, Optional, Kind::Message(&MESOS__V1__CREDENTIAL), None, false),
    field!("config", 3, Optional, Kind::Message(&MESOS__V1__SECRET), None, false),
] };
wire_message!(super::v1::image::Docker, "mesos.v1.Image.Docker", MESOS__V1__IMAGE__DOCKER);
static MESOS__V1__INVERSEOFFER: Message = Message { name: "InverseOffer", size: size_of::<super::v1::InverseOffer>(), has_maps: false, required: 21, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("url", 2, Optional, Kind::Message(&MESOS__V1__URL), None, false),
    field!("framework_id", 3, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("agent_id", 4, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("unavailability", 5, Required, Kind::Message(&MESOS__V1__UNAVAILABILITY), None, false),
    field!("resources", 6, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::InverseOffer, "mesos.v1.InverseOffer", MESOS__V1__INVERSEOFFER);
static MESOS__V1__IPSTATISTICS: Message = Message { name: "IpStatistics", size: size_of::<super::v1::IpStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18], fields: &[
    field!("Forwarding", 1, Optional, Kind::Int64, None, false),
    field!("DefaultTTL", 2, Optional, Kind::Int64, None, false),
    field!("InReceives", 3, Optional, Kind::Int64, None, false),
    field!("InHdrErrors", 4, Optional, Kind::Int64, None, false),
    field!("InAddrErrors", 5, Optional, Kind::Int64, None, false),
    field!("ForwDatagrams", 6, Optional, Kind::Int64, None, false),
    field!("InUnknownProtos", 7, Optional, Kind::Int64, None, false),
    field!("InDiscards", 8, Optional, Kind::Int64, None, false),
    field!("InDelivers", 9, Optional, Kind::Int64, None, false),
    field!("OutRequests", 10, Optional, Kind::Int64, None, false),
    field!("OutDiscards", 11, Optional, Kind::Int64, None, false),
    field!("OutNoRoutes", 12, Optional, Kind::Int64, None, false),
    field!("ReasmTimeout", 13, Optional, Kind::Int64, None, false),
    field!("ReasmReqds", 14, Optional, Kind::Int64, None, false),
    field!("ReasmOKs", 15, Optional, Kind::Int64, None, false),
    field!("ReasmFails", 16, Optional, Kind::Int64, None, false),
    field!("FragOKs", 17, Optional, Kind::Int64, None, false),
    field!("FragFails", 18, Optional, Kind::Int64, None, false),
    field!("FragCreates", 19, Optional, Kind::Int64, None, false),
] };
wire_message!(super::v1::IpStatistics, "mesos.v1.IpStatistics", MESOS__V1__IPSTATISTICS);
static MESOS__V1__KILLPOLICY: Message = Message { name: "KillPolicy", size: size_of::<super::v1::KillPolicy>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("grace_period", 1, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::KillPolicy, "mesos.v1.KillPolicy", MESOS__V1__KILLPOLICY);
static MESOS__V1__LABEL: Message = Message { name: "Label", size: size_of::<super::v1::Label>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Required, Kind::String, None, false),
    field!("value", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::Label, "mesos.v1.Label", MESOS__V1__LABEL);
static MESOS__V1__LABELS: Message = Message { name: "Labels", size: size_of::<super::v1::Labels>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("labels", 1, Repeated, Kind::Message(&MESOS__V1__LABEL), None, false),
] };
wire_message!(super::v1::Labels, "mesos.v1.Labels", MESOS__V1__LABELS);
static MESOS__V1__LINUXINFO: Message = Message { name: "LinuxInfo", size: size_of::<super::v1::LinuxInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7], fields: &[
    field!("capability_info", 1, Optional, Kind::Message(&MESOS__V1__CAPABILITYINFO), None, false),
    field!("bounding_capabilities", 2, Optional, Kind::Message(&MESOS__V1__CAPABILITYINFO), None, false),
    field!("effective_capabilities", 3, Optional, Kind::Message(&MESOS__V1__CAPABILITYINFO), None, false),
    field!("share_pid_namespace", 4, Optional, Kind::Bool, None, false),
    field!("seccomp", 5, Optional, Kind::Message(&MESOS__V1__SECCOMPINFO), None, false),
    field!("ipc_mode", 6, Optional, Kind::Enum(&MESOS__V1__LINUXINFO__IPCMODE), None, false),
    field!("shm_size", 7, Optional, Kind::Uint32, None, false),
    field!("share_cgroups", 8, Optional, Kind::Bool, Some("true"), false),
] };
wire_message!(super::v1::LinuxInfo, "mesos.v1.LinuxInfo", MESOS__V1__LINUXINFO);
static MESOS__V1__MACHINEID: Message = Message { name: "MachineID", size: size_of::<super::v1::MachineId>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("hostname", 1, Optional, Kind::String, None, false),
    field!("ip", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::MachineId, "mesos.v1.MachineID", MESOS__V1__MACHINEID);
static MESOS__V1__MACHINEINFO: Message = Message { name: "MachineInfo", size: size_of::<super::v1::MachineInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__MACHINEID), None, false),
    field!("mode", 2, Optional, Kind::Enum(&MESOS__V1__MACHINEINFO__MODE), None, false),
    field!("unavailability", 3, Optional, Kind::Message(&MESOS__V1__UNAVAILABILITY), None, false),
] };
wire_message!(super::v1::MachineInfo, "mesos.v1.MachineInfo", MESOS__V1__MACHINEINFO);
static MESOS__V1__MASTERINFO: Message = Message { name: "MasterInfo", size: size_of::<super::v1::MasterInfo>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("ip", 2, Required, Kind::Uint32, None, false),
    field!("port", 3, Required, Kind::Uint32, None, false),
    field!("pid", 4, Optional, Kind::String, None, false),
    field!("hostname", 5, Optional, Kind::String, None, false),
    field!("version", 6, Optional, Kind::String, None, false),
    field!("address", 7, Optional, Kind::Message(&MESOS__V1__ADDRESS), None, false),
    field!("domain", 8, Optional, Kind::Message(&MESOS__V1__DOMAININFO), None, false),
    field!("capabilities", 9, Repeated, Kind::Message(&MESOS__V1__MASTERINFO__CAPABILITY), None, false),
] };
wire_message!(super::v1::MasterInfo, "mesos.v1.MasterInfo", MESOS__V1__MASTERINFO);
static MESOS__V1__MASTERINFO__CAPABILITY: Message = Message { name: "Capability", size: size_of::<super::v1::master_info::Capability>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__MASTERINFO__CAPABILITY__TYPE), None, false),
] };
wire_message!(super::v1::master_info::Capability, "mesos.v1.MasterInfo.Capability", MESOS__V1__MASTERINFO__CAPABILITY);
static MESOS__V1__METRIC: Message = Message { name: "Metric", size: size_of::<super::v1::Metric>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::Metric, "mesos.v1.Metric", MESOS__V1__METRIC);
static MESOS__V1__MOUNTPROPAGATION: Message = Message { name: "MountPropagation", size: size_of::<super::v1::MountPropagation>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("mode", 1, Optional, Kind::Enum(&MESOS__V1__MOUNTPROPAGATION__MODE), None, false),
] };
wire_message!(super::v1::MountPropagation, "mesos.v1.MountPropagation", MESOS__V1__MOUNTPROPAGATION);
static MESOS__V1__NETWORKINFO: Message = Message { name: "NetworkInfo", size: size_of::<super::v1::NetworkInfo>(), has_maps: false, required: 0, by_number: &[255, 255, 255, 2, 3, 0, 1, 4], fields: &[
    field!("ip_addresses", 5, Repeated, Kind::Message(&MESOS__V1__NETWORKINFO__IPADDRESS), None, false),
    field!("name", 6, Optional, Kind::String, None, false),
    field!("groups", 3, Repeated, Kind::String, None, false),
    field!("labels", 4, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("port_mappings", 7, Repeated, Kind::Message(&MESOS__V1__NETWORKINFO__PORTMAPPING), None, false),
] };
wire_message!(super::v1::NetworkInfo, "mesos.v1.NetworkInfo", MESOS__V1__NETWORKINFO);
static MESOS__V1__NETWORKINFO__IPADDRESS: Message = Message { name: "IPAddress", size: size_of::<super::v1::network_info::IpAddress>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("protocol", 1, Optional, Kind::Enum(&MESOS__V1__NETWORKINFO__PROTOCOL), Some("\"IPv4\""), false),
    field!("ip_address", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::network_info::IpAddress, "mesos.v1.NetworkInfo.IPAddress", MESOS__V1__NETWORKINFO__IPADDRESS);
static MESOS__V1__NETWORKINFO__PORTMAPPING: Message = Message { name: "PortMapping", size: size_of::<super::v1::network_info::PortMapping>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("host_port", 1, Required, Kind::Uint32, None, false),
    field!("container_port", 2, Required, Kind::Uint32, None, false),
    field!("protocol", 3, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::network_info::PortMapping, "mesos.v1.NetworkInfo.PortMapping", MESOS__V1__NETWORKINFO__PORTMAPPING);
static MESOS__V1__OFFER: Message = Message { name: "Offer", size: size_of::<super::v1::Offer>(), has_maps: false, required: 15, by_number: &[255, 0, 1, 2, 3, 6, 8, 7, 4, 9, 10, 5], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("agent_id", 3, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("hostname", 4, Required, Kind::String, None, false),
    field!("url", 8, Optional, Kind::Message(&MESOS__V1__URL), None, false),
    field!("domain", 11, Optional, Kind::Message(&MESOS__V1__DOMAININFO), None, false),
    field!("resources", 5, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("attributes", 7, Repeated, Kind::Message(&MESOS__V1__ATTRIBUTE), None, false),
    field!("executor_ids", 6, Repeated, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("unavailability", 9, Optional, Kind::Message(&MESOS__V1__UNAVAILABILITY), None, false),
    field!("allocation_info", 10, Optional, Kind::Message(&MESOS__V1__RESOURCE__ALLOCATIONINFO), None, false),
] };
wire_message!(super::v1::Offer, "mesos.v1.Offer", MESOS__V1__OFFER);
static MESOS__V1__OFFER__OPERATION: Message = Message { name: "Operation", size: size_of::<super::v1::offer::Operation>(), has_maps: true, required: 0, by_number: &[255, 0, 2, 4, 5, 6, 7, 3, 255, 255, 255, 255, 1, 8, 9, 10, 11], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__OFFER__OPERATION__TYPE), None, false),
    field!("id", 12, Optional, Kind::Message(&MESOS__V1__OPERATIONID), None, false),
    field!("launch", 2, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__LAUNCH), None, false),
    field!("launch_group", 7, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__LAUNCHGROUP), None, false),
    field!("reserve", 3, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__RESERVE), None, false),
    field!("unreserve", 4, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__UNRESERVE), None, false),
    field!("create", 5, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__CREATE), None, false),
    field!("destroy", 6, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__DESTROY), None, false),
    field!("grow_volume", 13, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__GROWVOLUME), None, false),
    field!("shrink_volume", 14, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__SHRINKVOLUME), None, false),
    field!("create_disk", 15, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__CREATEDISK), None, false),
    field!("destroy_disk", 16, Optional, Kind::Message(&MESOS__V1__OFFER__OPERATION__DESTROYDISK), None, false),
] };
wire_message!(super::v1::offer::Operation, "mesos.v1.Offer.Operation", MESOS__V1__OFFER__OPERATION);
static MESOS__V1__OFFER__OPERATION__CREATE: Message = Message { name: "Create", size: size_of::<super::v1::offer::operation::Create>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("volumes", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::Create, "mesos.v1.Offer.Operation.Create", MESOS__V1__OFFER__OPERATION__CREATE);
static MESOS__V1__OFFER__OPERATION__CREATEDISK: Message = Message { name: "CreateDisk", size: size_of::<super::v1::offer::operation::CreateDisk>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("source", 1, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("target_type", 2, Required, Kind::Enum(&MESOS__V1__RESOURCE__DISKINFO__SOURCE__TYPE), None, false),
    field!("target_profile", 3, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::offer::operation::CreateDisk, "mesos.v1.Offer.Operation.CreateDisk", MESOS__V1__OFFER__OPERATION__CREATEDISK);
static MESOS__V1__OFFER__OPERATION__DESTROY: Message = Message { name: "Destroy", size: size_of::<super::v1::offer::operation::Destroy>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("volumes", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::Destroy, "mesos.v1.Offer.Operation.Destroy", MESOS__V1__OFFER__OPERATION__DESTROY);
static MESOS__V1__OFFER__OPERATION__DESTROYDISK: Message = Message { name: "DestroyDisk", size: size_of::<super::v1::offer::operation::DestroyDisk>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("source", 1, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::DestroyDisk, "mesos.v1.Offer.Operation.DestroyDisk", MESOS__V1__OFFER__OPERATION__DESTROYDISK);
static MESOS__V1__OFFER__OPERATION__GROWVOLUME: Message = Message { name: "GrowVolume", size: size_of::<super::v1::offer::operation::GrowVolume>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("volume", 1, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("addition", 2, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::GrowVolume, "mesos.v1.Offer.Operation.GrowVolume", MESOS__V1__OFFER__OPERATION__GROWVOLUME);
static MESOS__V1__OFFER__OPERATION__LAUNCH: Message = Message { name: "Launch", size: size_of::<super::v1::offer::operation::Launch>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("task_infos", 1, Repeated, Kind::Message(&MESOS__V1__TASKINFO), None, false),
] };
wire_message!(super::v1::offer::operation::Launch, "mesos.v1.Offer.Operation.Launch", MESOS__V1__OFFER__OPERATION__LAUNCH);
static MESOS__V1__OFFER__OPERATION__LAUNCHGROUP: Message = Message { name: "LaunchGroup", size: size_of::<super::v1::offer::operation::LaunchGroup>(), has_maps: true, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("executor", 1, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("task_group", 2, Required, Kind::Message(&MESOS__V1__TASKGROUPINFO), None, false),
] };
wire_message!(super::v1::offer::operation::LaunchGroup, "mesos.v1.Offer.Operation.LaunchGroup", MESOS__V1__OFFER__OPERATION__LAUNCHGROUP);
static MESOS__V1__OFFER__OPERATION__RESERVE: Message = Message { name: "Reserve", size: size_of::<super::v1::offer::operation::Reserve>(), has_maps: false, required: 0, by_number: &[255, 1, 0], fields: &[
    field!("source", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("resources", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::Reserve, "mesos.v1.Offer.Operation.Reserve", MESOS__V1__OFFER__OPERATION__RESERVE);
static MESOS__V1__OFFER__OPERATION__SHRINKVOLUME: Message = Message { name: "ShrinkVolume", size: size_of::<super::v1::offer::operation::ShrinkVolume>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("volume", 1, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("subtract", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
wire_message!(super::v1::offer::operation::ShrinkVolume, "mesos.v1.Offer.Operation.ShrinkVolume", MESOS__V1__OFFER__OPERATION__SHRINKVOLUME);
static MESOS__V1__OFFER__OPERATION__UNRESERVE: Message = Message { name: "Unreserve", size: size_of::<super::v1::offer::operation::Unreserve>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("resources", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::offer::operation::Unreserve, "mesos.v1.Offer.Operation.Unreserve", MESOS__V1__OFFER__OPERATION__UNRESERVE);
static MESOS__V1__OFFERFILTERS: Message = Message { name: "OfferFilters", size: size_of::<super::v1::OfferFilters>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("min_allocatable_resources", 1, Optional, Kind::Message(&MESOS__V1__OFFERFILTERS__MINALLOCATABLERESOURCES), None, false),
] };
wire_message!(super::v1::OfferFilters, "mesos.v1.OfferFilters", MESOS__V1__OFFERFILTERS);
static MESOS__V1__OFFERFILTERS__MINALLOCATABLERESOURCES: Message = Message { name: "MinAllocatableResources", size: size_of::<super::v1::offer_filters::MinAllocatableResources>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("quantities", 1, Repeated, Kind::Message(&MESOS__V1__OFFERFILTERS__RESOURCEQUANTITIES), None, false),
] };
wire_message!(super::v1::offer_filters::MinAllocatableResources, "mesos.v1.OfferFilters.MinAllocatableResources", MESOS__V1__OFFERFILTERS__MINALLOCATABLERESOURCES);
static MESOS__V1__OFFERFILTERS__RESOURCEQUANTITIES: Message = Message { name: "ResourceQuantities", size: size_of::<super::v1::offer_filters::ResourceQuantities>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("quantities", 1, Map, Kind::Message(&MESOS__V1__OFFERFILTERS__RESOURCEQUANTITIES__QUANTITIESENTRY), None, false),
] };
wire_message!(super::v1::offer_filters::ResourceQuantities, "mesos.v1.OfferFilters.ResourceQuantities", MESOS__V1__OFFERFILTERS__RESOURCEQUANTITIES);
static MESOS__V1__OFFERFILTERS__RESOURCEQUANTITIES__QUANTITIESENTRY: Message = Message { name: "QuantitiesEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__OFFERID: Message = Message { name: "OfferID", size: size_of::<super::v1::OfferId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::OfferId, "mesos.v1.OfferID", MESOS__V1__OFFERID);
static MESOS__V1__OPERATION: Message = Message { name: "Operation", size: size_of::<super::v1::Operation>(), has_maps: true, required: 44, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("agent_id", 2, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("info", 3, Required, Kind::Message(&MESOS__V1__OFFER__OPERATION), None, false),
    field!("latest_status", 4, Required, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
    field!("statuses", 5, Repeated, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
    field!("uuid", 6, Required, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::Operation, "mesos.v1.Operation", MESOS__V1__OPERATION);
static MESOS__V1__OPERATIONID: Message = Message { name: "OperationID", size: size_of::<super::v1::OperationId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::OperationId, "mesos.v1.OperationID", MESOS__V1__OPERATIONID);
static MESOS__V1__OPERATIONSTATUS: Message = Message { name: "OperationStatus", size: size_of::<super::v1::OperationStatus>(), has_maps: false, required: 2, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("operation_id", 1, Optional, Kind::Message(&MESOS__V1__OPERATIONID), None, false),
    field!("state", 2, Required, Kind::Enum(&MESOS__V1__OPERATIONSTATE), None, false),
    field!("message", 3, Optional, Kind::String, None, false),
    field!("converted_resources", 4, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("uuid", 5, Optional, Kind::Message(&MESOS__V1__UUID), None, false),
    field!("agent_id", 6, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resource_provider_id", 7, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
] };
wire_message!(super::v1::OperationStatus, "mesos.v1.OperationStatus", MESOS__V1__OPERATIONSTATUS);
static MESOS__V1__PARAMETER: Message = Message { name: "Parameter", size: size_of::<super::v1::Parameter>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Required, Kind::String, None, false),
    field!("value", 2, Required, Kind::String, None, false),
] };
wire_message!(super::v1::Parameter, "mesos.v1.Parameter", MESOS__V1__PARAMETER);
static MESOS__V1__PARAMETERS: Message = Message { name: "Parameters", size: size_of::<super::v1::Parameters>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("parameter", 1, Repeated, Kind::Message(&MESOS__V1__PARAMETER), None, false),
] };
wire_message!(super::v1::Parameters, "mesos.v1.Parameters", MESOS__V1__PARAMETERS);
static MESOS__V1__PERFSTATISTICS: Message = Message { name: "PerfStatistics", size: size_of::<super::v1::PerfStatistics>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35, 36, 37, 38, 39, 40, 41, 42, 43, 44, 45, 46, 47, 48, 49, 50, 51, 52], fields: &[
    field!("timestamp", 1, Required, Kind::Double, None, false),
    field!("duration", 2, Required, Kind::Double, None, false),
    field!("cycles", 3, Optional, Kind::Uint64, None, false),
    field!("stalled_cycles_frontend", 4, Optional, Kind::Uint64, None, false),
    field!("stalled_cycles_backend", 5, Optional, Kind::Uint64, None, false),
    field!("instructions", 6, Optional, Kind::Uint64, None, false),
    field!("cache_references", 7, Optional, Kind::Uint64, None, false),
    field!("cache_misses", 8, Optional, Kind::Uint64, None, false),
    field!("branches", 9, Optional, Kind::Uint64, None, false),
    field!("branch_misses", 10, Optional, Kind::Uint64, None, false),
    field!("bus_cycles", 11, Optional, Kind::Uint64, None, false),
    field!("ref_cycles", 12, Optional, Kind::Uint64, None, false),
    field!("cpu_clock", 13, Optional, Kind::Double, None, false),
    field!("task_clock", 14, Optional, Kind::Double, None, false),
    field!("page_faults", 15, Optional, Kind::Uint64, None, false),
    field!("minor_faults", 16, Optional, Kind::Uint64, None, false),
    field!("major_faults", 17, Optional, Kind::Uint64, None, false),
    field!("context_switches", 18, Optional, Kind::Uint64, None, false),
    field!("cpu_migrations", 19, Optional, Kind::Uint64, None, false),
    field!("alignment_faults", 20, Optional, Kind::Uint64, None, false),
    field!("emulation_faults", 21, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_loads", 22, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_load_misses", 23, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_stores", 24, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_store_misses", 25, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_prefetches", 26, Optional, Kind::Uint64, None, false),
    field!("l1_dcache_prefetch_misses", 27, Optional, Kind::Uint64, None, false),
    field!("l1_icache_loads", 28, Optional, Kind::Uint64, None, false),
    field!("l1_icache_load_misses", 29, Optional, Kind::Uint64, None, false),
    field!("l1_icache_prefetches", 30, Optional, Kind::Uint64, None, false),
    field!("l1_icache_prefetch_misses", 31, Optional, Kind::Uint64, None, false),
    field!("llc_loads", 32, Optional, Kind::Uint64, None, false),
    field!("llc_load_misses", 33, Optional, Kind::Uint64, None, false),
    field!("llc_stores", 34, Optional, Kind::Uint64, None, false),
    field!("llc_store_misses", 35, Optional, Kind::Uint64, None, false),
    field!("llc_prefetches", 36, Optional, Kind::Uint64, None, false),
    field!("llc_prefetch_misses", 37, Optional, Kind::Uint64, None, false),
    field!("dtlb_loads", 38, Optional, Kind::Uint64, None, false),
    field!("dtlb_load_misses", 39, Optional, Kind::Uint64, None, false),
    field!("dtlb_stores", 40, Optional, Kind::Uint64, None, false),
    field!("dtlb_store_misses", 41, Optional, Kind::Uint64, None, false),
    field!("dtlb_prefetches", 42, Optional, Kind::Uint64, None, false),
    field!("dtlb_prefetch_misses", 43, Optional, Kind::Uint64, None, false),
    field!("itlb_loads", 44, Optional, Kind::Uint64, None, false),
    field!("itlb_load_misses", 45, Optional, Kind::Uint64, None, false),
    field!("branch_loads", 46, Optional, Kind::Uint64, None, false),
    field!("branch_load_misses", 47, Optional, Kind::Uint64, None, false),
    field!("node_loads", 48, Optional, Kind::Uint64, None, false),
    field!("node_load_misses", 49, Optional, Kind::Uint64, None, false),
    field!("node_stores", 50, Optional, Kind::Uint64, None, false),
    field!("node_store_misses", 51, Optional, Kind::Uint64, None, false),
    field!("node_prefetches", 52, Optional, Kind::Uint64, None, false),
    field!("node_prefetch_misses", 53, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::PerfStatistics, "mesos.v1.PerfStatistics", MESOS__V1__PERFSTATISTICS);
static MESOS__V1__PORT: Message = Message { name: "Port", size: size_of::<super::v1::Port>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("number", 1, Required, Kind::Uint32, None, false),
    field!("name", 2, Optional, Kind::String, None, false),
    field!("protocol", 3, Optional, Kind::String, None, false),
    field!("visibility", 4, Optional, Kind::Enum(&MESOS__V1__DISCOVERYINFO__VISIBILITY), None, false),
    field!("labels", 5, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::Port, "mesos.v1.Port", MESOS__V1__PORT);
static MESOS__V1__PORTS: Message = Message { name: "Ports", size: size_of::<super::v1::Ports>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("ports", 1, Repeated, Kind::Message(&MESOS__V1__PORT), None, false),
] };
wire_message!(super::v1::Ports, "mesos.v1.Ports", MESOS__V1__PORTS);
static MESOS__V1__RLIMITINFO: Message = Message { name: "RLimitInfo", size: size_of::<super::v1::RLimitInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("rlimits", 1, Repeated, Kind::Message(&MESOS__V1__RLIMITINFO__RLIMIT), None, false),
] };
wire_message!(super::v1::RLimitInfo, "mesos.v1.RLimitInfo", MESOS__V1__RLIMITINFO);
static MESOS__V1__RLIMITINFO__RLIMIT: Message = Message { name: "RLimit", size: size_of::<super::v1::r_limit_info::RLimit>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__RLIMITINFO__RLIMIT__TYPE), None, false),
    field!("hard", 2, Optional, Kind::Uint64, None, false),
    field!("soft", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::r_limit_info::RLimit, "mesos.v1.RLimitInfo.RLimit", MESOS__V1__RLIMITINFO__RLIMIT);
static MESOS__V1__RATELIMIT: Message = Message { name: "RateLimit", size: size_of::<super::v1::RateLimit>(), has_maps: false, required: 2, by_number: &[255, 0, 1, 2], fields: &[
    field!("qps", 1, Optional, Kind::Double, None, false),
    field!("principal", 2, Required, Kind::String, None, false),
    field!("capacity", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::RateLimit, "mesos.v1.RateLimit", MESOS__V1__RATELIMIT);
static MESOS__V1__RATELIMITS: Message = Message { name: "RateLimits", size: size_of::<super::v1::RateLimits>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("limits", 1, Repeated, Kind::Message(&MESOS__V1__RATELIMIT), None, false),
    field!("aggregate_default_qps", 2, Optional, Kind::Double, None, false),
    field!("aggregate_default_capacity", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::RateLimits, "mesos.v1.RateLimits", MESOS__V1__RATELIMITS);
static MESOS__V1__REQUEST: Message = Message { name: "Request", size: size_of::<super::v1::Request>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::Request, "mesos.v1.Request", MESOS__V1__REQUEST);
static MESOS__V1__RESOURCE: Message = Message { name: "Resource", size: size_of::<super::v1::Resource>(), has_maps: false, required: 6, by_number: &[255, 1, 2, 3, 4, 5, 6, 10, 8, 11, 12, 7, 0, 9], fields: &[
    field!("provider_id", 12, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
    field!("name", 1, Required, Kind::String, None, false),
    field!("type", 2, Required, Kind::Enum(&MESOS__V1__VALUE__TYPE), None, false),
    field!("scalar", 3, Optional, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
    field!("ranges", 4, Optional, Kind::Message(&MESOS__V1__VALUE__RANGES), None, false),
    field!("set", 5, Optional, Kind::Message(&MESOS__V1__VALUE__SET), None, false),
    field!("role", 6, Optional, Kind::String, None, false),
    field!("allocation_info", 11, Optional, Kind::Message(&MESOS__V1__RESOURCE__ALLOCATIONINFO), None, false),
    field!("reservation", 8, Optional, Kind::Message(&MESOS__V1__RESOURCE__RESERVATIONINFO), None, false),
    field!("reservations", 13, Repeated, Kind::Message(&MESOS__V1__RESOURCE__RESERVATIONINFO), None, false),
    field!("disk", 7, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO), None, false),
    field!("revocable", 9, Optional, Kind::Message(&MESOS__V1__RESOURCE__REVOCABLEINFO), None, false),
    field!("shared", 10, Optional, Kind::Message(&MESOS__V1__RESOURCE__SHAREDINFO), None, false),
] };
wire_message!(super::v1::Resource, "mesos.v1.Resource", MESOS__V1__RESOURCE);
static MESOS__V1__RESOURCE__ALLOCATIONINFO: Message = Message { name: "AllocationInfo", size: size_of::<super::v1::resource::AllocationInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("role", 1, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::resource::AllocationInfo, "mesos.v1.Resource.AllocationInfo", MESOS__V1__RESOURCE__ALLOCATIONINFO);
static MESOS__V1__RESOURCE__DISKINFO: Message = Message { name: "DiskInfo", size: size_of::<super::v1::resource::DiskInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("persistence", 1, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__PERSISTENCE), None, false),
    field!("volume", 2, Optional, Kind::Message(&MESOS__V1__VOLUME), None, false),
    field!("source", 3, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__SOURCE), None, false),
] };
wire_message!(super::v1::resource::DiskInfo, "mesos.v1.Resource.DiskInfo", MESOS__V1__RESOURCE__DISKINFO);
static MESOS__V1__RESOURCE__DISKINFO__PERSISTENCE: Message = Message { name: "Persistence", size: size_of::<super::v1::resource::disk_info::Persistence>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("principal", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::resource::disk_info::Persistence, "mesos.v1.Resource.DiskInfo.Persistence", MESOS__V1__RESOURCE__DISKINFO__PERSISTENCE);
static MESOS__V1__RESOURCE__DISKINFO__SOURCE: Message = Message { name: "Source", size: size_of::<super::v1::resource::disk_info::Source>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 4, 5, 6, 3], fields: &[
    field!("type", 1, Required, Kind::Enum(&MESOS__V1__RESOURCE__DISKINFO__SOURCE__TYPE), None, false),
    field!("path", 2, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__SOURCE__PATH), None, false),
    field!("mount", 3, Optional, Kind::Message(&MESOS__V1__RESOURCE__DISKINFO__SOURCE__MOUNT), None, false),
    field!("vendor", 7, Optional, Kind::String, None, false),
    field!("id", 4, Optional, Kind::String, None, false),
    field!("metadata", 5, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("profile", 6, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::resource::disk_info::Source, "mesos.v1.Resource.DiskInfo.Source", MESOS__V1__RESOURCE__DISKINFO__SOURCE);
static MESOS__V1__RESOURCE__DISKINFO__SOURCE__MOUNT: Message = Message { name: "Mount", size: size_of::<super::v1::resource::disk_info::source::Mount>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("root", 1, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::resource::disk_info::source::Mount, "mesos.v1.Resource.DiskInfo.Source.Mount", MESOS__V1__RESOURCE__DISKINFO__SOURCE__MOUNT);
static MESOS__V1__RESOURCE__DISKINFO__SOURCE__PATH: Message = Message { name: "Path", size: size_of::<super::v1::resource::disk_info::source::Path>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("root", 1, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::resource::disk_info::source::Path, "mesos.v1.Resource.DiskInfo.Source.Path", MESOS__V1__RESOURCE__DISKINFO__SOURCE__PATH);
static MESOS__V1__RESOURCE__RESERVATIONINFO: Message = Message { name: "ReservationInfo", size: size_of::<super::v1::resource::ReservationInfo>(), has_maps: false, required: 0, by_number: &[255, 2, 3, 1, 0], fields: &[
    field!("type", 4, Optional, Kind::Enum(&MESOS__V1__RESOURCE__RESERVATIONINFO__TYPE), None, false),
    field!("role", 3, Optional, Kind::String, None, false),
    field!("principal", 1, Optional, Kind::String, None, false),
    field!("labels", 2, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::resource::ReservationInfo, "mesos.v1.Resource.ReservationInfo", MESOS__V1__RESOURCE__RESERVATIONINFO);
static MESOS__V1__RESOURCE__REVOCABLEINFO: Message = Message { name: "RevocableInfo", size: size_of::<super::v1::resource::RevocableInfo>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::resource::RevocableInfo, "mesos.v1.Resource.RevocableInfo", MESOS__V1__RESOURCE__REVOCABLEINFO);
static MESOS__V1__RESOURCE__SHAREDINFO: Message = Message { name: "SharedInfo", size: size_of::<super::v1::resource::SharedInfo>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::resource::SharedInfo, "mesos.v1.Resource.SharedInfo", MESOS__V1__RESOURCE__SHAREDINFO);
static MESOS__V1__RESOURCEPROVIDERID: Message = Message { name: "ResourceProviderID", size: size_of::<super::v1::ResourceProviderId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::ResourceProviderId, "mesos.v1.ResourceProviderID", MESOS__V1__RESOURCEPROVIDERID);
static MESOS__V1__RESOURCEPROVIDERINFO: Message = Message { name: "ResourceProviderInfo", size: size_of::<super::v1::ResourceProviderInfo>(), has_maps: false, required: 12, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("id", 1, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
    field!("attributes", 2, Repeated, Kind::Message(&MESOS__V1__ATTRIBUTE), None, false),
    field!("type", 3, Required, Kind::String, None, false),
    field!("name", 4, Required, Kind::String, None, false),
    field!("default_reservations", 5, Repeated, Kind::Message(&MESOS__V1__RESOURCE__RESERVATIONINFO), None, false),
    field!("storage", 6, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERINFO__STORAGE), None, false),
] };
wire_message!(super::v1::ResourceProviderInfo, "mesos.v1.ResourceProviderInfo", MESOS__V1__RESOURCEPROVIDERINFO);
static MESOS__V1__RESOURCEPROVIDERINFO__STORAGE: Message = Message { name: "Storage", size: size_of::<super::v1::resource_provider_info::Storage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("plugin", 1, Required, Kind::Message(&MESOS__V1__CSIPLUGININFO), None, false),
    field!("reconciliation_interval_seconds", 2, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::resource_provider_info::Storage, "mesos.v1.ResourceProviderInfo.Storage", MESOS__V1__RESOURCEPROVIDERINFO__STORAGE);
static MESOS__V1__RESOURCESTATISTICS: Message = Message { name: "ResourceStatistics", size: size_of::<super::v1::ResourceStatistics>(), has_maps: false, required: 1, by_number: &[255, 0, 3, 4, 5, 19, 14, 7, 8, 9, 16, 17, 20, 30, 31, 32, 33, 34, 35, 36, 37, 38, 47, 48, 49, 50, 26, 27, 51, 52, 1, 2, 23, 24, 25, 53, 10, 11, 15, 18, 21, 22, 54, 28, 29, 6, 39, 40, 41, 42, 43, 44, 12, 13, 45, 46], fields: &[
    field!("timestamp", 1, Required, Kind::Double, None, false),
    field!("processes", 30, Optional, Kind::Uint32, None, false),
    field!("threads", 31, Optional, Kind::Uint32, None, false),
    field!("cpus_user_time_secs", 2, Optional, Kind::Double, None, false),
    field!("cpus_system_time_secs", 3, Optional, Kind::Double, None, false),
    field!("cpus_limit", 4, Optional, Kind::Double, None, false),
    field!("cpus_soft_limit", 45, Optional, Kind::Double, None, false),
    field!("cpus_nr_periods", 7, Optional, Kind::Uint32, None, false),
    field!("cpus_nr_throttled", 8, Optional, Kind::Uint32, None, false),
    field!("cpus_throttled_time_secs", 9, Optional, Kind::Double, None, false),
    field!("mem_total_bytes", 36, Optional, Kind::Uint64, None, false),
    field!("mem_total_memsw_bytes", 37, Optional, Kind::Uint64, None, false),
    field!("mem_kmem_usage_bytes", 52, Optional, Kind::Uint64, None, false),
    field!("mem_kmem_tcp_usage_bytes", 53, Optional, Kind::Uint64, None, false),
    field!("mem_limit_bytes", 6, Optional, Kind::Uint64, None, false),
    field!("mem_soft_limit_bytes", 38, Optional, Kind::Uint64, None, false),
    field!("mem_file_bytes", 10, Optional, Kind::Uint64, None, false),
    field!("mem_anon_bytes", 11, Optional, Kind::Uint64, None, false),
    field!("mem_cache_bytes", 39, Optional, Kind::Uint64, None, false),
    field!("mem_rss_bytes", 5, Optional, Kind::Uint64, None, false),
    field!("mem_mapped_file_bytes", 12, Optional, Kind::Uint64, None, false),
    field!("mem_swap_bytes", 40, Optional, Kind::Uint64, None, false),
    field!("mem_unevictable_bytes", 41, Optional, Kind::Uint64, None, false),
    field!("mem_low_pressure_counter", 32, Optional, Kind::Uint64, None, false),
    field!("mem_medium_pressure_counter", 33, Optional, Kind::Uint64, None, false),
    field!("mem_critical_pressure_counter", 34, Optional, Kind::Uint64, None, false),
    field!("disk_limit_bytes", 26, Optional, Kind::Uint64, None, false),
    field!("disk_used_bytes", 27, Optional, Kind::Uint64, None, false),
    field!("disk_statistics", 43, Repeated, Kind::Message(&MESOS__V1__DISKSTATISTICS), None, false),
    field!("blkio_statistics", 44, Optional, Kind::Message(&MESOS__V1__CGROUPINFO__BLKIO__STATISTICS), None, false),
    field!("perf", 13, Optional, Kind::Message(&MESOS__V1__PERFSTATISTICS), None, false),
    field!("net_rx_packets", 14, Optional, Kind::Uint64, None, false),
    field!("net_rx_bytes", 15, Optional, Kind::Uint64, None, false),
    field!("net_rx_errors", 16, Optional, Kind::Uint64, None, false),
    field!("net_rx_dropped", 17, Optional, Kind::Uint64, None, false),
    field!("net_tx_packets", 18, Optional, Kind::Uint64, None, false),
    field!("net_tx_bytes", 19, Optional, Kind::Uint64, None, false),
    field!("net_tx_errors", 20, Optional, Kind::Uint64, None, false),
    field!("net_tx_dropped", 21, Optional, Kind::Uint64, None, false),
    field!("net_tx_rate_limit", 46, Optional, Kind::Uint64, None, false),
    field!("net_tx_burst_rate_limit", 47, Optional, Kind::Uint64, None, false),
    field!("net_tx_burst_size", 48, Optional, Kind::Uint64, None, false),
    field!("net_rx_rate_limit", 49, Optional, Kind::Uint64, None, false),
    field!("net_rx_burst_rate_limit", 50, Optional, Kind::Uint64, None, false),
    field!("net_rx_burst_size", 51, Optional, Kind::Uint64, None, false),
    field!("net_rate_statistics", 54, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATESTATISTICS), None, false),
    field!("net_ephemeral_ports", 55, Optional, Kind::Message(&MESOS__V1__VALUE__RANGE), None, false),
    field!("net_tcp_rtt_microsecs_p50", 22, Optional, Kind::Double, None, false),
    field!("net_tcp_rtt_microsecs_p90", 23, Optional, Kind::Double, None, false),
    field!("net_tcp_rtt_microsecs_p95", 24, Optional, Kind::Double, None, false),
    field!("net_tcp_rtt_microsecs_p99", 25, Optional, Kind::Double, None, false),
    field!("net_tcp_active_connections", 28, Optional, Kind::Double, None, false),
    field!("net_tcp_time_wait_connections", 29, Optional, Kind::Double, None, false),
    field!("net_traffic_control_statistics", 35, Repeated, Kind::Message(&MESOS__V1__TRAFFICCONTROLSTATISTICS), None, false),
    field!("net_snmp_statistics", 42, Optional, Kind::Message(&MESOS__V1__SNMPSTATISTICS), None, false),
] };
wire_message!(super::v1::ResourceStatistics, "mesos.v1.ResourceStatistics", MESOS__V1__RESOURCESTATISTICS);
static MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES: Message = Message { name: "RatePercentiles", size: size_of::<super::v1::resource_statistics::RatePercentiles>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8], fields: &[
    field!("min", 1, Optional, Kind::Uint64, None, false),
    field!("max", 2, Optional, Kind::Uint64, None, false),
    field!("p50", 3, Optional, Kind::Uint64, None, false),
    field!("p90", 4, Optional, Kind::Uint64, None, false),
    field!("p95", 5, Optional, Kind::Uint64, None, false),
    field!("p99", 6, Optional, Kind::Uint64, None, false),
    field!("p999", 7, Optional, Kind::Uint64, None, false),
    field!("p9999", 8, Optional, Kind::Uint64, None, false),
    field!("samples", 9, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::resource_statistics::RatePercentiles, "mesos.v1.ResourceStatistics.RatePercentiles", MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES);
static MESOS__V1__RESOURCESTATISTICS__RATESTATISTICS: Message = Message { name: "RateStatistics", size: size_of::<super::v1::resource_statistics::RateStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9], fields: &[
    field!("rx_rate", 1, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("rx_packet_rate", 2, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("rx_drop_rate", 3, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("rx_error_rate", 4, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("tx_rate", 5, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("tx_packet_rate", 6, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("tx_drop_rate", 7, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("tx_error_rate", 8, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS__RATEPERCENTILES), None, false),
    field!("sampling_window_secs", 9, Optional, Kind::Double, None, false),
    field!("sampling_interval_secs", 10, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::resource_statistics::RateStatistics, "mesos.v1.ResourceStatistics.RateStatistics", MESOS__V1__RESOURCESTATISTICS__RATESTATISTICS);
static MESOS__V1__RESOURCEUSAGE: Message = Message { name: "ResourceUsage", size: size_of::<super::v1::ResourceUsage>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("executors", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCEUSAGE__EXECUTOR), None, false),
    field!("total", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::ResourceUsage, "mesos.v1.ResourceUsage", MESOS__V1__RESOURCEUSAGE);
static MESOS__V1__RESOURCEUSAGE__EXECUTOR: Message = Message { name: "Executor", size: size_of::<super::v1::resource_usage::Executor>(), has_maps: false, required: 9, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("executor_info", 1, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("allocated", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("statistics", 3, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS), None, false),
    field!("container_id", 4, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("tasks", 5, Repeated, Kind::Message(&MESOS__V1__RESOURCEUSAGE__EXECUTOR__TASK), None, false),
] };
wire_message!(super::v1::resource_usage::Executor, "mesos.v1.ResourceUsage.Executor", MESOS__V1__RESOURCEUSAGE__EXECUTOR);
static MESOS__V1__RESOURCEUSAGE__EXECUTOR__TASK: Message = Message { name: "Task", size: size_of::<super::v1::resource_usage::executor::Task>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("id", 2, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("resources", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("labels", 4, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
] };
wire_message!(super::v1::resource_usage::executor::Task, "mesos.v1.ResourceUsage.Executor.Task", MESOS__V1__RESOURCEUSAGE__EXECUTOR__TASK);
static MESOS__V1__ROLE: Message = Message { name: "Role", size: size_of::<super::v1::Role>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("weight", 2, Required, Kind::Double, None, false),
    field!("frameworks", 3, Repeated, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("resources", 4, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::Role, "mesos.v1.Role", MESOS__V1__ROLE);
static MESOS__V1__SNMPSTATISTICS: Message = Message { name: "SNMPStatistics", size: size_of::<super::v1::SnmpStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("ip_stats", 1, Optional, Kind::Message(&MESOS__V1__IPSTATISTICS), None, false),
    field!("icmp_stats", 2, Optional, Kind::Message(&MESOS__V1__ICMPSTATISTICS), None, false),
    field!("tcp_stats", 3, Optional, Kind::Message(&MESOS__V1__TCPSTATISTICS), None, false),
    field!("udp_stats", 4, Optional, Kind::Message(&MESOS__V1__UDPSTATISTICS), None, false),
] };
wire_message!(super::v1::SnmpStatistics, "mesos.v1.SNMPStatistics", MESOS__V1__SNMPSTATISTICS);
static MESOS__V1__SECCOMPINFO: Message = Message { name: "SeccompInfo", size: size_of::<super::v1::SeccompInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("profile_name", 1, Optional, Kind::String, None, false),
    field!("unconfined", 2, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::SeccompInfo, "mesos.v1.SeccompInfo", MESOS__V1__SECCOMPINFO);
static MESOS__V1__SECRET: Message = Message { name: "Secret", size: size_of::<super::v1::Secret>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__SECRET__TYPE), None, false),
    field!("reference", 2, Optional, Kind::Message(&MESOS__V1__SECRET__REFERENCE), None, false),
    field!("value", 3, Optional, Kind::Message(&MESOS__V1__SECRET__VALUE), None, false),
] };
wire_message!(super::v1::Secret, "mesos.v1.Secret", MESOS__V1__SECRET);
static MESOS__V1__SECRET__REFERENCE: Message = Message { name: "Reference", size: size_of::<super::v1::secret::Reference>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("key", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::secret::Reference, "mesos.v1.Secret.Reference", MESOS__V1__SECRET__REFERENCE);
static MESOS__V1__SECRET__VALUE: Message = Message { name: "Value", size: size_of::<super::v1::secret::Value>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("data", 1, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::secret::Value, "mesos.v1.Secret.Value", MESOS__V1__SECRET__VALUE);
static MESOS__V1__TTYINFO: Message = Message { name: "TTYInfo", size: size_of::<super::v1::TtyInfo>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("window_size", 1, Optional, Kind::Message(&MESOS__V1__TTYINFO__WINDOWSIZE), None, false),
] };
wire_message!(super::v1::TtyInfo, "mesos.v1.TTYInfo", MESOS__V1__TTYINFO);
static MESOS__V1__TTYINFO__WINDOWSIZE: Message = Message { name: "WindowSize", size: size_of::<super::v1::tty_info::WindowSize>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("rows", 1, Required, Kind::Uint32, None, false),
    field!("columns", 2, Required, Kind::Uint32, None, false),
] };
wire_message!(super::v1::tty_info::WindowSize, "mesos.v1.TTYInfo.WindowSize", MESOS__V1__TTYINFO__WINDOWSIZE);
static MESOS__V1__TASK: Message = Message { name: "Task", size: size_of::<super::v1::Task>(), has_maps: true, required: 55, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 15, 13, 14, 16], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("task_id", 2, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("framework_id", 3, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 4, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("agent_id", 5, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("state", 6, Required, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
    field!("resources", 7, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("statuses", 8, Repeated, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
    field!("status_update_state", 9, Optional, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
    field!("status_update_uuid", 10, Optional, Kind::Bytes, None, false),
    field!("labels", 11, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("discovery", 12, Optional, Kind::Message(&MESOS__V1__DISCOVERYINFO), None, false),
    field!("container", 13, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
    field!("health_check", 15, Optional, Kind::Message(&MESOS__V1__HEALTHCHECK), None, false),
    field!("kill_policy", 16, Optional, Kind::Message(&MESOS__V1__KILLPOLICY), None, false),
    field!("user", 14, Optional, Kind::String, None, false),
    field!("limits", 17, Map, Kind::Message(&MESOS__V1__TASK__LIMITSENTRY), None, false),
] };
wire_message!(super::v1::Task, "mesos.v1.Task", MESOS__V1__TASK);
static MESOS__V1__TASK__LIMITSENTRY: Message = Message { name: "LimitsEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__TASKGROUPINFO: Message = Message { name: "TaskGroupInfo", size: size_of::<super::v1::TaskGroupInfo>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("tasks", 1, Repeated, Kind::Message(&MESOS__V1__TASKINFO), None, false),
] };
wire_message!(super::v1::TaskGroupInfo, "mesos.v1.TaskGroupInfo", MESOS__V1__TASKGROUPINFO);
static MESOS__V1__TASKID: Message = Message { name: "TaskID", size: size_of::<super::v1::TaskId>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::TaskId, "mesos.v1.TaskID", MESOS__V1__TASKID);
static MESOS__V1__TASKINFO: Message = Message { name: "TaskInfo", size: size_of::<super::v1::TaskInfo>(), has_maps: true, required: 7, by_number: &[255, 0, 1, 2, 3, 4, 10, 5, 7, 6, 11, 12, 9, 8, 13, 14], fields: &[
    field!("name", 1, Required, Kind::String, None, false),
    field!("task_id", 2, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("agent_id", 3, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resources", 4, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("executor", 5, Optional, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("command", 7, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("container", 9, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
    field!("health_check", 8, Optional, Kind::Message(&MESOS__V1__HEALTHCHECK), None, false),
    field!("check", 13, Optional, Kind::Message(&MESOS__V1__CHECKINFO), None, false),
    field!("kill_policy", 12, Optional, Kind::Message(&MESOS__V1__KILLPOLICY), None, false),
    field!("data", 6, Optional, Kind::Bytes, None, false),
    field!("labels", 10, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("discovery", 11, Optional, Kind::Message(&MESOS__V1__DISCOVERYINFO), None, false),
    field!("max_completion_time", 14, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
    field!("limits", 15, Map, Kind::Message(&MESOS__V1__TASKINFO__LIMITSENTRY), None, false),
] };
wire_message!(super::v1::TaskInfo, "mesos.v1.TaskInfo", MESOS__V1__TASKINFO);
static MESOS__V1__TASKINFO__LIMITSENTRY: Message = Message { name: "LimitsEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__TASKRESOURCELIMITATION: Message = Message { name: "TaskResourceLimitation", size: size_of::<super::v1::TaskResourceLimitation>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("resources", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::TaskResourceLimitation, "mesos.v1.TaskResourceLimitation", MESOS__V1__TASKRESOURCELIMITATION);
static MESOS__V1__TASKSTATUS: Message = Message { name: "TaskStatus", size: size_of::<super::v1::TaskStatus>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 5, 2, 6, 8, 7, 10, 3, 4, 9, 12, 13, 14, 11, 15], fields: &[
    field!("task_id", 1, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("state", 2, Required, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
    field!("message", 4, Optional, Kind::String, None, false),
    field!("source", 9, Optional, Kind::Enum(&MESOS__V1__TASKSTATUS__SOURCE), None, false),
    field!("reason", 10, Optional, Kind::Enum(&MESOS__V1__TASKSTATUS__REASON), None, false),
    field!("data", 3, Optional, Kind::Bytes, None, false),
    field!("agent_id", 5, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("executor_id", 7, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("timestamp", 6, Optional, Kind::Double, None, false),
    field!("uuid", 11, Optional, Kind::Bytes, None, false),
    field!("healthy", 8, Optional, Kind::Bool, None, false),
    field!("check_status", 15, Optional, Kind::Message(&MESOS__V1__CHECKSTATUSINFO), None, false),
    field!("labels", 12, Optional, Kind::Message(&MESOS__V1__LABELS), None, false),
    field!("container_status", 13, Optional, Kind::Message(&MESOS__V1__CONTAINERSTATUS), None, false),
    field!("unreachable_time", 14, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("limitation", 16, Optional, Kind::Message(&MESOS__V1__TASKRESOURCELIMITATION), None, false),
] };
wire_message!(super::v1::TaskStatus, "mesos.v1.TaskStatus", MESOS__V1__TASKSTATUS);
static MESOS__V1__TCPSTATISTICS: Message = Message { name: "TcpStatistics", size: size_of::<super::v1::TcpStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14], fields: &[
    field!("RtoAlgorithm", 1, Optional, Kind::Int64, None, false),
    field!("RtoMin", 2, Optional, Kind::Int64, None, false),
    field!("RtoMax", 3, Optional, Kind::Int64, None, false),
    field!("MaxConn", 4, Optional, Kind::Int64, None, false),
    field!("ActiveOpens", 5, Optional, Kind::Int64, None, false),
    field!("PassiveOpens", 6, Optional, Kind::Int64, None, false),
    field!("AttemptFails", 7, Optional, Kind::Int64, None, false),
    field!("EstabResets", 8, Optional, Kind::Int64, None, false),
    field!("CurrEstab", 9, Optional, Kind::Int64, None, false),
    field!("InSegs", 10, Optional, Kind::Int64, None, false),
    field!("OutSegs", 11, Optional, Kind::Int64, None, false),
    field!("RetransSegs", 12, Optional, Kind::Int64, None, false),
    field!("InErrs", 13, Optional, Kind::Int64, None, false),
    field!("OutRsts", 14, Optional, Kind::Int64, None, false),
    field!("InCsumErrors", 15, Optional, Kind::Int64, None, false),
] };
wire_message!(super::v1::TcpStatistics, "mesos.v1.TcpStatistics", MESOS__V1__TCPSTATISTICS);
static MESOS__V1__TIMEINFO: Message = Message { name: "TimeInfo", size: size_of::<super::v1::TimeInfo>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("nanoseconds", 1, Required, Kind::Int64, None, false),
] };
wire_message!(super::v1::TimeInfo, "mesos.v1.TimeInfo", MESOS__V1__TIMEINFO);
static MESOS__V1__TRAFFICCONTROLSTATISTICS: Message = Message { name: "TrafficControlStatistics", size: size_of::<super::v1::TrafficControlStatistics>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9], fields: &[
    field!("id", 1, Required, Kind::String, None, false),
    field!("backlog", 2, Optional, Kind::Uint64, None, false),
    field!("bytes", 3, Optional, Kind::Uint64, None, false),
    field!("drops", 4, Optional, Kind::Uint64, None, false),
    field!("overlimits", 5, Optional, Kind::Uint64, None, false),
    field!("packets", 6, Optional, Kind::Uint64, None, false),
    field!("qlen", 7, Optional, Kind::Uint64, None, false),
    field!("ratebps", 8, Optional, Kind::Uint64, None, false),
    field!("ratepps", 9, Optional, Kind::Uint64, None, false),
    field!("requeues", 10, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::TrafficControlStatistics, "mesos.v1.TrafficControlStatistics", MESOS__V1__TRAFFICCONTROLSTATISTICS);
static MESOS__V1__URL: Message = Message { name: "URL", size: size_of::<super::v1::Url>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("scheme", 1, Required, Kind::String, None, false),
    field!("address", 2, Required, Kind::Message(&MESOS__V1__ADDRESS), None, false),
    field!("path", 3, Optional, Kind::String, None, false),
    field!("query", 4, Repeated, Kind::Message(&MESOS__V1__PARAMETER), None, false),
    field!("fragment", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::Url, "mesos.v1.URL", MESOS__V1__URL);
static MESOS__V1__UUID: Message = Message { name: "UUID", size: size_of::<super::v1::Uuid>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::Uuid, "mesos.v1.UUID", MESOS__V1__UUID);
static MESOS__V1__UDPSTATISTICS: Message = Message { name: "UdpStatistics", size: size_of::<super::v1::UdpStatistics>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7], fields: &[
    field!("InDatagrams", 1, Optional, Kind::Int64, None, false),
    field!("NoPorts", 2, Optional, Kind::Int64, None, false),
    field!("InErrors", 3, Optional, Kind::Int64, None, false),
    field!("OutDatagrams", 4, Optional, Kind::Int64, None, false),
    field!("RcvbufErrors", 5, Optional, Kind::Int64, None, false),
    field!("SndbufErrors", 6, Optional, Kind::Int64, None, false),
    field!("InCsumErrors", 7, Optional, Kind::Int64, None, false),
    field!("IgnoredMulti", 8, Optional, Kind::Int64, None, false),
] };
wire_message!(super::v1::UdpStatistics, "mesos.v1.UdpStatistics", MESOS__V1__UDPSTATISTICS);
static MESOS__V1__UNAVAILABILITY: Message = Message { name: "Unavailability", size: size_of::<super::v1::Unavailability>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("start", 1, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("duration", 2, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::Unavailability, "mesos.v1.Unavailability", MESOS__V1__UNAVAILABILITY);
static MESOS__V1__VALUE: Message = Message { name: "Value", size: size_of::<super::v1::Value>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("type", 1, Required, Kind::Enum(&MESOS__V1__VALUE__TYPE), None, false),
    field!("scalar", 2, Optional, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
    field!("ranges", 3, Optional, Kind::Message(&MESOS__V1__VALUE__RANGES), None, false),
    field!("set", 4, Optional, Kind::Message(&MESOS__V1__VALUE__SET), None, false),
    field!("text", 5, Optional, Kind::Message(&MESOS__V1__VALUE__TEXT), None, false),
] };
wire_message!(super::v1::Value, "mesos.v1.Value", MESOS__V1__VALUE);
static MESOS__V1__VALUE__RANGE: Message = Message { name: "Range", size: size_of::<super::v1::value::Range>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("begin", 1, Required, Kind::Uint64, None, false),
    field!("end", 2, Required, Kind::Uint64, None, false),
] };
wire_message!(super::v1::value::Range, "mesos.v1.Value.Range", MESOS__V1__VALUE__RANGE);
static MESOS__V1__VALUE__RANGES: Message = Message { name: "Ranges", size: size_of::<super::v1::value::Ranges>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("range", 1, Repeated, Kind::Message(&MESOS__V1__VALUE__RANGE), None, false),
] };
wire_message!(super::v1::value::Ranges, "mesos.v1.Value.Ranges", MESOS__V1__VALUE__RANGES);
static MESOS__V1__VALUE__SCALAR: Message = Message { name: "Scalar", size: size_of::<super::v1::value::Scalar>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::Double, None, false),
] };
wire_message!(super::v1::value::Scalar, "mesos.v1.Value.Scalar", MESOS__V1__VALUE__SCALAR);
static MESOS__V1__VALUE__SET: Message = Message { name: "Set", size: size_of::<super::v1::value::Set>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("item", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::value::Set, "mesos.v1.Value.Set", MESOS__V1__VALUE__SET);
static MESOS__V1__VALUE__TEXT: Message = Message { name: "Text", size: size_of::<super::v1::value::Text>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::value::Text, "mesos.v1.Value.Text", MESOS__V1__VALUE__TEXT);
static MESOS__V1__VERSIONINFO: Message = Message { name: "VersionInfo", size: size_of::<super::v1::VersionInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("version", 1, Required, Kind::String, None, false),
    field!("build_date", 2, Optional, Kind::String, None, false),
    field!("build_time", 3, Optional, Kind::Double, None, false),
    field!("build_user", 4, Optional, Kind::String, None, false),
    field!("git_sha", 5, Optional, Kind::String, None, false),
    field!("git_branch", 6, Optional, Kind::String, None, false),
    field!("git_tag", 7, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::VersionInfo, "mesos.v1.VersionInfo", MESOS__V1__VERSIONINFO);
static MESOS__V1__VOLUME: Message = Message { name: "Volume", size: size_of::<super::v1::Volume>(), has_maps: false, required: 3, by_number: &[255, 1, 2, 0, 3, 4], fields: &[
    field!("mode", 3, Required, Kind::Enum(&MESOS__V1__VOLUME__MODE), None, false),
    field!("container_path", 1, Required, Kind::String, None, false),
    field!("host_path", 2, Optional, Kind::String, None, false),
    field!("image", 4, Optional, Kind::Message(&MESOS__V1__IMAGE), None, false),
    field!("source", 5, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE), None, false),
] };
wire_message!(super::v1::Volume, "mesos.v1.Volume", MESOS__V1__VOLUME);
static MESOS__V1__VOLUME__SOURCE: Message = Message { name: "Source", size: size_of::<super::v1::volume::Source>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 3, 4, 2, 5, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 255, 6], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__VOLUME__SOURCE__TYPE), None, false),
    field!("docker_volume", 2, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__DOCKERVOLUME), None, false),
    field!("host_path", 5, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__HOSTPATH), None, false),
    field!("sandbox_path", 3, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__SANDBOXPATH), None, false),
    field!("secret", 4, Optional, Kind::Message(&MESOS__V1__SECRET), None, false),
    field!("csi_volume", 6, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME), None, false),
    field!("tmpfs", 1000, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__TMPFS), None, false),
] };
wire_message!(super::v1::volume::Source, "mesos.v1.Volume.Source", MESOS__V1__VOLUME__SOURCE);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME: Message = Message { name: "CSIVolume", size: size_of::<super::v1::volume::source::CsiVolume>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("plugin_name", 1, Required, Kind::String, None, false),
    field!("static_provisioning", 2, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING), None, false),
] };
wire_message!(super::v1::volume::source::CsiVolume, "mesos.v1.Volume.Source.CSIVolume", MESOS__V1__VOLUME__SOURCE__CSIVOLUME);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING: Message = Message { name: "StaticProvisioning", size: size_of::<super::v1::volume::source::csi_volume::StaticProvisioning>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("volume_id", 1, Required, Kind::String, None, false),
    field!("volume_capability", 2, Required, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY), None, false),
    field!("node_stage_secrets", 3, Map, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__NODESTAGESECRETSENTRY), None, false),
    field!("node_publish_secrets", 4, Map, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__NODEPUBLISHSECRETSENTRY), None, false),
    field!("volume_context", 5, Map, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__VOLUMECONTEXTENTRY), None, false),
] };
wire_message!(super::v1::volume::source::csi_volume::StaticProvisioning, "mesos.v1.Volume.Source.CSIVolume.StaticProvisioning", MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__NODEPUBLISHSECRETSENTRY: Message = Message { name: "NodePublishSecretsEntry", size: 0, has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Message(&MESOS__V1__SECRET), None, false),
] };
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__NODESTAGESECRETSENTRY: Message = Message { name: "NodeStageSecretsEntry", size: 0, has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Message(&MESOS__V1__SECRET), None, false),
] };
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__STATICPROVISIONING__VOLUMECONTEXTENTRY: Message = Message { name: "VolumeContextEntry", size: 0, has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Optional, Kind::String, None, false),
] };
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY: Message = Message { name: "VolumeCapability", size: size_of::<super::v1::volume::source::csi_volume::VolumeCapability>(), has_maps: false, required: 4, by_number: &[255, 0, 1, 2], fields: &[
    field!("block", 1, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__BLOCKVOLUME), None, false),
    field!("mount", 2, Optional, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__MOUNTVOLUME), None, false),
    field!("access_mode", 3, Required, Kind::Message(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__ACCESSMODE), None, false),
] };
wire_message!(super::v1::volume::source::csi_volume::VolumeCapability, "mesos.v1.Volume.Source.CSIVolume.VolumeCapability", MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__ACCESSMODE: Message = Message { name: "AccessMode", size: size_of::<super::v1::volume::source::csi_volume::volume_capability::AccessMode>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("mode", 1, Required, Kind::Enum(&MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__ACCESSMODE__MODE), None, false),
] };
wire_message!(super::v1::volume::source::csi_volume::volume_capability::AccessMode, "mesos.v1.Volume.Source.CSIVolume.VolumeCapability.AccessMode", MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__ACCESSMODE);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__BLOCKVOLUME: Message = Message { name: "BlockVolume", size: size_of::<super::v1::volume::source::csi_volume::volume_capability::BlockVolume>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::volume::source::csi_volume::volume_capability::BlockVolume, "mesos.v1.Volume.Source.CSIVolume.VolumeCapability.BlockVolume", MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__BLOCKVOLUME);
static MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__MOUNTVOLUME: Message = Message { name: "MountVolume", size: size_of::<super::v1::volume::source::csi_volume::volume_capability::MountVolume>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("fs_type", 1, Optional, Kind::String, None, false),
    field!("mount_flags", 2, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::volume::source::csi_volume::volume_capability::MountVolume, "mesos.v1.Volume.Source.CSIVolume.VolumeCapability.MountVolume", MESOS__V1__VOLUME__SOURCE__CSIVOLUME__VOLUMECAPABILITY__MOUNTVOLUME);
static MESOS__V1__VOLUME__SOURCE__DOCKERVOLUME: Message = Message { name: "DockerVolume", size: size_of::<super::v1::volume::source::DockerVolume>(), has_maps: false, required: 2, by_number: &[255, 0, 1, 2], fields: &[
    field!("driver", 1, Optional, Kind::String, None, false),
    field!("name", 2, Required, Kind::String, None, false),
    field!("driver_options", 3, Optional, Kind::Message(&MESOS__V1__PARAMETERS), None, false),
] };
wire_message!(super::v1::volume::source::DockerVolume, "mesos.v1.Volume.Source.DockerVolume", MESOS__V1__VOLUME__SOURCE__DOCKERVOLUME);
static MESOS__V1__VOLUME__SOURCE__HOSTPATH: Message = Message { name: "HostPath", size: size_of::<super::v1::volume::source::HostPath>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
    field!("mount_propagation", 2, Optional, Kind::Message(&MESOS__V1__MOUNTPROPAGATION), None, false),
] };
wire_message!(super::v1::volume::source::HostPath, "mesos.v1.Volume.Source.HostPath", MESOS__V1__VOLUME__SOURCE__HOSTPATH);
static MESOS__V1__VOLUME__SOURCE__SANDBOXPATH: Message = Message { name: "SandboxPath", size: size_of::<super::v1::volume::source::SandboxPath>(), has_maps: false, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__VOLUME__SOURCE__SANDBOXPATH__TYPE), None, false),
    field!("path", 2, Required, Kind::String, None, false),
] };
wire_message!(super::v1::volume::source::SandboxPath, "mesos.v1.Volume.Source.SandboxPath", MESOS__V1__VOLUME__SOURCE__SANDBOXPATH);
static MESOS__V1__VOLUME__SOURCE__TMPFS: Message = Message { name: "Tmpfs", size: size_of::<super::v1::volume::source::Tmpfs>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("size_mb", 1, Optional, Kind::Uint32, None, false),
] };
wire_message!(super::v1::volume::source::Tmpfs, "mesos.v1.Volume.Source.Tmpfs", MESOS__V1__VOLUME__SOURCE__TMPFS);
static MESOS__V1__WEIGHTINFO: Message = Message { name: "WeightInfo", size: size_of::<super::v1::WeightInfo>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("weight", 1, Required, Kind::Double, None, false),
    field!("role", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::WeightInfo, "mesos.v1.WeightInfo", MESOS__V1__WEIGHTINFO);
static MESOS__V1__AGENT__CALL: Message = Message { name: "Call", size: size_of::<super::v1::agent::Call>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 6, 7, 8, 10, 11, 12, 9, 13, 14, 15, 16, 17, 18, 19, 5, 21, 20], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__CALL__TYPE), None, false),
    field!("get_metrics", 2, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__GETMETRICS), None, false),
    field!("set_logging_level", 3, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__SETLOGGINGLEVEL), None, false),
    field!("list_files", 4, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__LISTFILES), None, false),
    field!("read_file", 5, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__READFILE), None, false),
    field!("get_containers", 20, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__GETCONTAINERS), None, false),
    field!("launch_nested_container", 6, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINER), None, false),
    field!("wait_nested_container", 7, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__WAITNESTEDCONTAINER), None, false),
    field!("kill_nested_container", 8, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__KILLNESTEDCONTAINER), None, false),
    field!("remove_nested_container", 12, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__REMOVENESTEDCONTAINER), None, false),
    field!("launch_nested_container_session", 9, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINERSESSION), None, false),
    field!("attach_container_input", 10, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__ATTACHCONTAINERINPUT), None, false),
    field!("attach_container_output", 11, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__ATTACHCONTAINEROUTPUT), None, false),
    field!("launch_container", 13, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__LAUNCHCONTAINER), None, false),
    field!("wait_container", 14, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__WAITCONTAINER), None, false),
    field!("kill_container", 15, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__KILLCONTAINER), None, false),
    field!("remove_container", 16, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__REMOVECONTAINER), None, false),
    field!("add_resource_provider_config", 17, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__ADDRESOURCEPROVIDERCONFIG), None, false),
    field!("update_resource_provider_config", 18, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__UPDATERESOURCEPROVIDERCONFIG), None, false),
    field!("remove_resource_provider_config", 19, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__REMOVERESOURCEPROVIDERCONFIG), None, false),
    field!("mark_resource_provider_gone", 22, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__MARKRESOURCEPROVIDERGONE), None, false),
    field!("prune_images", 21, Optional, Kind::Message(&MESOS__V1__AGENT__CALL__PRUNEIMAGES), None, false),
] };
wire_message!(super::v1::agent::Call, "mesos.v1.agent.Call", MESOS__V1__AGENT__CALL);
static MESOS__V1__AGENT__CALL__ADDRESOURCEPROVIDERCONFIG: Message = Message { name: "AddResourceProviderConfig", size: size_of::<super::v1::agent::call::AddResourceProviderConfig>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__RESOURCEPROVIDERINFO), None, false),
] };
wire_message!(super::v1::agent::call::AddResourceProviderConfig, "mesos.v1.agent.Call.AddResourceProviderConfig", MESOS__V1__AGENT__CALL__ADDRESOURCEPROVIDERCONFIG);
static MESOS__V1__AGENT__CALL__ATTACHCONTAINERINPUT: Message = Message { name: "AttachContainerInput", size: size_of::<super::v1::agent::call::AttachContainerInput>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__CALL__ATTACHCONTAINERINPUT__TYPE), None, false),
    field!("container_id", 2, Optional, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("process_io", 3, Optional, Kind::Message(&MESOS__V1__AGENT__PROCESSIO), None, false),
] };
wire_message!(super::v1::agent::call::AttachContainerInput, "mesos.v1.agent.Call.AttachContainerInput", MESOS__V1__AGENT__CALL__ATTACHCONTAINERINPUT);
static MESOS__V1__AGENT__CALL__ATTACHCONTAINEROUTPUT: Message = Message { name: "AttachContainerOutput", size: size_of::<super::v1::agent::call::AttachContainerOutput>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::agent::call::AttachContainerOutput, "mesos.v1.agent.Call.AttachContainerOutput", MESOS__V1__AGENT__CALL__ATTACHCONTAINEROUTPUT);
static MESOS__V1__AGENT__CALL__GETCONTAINERS: Message = Message { name: "GetContainers", size: size_of::<super::v1::agent::call::GetContainers>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("show_nested", 1, Optional, Kind::Bool, None, false),
    field!("show_standalone", 2, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::agent::call::GetContainers, "mesos.v1.agent.Call.GetContainers", MESOS__V1__AGENT__CALL__GETCONTAINERS);
static MESOS__V1__AGENT__CALL__GETMETRICS: Message = Message { name: "GetMetrics", size: size_of::<super::v1::agent::call::GetMetrics>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("timeout", 1, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::agent::call::GetMetrics, "mesos.v1.agent.Call.GetMetrics", MESOS__V1__AGENT__CALL__GETMETRICS);
static MESOS__V1__AGENT__CALL__KILLCONTAINER: Message = Message { name: "KillContainer", size: size_of::<super::v1::agent::call::KillContainer>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("signal", 2, Optional, Kind::Int32, None, false),
] };
wire_message!(super::v1::agent::call::KillContainer, "mesos.v1.agent.Call.KillContainer", MESOS__V1__AGENT__CALL__KILLCONTAINER);
static MESOS__V1__AGENT__CALL__KILLNESTEDCONTAINER: Message = Message { name: "KillNestedContainer", size: size_of::<super::v1::agent::call::KillNestedContainer>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("signal", 2, Optional, Kind::Int32, None, false),
] };
wire_message!(super::v1::agent::call::KillNestedContainer, "mesos.v1.agent.Call.KillNestedContainer", MESOS__V1__AGENT__CALL__KILLNESTEDCONTAINER);
static MESOS__V1__AGENT__CALL__LAUNCHCONTAINER: Message = Message { name: "LaunchContainer", size: size_of::<super::v1::agent::call::LaunchContainer>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("resources", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("container", 4, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
    field!("limits", 5, Map, Kind::Message(&MESOS__V1__AGENT__CALL__LAUNCHCONTAINER__LIMITSENTRY), None, false),
] };
wire_message!(super::v1::agent::call::LaunchContainer, "mesos.v1.agent.Call.LaunchContainer", MESOS__V1__AGENT__CALL__LAUNCHCONTAINER);
static MESOS__V1__AGENT__CALL__LAUNCHCONTAINER__LIMITSENTRY: Message = Message { name: "LimitsEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINER: Message = Message { name: "LaunchNestedContainer", size: size_of::<super::v1::agent::call::LaunchNestedContainer>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("container", 3, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
] };
wire_message!(super::v1::agent::call::LaunchNestedContainer, "mesos.v1.agent.Call.LaunchNestedContainer", MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINER);
static MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINERSESSION: Message = Message { name: "LaunchNestedContainerSession", size: size_of::<super::v1::agent::call::LaunchNestedContainerSession>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("command", 2, Optional, Kind::Message(&MESOS__V1__COMMANDINFO), None, false),
    field!("container", 3, Optional, Kind::Message(&MESOS__V1__CONTAINERINFO), None, false),
] };
wire_message!(super::v1::agent::call::LaunchNestedContainerSession, "mesos.v1.agent.Call.LaunchNestedContainerSession", MESOS__V1__AGENT__CALL__LAUNCHNESTEDCONTAINERSESSION);
static MESOS__V1__AGENT__CALL__LISTFILES: Message = Message { name: "ListFiles", size: size_of::<super::v1::agent::call::ListFiles>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::agent::call::ListFiles, "mesos.v1.agent.Call.ListFiles", MESOS__V1__AGENT__CALL__LISTFILES);
static MESOS__V1__AGENT__CALL__MARKRESOURCEPROVIDERGONE: Message = Message { name: "MarkResourceProviderGone", size: size_of::<super::v1::agent::call::MarkResourceProviderGone>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("resource_provider_id", 1, Required, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
] };
wire_message!(super::v1::agent::call::MarkResourceProviderGone, "mesos.v1.agent.Call.MarkResourceProviderGone", MESOS__V1__AGENT__CALL__MARKRESOURCEPROVIDERGONE);
static MESOS__V1__AGENT__CALL__PRUNEIMAGES: Message = Message { name: "PruneImages", size: size_of::<super::v1::agent::call::PruneImages>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("excluded_images", 1, Repeated, Kind::Message(&MESOS__V1__IMAGE), None, false),
] };
wire_message!(super::v1::agent::call::PruneImages, "mesos.v1.agent.Call.PruneImages", MESOS__V1__AGENT__CALL__PRUNEIMAGES);
static MESOS__V1__AGENT__CALL__READFILE: Message = Message { name: "ReadFile", size: size_of::<super::v1::agent::call::ReadFile>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
    field!("offset", 2, Required, Kind::Uint64, None, false),
    field!("length", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::agent::call::ReadFile, "mesos.v1.agent.Call.ReadFile", MESOS__V1__AGENT__CALL__READFILE);
static MESOS__V1__AGENT__CALL__REMOVECONTAINER: Message = Message { name: "RemoveContainer", size: size_of::<super::v1::agent::call::RemoveContainer>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::agent::call::RemoveContainer, "mesos.v1.agent.Call.RemoveContainer", MESOS__V1__AGENT__CALL__REMOVECONTAINER);
static MESOS__V1__AGENT__CALL__REMOVENESTEDCONTAINER: Message = Message { name: "RemoveNestedContainer", size: size_of::<super::v1::agent::call::RemoveNestedContainer>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::agent::call::RemoveNestedContainer, "mesos.v1.agent.Call.RemoveNestedContainer", MESOS__V1__AGENT__CALL__REMOVENESTEDCONTAINER);
static MESOS__V1__AGENT__CALL__REMOVERESOURCEPROVIDERCONFIG: Message = Message { name: "RemoveResourceProviderConfig", size: size_of::<super::v1::agent::call::RemoveResourceProviderConfig>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("type", 1, Required, Kind::String, None, false),
    field!("name", 2, Required, Kind::String, None, false),
] };
wire_message!(super::v1::agent::call::RemoveResourceProviderConfig, "mesos.v1.agent.Call.RemoveResourceProviderConfig", MESOS__V1__AGENT__CALL__REMOVERESOURCEPROVIDERCONFIG);
static MESOS__V1__AGENT__CALL__SETLOGGINGLEVEL: Message = Message { name: "SetLoggingLevel", size: size_of::<super::v1::agent::call::SetLoggingLevel>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("level", 1, Required, Kind::Uint32, None, false),
    field!("duration", 2, Required, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::agent::call::SetLoggingLevel, "mesos.v1.agent.Call.SetLoggingLevel", MESOS__V1__AGENT__CALL__SETLOGGINGLEVEL);
static MESOS__V1__AGENT__CALL__UPDATERESOURCEPROVIDERCONFIG: Message = Message { name: "UpdateResourceProviderConfig", size: size_of::<super::v1::agent::call::UpdateResourceProviderConfig>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("info", 1, Required, Kind::Message(&MESOS__V1__RESOURCEPROVIDERINFO), None, false),
] };
wire_message!(super::v1::agent::call::UpdateResourceProviderConfig, "mesos.v1.agent.Call.UpdateResourceProviderConfig", MESOS__V1__AGENT__CALL__UPDATERESOURCEPROVIDERCONFIG);
static MESOS__V1__AGENT__CALL__WAITCONTAINER: Message = Message { name: "WaitContainer", size: size_of::<super::v1::agent::call::WaitContainer>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::agent::call::WaitContainer, "mesos.v1.agent.Call.WaitContainer", MESOS__V1__AGENT__CALL__WAITCONTAINER);
static MESOS__V1__AGENT__CALL__WAITNESTEDCONTAINER: Message = Message { name: "WaitNestedContainer", size: size_of::<super::v1::agent::call::WaitNestedContainer>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("container_id", 1, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::agent::call::WaitNestedContainer, "mesos.v1.agent.Call.WaitNestedContainer", MESOS__V1__AGENT__CALL__WAITNESTEDCONTAINER);
static MESOS__V1__AGENT__PROCESSIO: Message = Message { name: "ProcessIO", size: size_of::<super::v1::agent::ProcessIo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__PROCESSIO__TYPE), None, false),
    field!("data", 2, Optional, Kind::Message(&MESOS__V1__AGENT__PROCESSIO__DATA), None, false),
    field!("control", 3, Optional, Kind::Message(&MESOS__V1__AGENT__PROCESSIO__CONTROL), None, false),
] };
wire_message!(super::v1::agent::ProcessIo, "mesos.v1.agent.ProcessIO", MESOS__V1__AGENT__PROCESSIO);
static MESOS__V1__AGENT__PROCESSIO__CONTROL: Message = Message { name: "Control", size: size_of::<super::v1::agent::process_io::Control>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__PROCESSIO__CONTROL__TYPE), None, false),
    field!("tty_info", 2, Optional, Kind::Message(&MESOS__V1__TTYINFO), None, false),
    field!("heartbeat", 3, Optional, Kind::Message(&MESOS__V1__AGENT__PROCESSIO__CONTROL__HEARTBEAT), None, false),
] };
wire_message!(super::v1::agent::process_io::Control, "mesos.v1.agent.ProcessIO.Control", MESOS__V1__AGENT__PROCESSIO__CONTROL);
static MESOS__V1__AGENT__PROCESSIO__CONTROL__HEARTBEAT: Message = Message { name: "Heartbeat", size: size_of::<super::v1::agent::process_io::control::Heartbeat>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("interval", 1, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::agent::process_io::control::Heartbeat, "mesos.v1.agent.ProcessIO.Control.Heartbeat", MESOS__V1__AGENT__PROCESSIO__CONTROL__HEARTBEAT);
static MESOS__V1__AGENT__PROCESSIO__DATA: Message = Message { name: "Data", size: size_of::<super::v1::agent::process_io::Data>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__PROCESSIO__DATA__TYPE), None, false),
    field!("data", 2, Optional, Kind::Bytes, None, false),
] };
wire_message!(super::v1::agent::process_io::Data, "mesos.v1.agent.ProcessIO.Data", MESOS__V1__AGENT__PROCESSIO__DATA);
static MESOS__V1__AGENT__RESPONSE: Message = Message { name: "Response", size: size_of::<super::v1::agent::Response>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 16, 14, 17, 15, 12], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__AGENT__RESPONSE__TYPE), None, false),
    field!("get_health", 2, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETHEALTH), None, false),
    field!("get_flags", 3, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETFLAGS), None, false),
    field!("get_version", 4, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETVERSION), None, false),
    field!("get_metrics", 5, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETMETRICS), None, false),
    field!("get_logging_level", 6, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETLOGGINGLEVEL), None, false),
    field!("list_files", 7, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__LISTFILES), None, false),
    field!("read_file", 8, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__READFILE), None, false),
    field!("get_state", 9, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETSTATE), None, false),
    field!("get_containers", 10, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETCONTAINERS), None, false),
    field!("get_frameworks", 11, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS), None, false),
    field!("get_executors", 12, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETEXECUTORS), None, false),
    field!("get_operations", 18, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETOPERATIONS), None, false),
    field!("get_tasks", 13, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETTASKS), None, false),
    field!("get_agent", 15, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETAGENT), None, false),
    field!("get_resource_providers", 17, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS), None, false),
    field!("wait_nested_container", 14, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__WAITNESTEDCONTAINER), None, false),
    field!("wait_container", 16, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__WAITCONTAINER), None, false),
] };
wire_message!(super::v1::agent::Response, "mesos.v1.agent.Response", MESOS__V1__AGENT__RESPONSE);
static MESOS__V1__AGENT__RESPONSE__GETAGENT: Message = Message { name: "GetAgent", size: size_of::<super::v1::agent::response::GetAgent>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_info", 1, Optional, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("drain_config", 2, Optional, Kind::Message(&MESOS__V1__DRAINCONFIG), None, false),
    field!("estimated_drain_start_time", 3, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::v1::agent::response::GetAgent, "mesos.v1.agent.Response.GetAgent", MESOS__V1__AGENT__RESPONSE__GETAGENT);
static MESOS__V1__AGENT__RESPONSE__GETCONTAINERS: Message = Message { name: "GetContainers", size: size_of::<super::v1::agent::response::GetContainers>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("containers", 1, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETCONTAINERS__CONTAINER), None, false),
] };
wire_message!(super::v1::agent::response::GetContainers, "mesos.v1.agent.Response.GetContainers", MESOS__V1__AGENT__RESPONSE__GETCONTAINERS);
static MESOS__V1__AGENT__RESPONSE__GETCONTAINERS__CONTAINER: Message = Message { name: "Container", size: size_of::<super::v1::agent::response::get_containers::Container>(), has_maps: false, required: 8, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 2, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("executor_name", 3, Optional, Kind::String, None, false),
    field!("container_id", 4, Required, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
    field!("container_status", 5, Optional, Kind::Message(&MESOS__V1__CONTAINERSTATUS), None, false),
    field!("resource_statistics", 6, Optional, Kind::Message(&MESOS__V1__RESOURCESTATISTICS), None, false),
] };
wire_message!(super::v1::agent::response::get_containers::Container, "mesos.v1.agent.Response.GetContainers.Container", MESOS__V1__AGENT__RESPONSE__GETCONTAINERS__CONTAINER);
static MESOS__V1__AGENT__RESPONSE__GETEXECUTORS: Message = Message { name: "GetExecutors", size: size_of::<super::v1::agent::response::GetExecutors>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("executors", 1, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETEXECUTORS__EXECUTOR), None, true),
    field!("completed_executors", 2, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETEXECUTORS__EXECUTOR), None, true),
] };
wire_message!(super::v1::agent::response::GetExecutors, "mesos.v1.agent.Response.GetExecutors", MESOS__V1__AGENT__RESPONSE__GETEXECUTORS);
static MESOS__V1__AGENT__RESPONSE__GETEXECUTORS__EXECUTOR: Message = Message { name: "Executor", size: size_of::<super::v1::agent::response::get_executors::Executor>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("executor_info", 1, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
] };
wire_message!(super::v1::agent::response::get_executors::Executor, "mesos.v1.agent.Response.GetExecutors.Executor", MESOS__V1__AGENT__RESPONSE__GETEXECUTORS__EXECUTOR);
static MESOS__V1__AGENT__RESPONSE__GETFLAGS: Message = Message { name: "GetFlags", size: size_of::<super::v1::agent::response::GetFlags>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("flags", 1, Repeated, Kind::Message(&MESOS__V1__FLAG), None, false),
] };
wire_message!(super::v1::agent::response::GetFlags, "mesos.v1.agent.Response.GetFlags", MESOS__V1__AGENT__RESPONSE__GETFLAGS);
static MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS: Message = Message { name: "GetFrameworks", size: size_of::<super::v1::agent::response::GetFrameworks>(), has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("frameworks", 1, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, true),
    field!("completed_frameworks", 2, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, true),
] };
wire_message!(super::v1::agent::response::GetFrameworks, "mesos.v1.agent.Response.GetFrameworks", MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS);
static MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS__FRAMEWORK: Message = Message { name: "Framework", size: size_of::<super::v1::agent::response::get_frameworks::Framework>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::agent::response::get_frameworks::Framework, "mesos.v1.agent.Response.GetFrameworks.Framework", MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS__FRAMEWORK);
static MESOS__V1__AGENT__RESPONSE__GETHEALTH: Message = Message { name: "GetHealth", size: size_of::<super::v1::agent::response::GetHealth>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("healthy", 1, Required, Kind::Bool, None, false),
] };
wire_message!(super::v1::agent::response::GetHealth, "mesos.v1.agent.Response.GetHealth", MESOS__V1__AGENT__RESPONSE__GETHEALTH);
static MESOS__V1__AGENT__RESPONSE__GETLOGGINGLEVEL: Message = Message { name: "GetLoggingLevel", size: size_of::<super::v1::agent::response::GetLoggingLevel>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("level", 1, Required, Kind::Uint32, None, false),
] };
wire_message!(super::v1::agent::response::GetLoggingLevel, "mesos.v1.agent.Response.GetLoggingLevel", MESOS__V1__AGENT__RESPONSE__GETLOGGINGLEVEL);
static MESOS__V1__AGENT__RESPONSE__GETMETRICS: Message = Message { name: "GetMetrics", size: size_of::<super::v1::agent::response::GetMetrics>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("metrics", 1, Repeated, Kind::Message(&MESOS__V1__METRIC), None, false),
] };
wire_message!(super::v1::agent::response::GetMetrics, "mesos.v1.agent.Response.GetMetrics", MESOS__V1__AGENT__RESPONSE__GETMETRICS);
static MESOS__V1__AGENT__RESPONSE__GETOPERATIONS: Message = Message { name: "GetOperations", size: size_of::<super::v1::agent::response::GetOperations>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("operations", 1, Repeated, Kind::Message(&MESOS__V1__OPERATION), None, false),
] };
wire_message!(super::v1::agent::response::GetOperations, "mesos.v1.agent.Response.GetOperations", MESOS__V1__AGENT__RESPONSE__GETOPERATIONS);
static MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS: Message = Message { name: "GetResourceProviders", size: size_of::<super::v1::agent::response::GetResourceProviders>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("resource_providers", 1, Repeated, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS__RESOURCEPROVIDER), None, false),
] };
wire_message!(super::v1::agent::response::GetResourceProviders, "mesos.v1.agent.Response.GetResourceProviders", MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS);
static MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS__RESOURCEPROVIDER: Message = Message { name: "ResourceProvider", size: size_of::<super::v1::agent::response::get_resource_providers::ResourceProvider>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("resource_provider_info", 1, Required, Kind::Message(&MESOS__V1__RESOURCEPROVIDERINFO), None, false),
    field!("total_resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::agent::response::get_resource_providers::ResourceProvider, "mesos.v1.agent.Response.GetResourceProviders.ResourceProvider", MESOS__V1__AGENT__RESPONSE__GETRESOURCEPROVIDERS__RESOURCEPROVIDER);
static MESOS__V1__AGENT__RESPONSE__GETSTATE: Message = Message { name: "GetState", size: size_of::<super::v1::agent::response::GetState>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("get_tasks", 1, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETTASKS), None, false),
    field!("get_executors", 2, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETEXECUTORS), None, false),
    field!("get_frameworks", 3, Optional, Kind::Message(&MESOS__V1__AGENT__RESPONSE__GETFRAMEWORKS), None, false),
] };
wire_message!(super::v1::agent::response::GetState, "mesos.v1.agent.Response.GetState", MESOS__V1__AGENT__RESPONSE__GETSTATE);
static MESOS__V1__AGENT__RESPONSE__GETTASKS: Message = Message { name: "GetTasks", size: size_of::<super::v1::agent::response::GetTasks>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("pending_tasks", 1, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("queued_tasks", 2, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("launched_tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("terminated_tasks", 4, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("completed_tasks", 5, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
] };
wire_message!(super::v1::agent::response::GetTasks, "mesos.v1.agent.Response.GetTasks", MESOS__V1__AGENT__RESPONSE__GETTASKS);
static MESOS__V1__AGENT__RESPONSE__GETVERSION: Message = Message { name: "GetVersion", size: size_of::<super::v1::agent::response::GetVersion>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("version_info", 1, Required, Kind::Message(&MESOS__V1__VERSIONINFO), None, false),
] };
wire_message!(super::v1::agent::response::GetVersion, "mesos.v1.agent.Response.GetVersion", MESOS__V1__AGENT__RESPONSE__GETVERSION);
static MESOS__V1__AGENT__RESPONSE__LISTFILES: Message = Message { name: "ListFiles", size: size_of::<super::v1::agent::response::ListFiles>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("file_infos", 1, Repeated, Kind::Message(&MESOS__V1__FILEINFO), None, false),
] };
wire_message!(super::v1::agent::response::ListFiles, "mesos.v1.agent.Response.ListFiles", MESOS__V1__AGENT__RESPONSE__LISTFILES);
static MESOS__V1__AGENT__RESPONSE__READFILE: Message = Message { name: "ReadFile", size: size_of::<super::v1::agent::response::ReadFile>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("size", 1, Required, Kind::Uint64, None, false),
    field!("data", 2, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::agent::response::ReadFile, "mesos.v1.agent.Response.ReadFile", MESOS__V1__AGENT__RESPONSE__READFILE);
static MESOS__V1__AGENT__RESPONSE__WAITCONTAINER: Message = Message { name: "WaitContainer", size: size_of::<super::v1::agent::response::WaitContainer>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("exit_status", 1, Optional, Kind::Int32, None, false),
    field!("state", 2, Optional, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
    field!("reason", 3, Optional, Kind::Enum(&MESOS__V1__TASKSTATUS__REASON), None, false),
    field!("limitation", 4, Optional, Kind::Message(&MESOS__V1__TASKRESOURCELIMITATION), None, false),
    field!("message", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::agent::response::WaitContainer, "mesos.v1.agent.Response.WaitContainer", MESOS__V1__AGENT__RESPONSE__WAITCONTAINER);
static MESOS__V1__AGENT__RESPONSE__WAITNESTEDCONTAINER: Message = Message { name: "WaitNestedContainer", size: size_of::<super::v1::agent::response::WaitNestedContainer>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("exit_status", 1, Optional, Kind::Int32, None, false),
    field!("state", 2, Optional, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
    field!("reason", 3, Optional, Kind::Enum(&MESOS__V1__TASKSTATUS__REASON), None, false),
    field!("limitation", 4, Optional, Kind::Message(&MESOS__V1__TASKRESOURCELIMITATION), None, false),
    field!("message", 5, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::agent::response::WaitNestedContainer, "mesos.v1.agent.Response.WaitNestedContainer", MESOS__V1__AGENT__RESPONSE__WAITNESTEDCONTAINER);
static MESOS__V1__ALLOCATOR__INVERSEOFFERSTATUS: Message = Message { name: "InverseOfferStatus", size: size_of::<super::v1::allocator::InverseOfferStatus>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("status", 1, Required, Kind::Enum(&MESOS__V1__ALLOCATOR__INVERSEOFFERSTATUS__STATUS), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("timestamp", 3, Required, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::v1::allocator::InverseOfferStatus, "mesos.v1.allocator.InverseOfferStatus", MESOS__V1__ALLOCATOR__INVERSEOFFERSTATUS);
static MESOS__V1__EXECUTOR__CALL: Message = Message { name: "Call", size: size_of::<super::v1::executor::Call>(), has_maps: true, required: 3, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("executor_id", 1, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("type", 3, Optional, Kind::Enum(&MESOS__V1__EXECUTOR__CALL__TYPE), None, false),
    field!("subscribe", 4, Optional, Kind::Message(&MESOS__V1__EXECUTOR__CALL__SUBSCRIBE), None, false),
    field!("update", 5, Optional, Kind::Message(&MESOS__V1__EXECUTOR__CALL__UPDATE), None, false),
    field!("message", 6, Optional, Kind::Message(&MESOS__V1__EXECUTOR__CALL__MESSAGE), None, false),
] };
wire_message!(super::v1::executor::Call, "mesos.v1.executor.Call", MESOS__V1__EXECUTOR__CALL);
static MESOS__V1__EXECUTOR__CALL__MESSAGE: Message = Message { name: "Message", size: size_of::<super::v1::executor::call::Message>(), has_maps: false, required: 1, by_number: &[255, 255, 0], fields: &[
    field!("data", 2, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::executor::call::Message, "mesos.v1.executor.Call.Message", MESOS__V1__EXECUTOR__CALL__MESSAGE);
static MESOS__V1__EXECUTOR__CALL__SUBSCRIBE: Message = Message { name: "Subscribe", size: size_of::<super::v1::executor::call::Subscribe>(), has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("unacknowledged_tasks", 1, Repeated, Kind::Message(&MESOS__V1__TASKINFO), None, false),
    field!("unacknowledged_updates", 2, Repeated, Kind::Message(&MESOS__V1__EXECUTOR__CALL__UPDATE), None, false),
] };
wire_message!(super::v1::executor::call::Subscribe, "mesos.v1.executor.Call.Subscribe", MESOS__V1__EXECUTOR__CALL__SUBSCRIBE);
static MESOS__V1__EXECUTOR__CALL__UPDATE: Message = Message { name: "Update", size: size_of::<super::v1::executor::call::Update>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("status", 1, Required, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
] };
wire_message!(super::v1::executor::call::Update, "mesos.v1.executor.Call.Update", MESOS__V1__EXECUTOR__CALL__UPDATE);
static MESOS__V1__EXECUTOR__EVENT: Message = Message { name: "Event", size: size_of::<super::v1::executor::Event>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 5, 6, 7, 4], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__EXECUTOR__EVENT__TYPE), None, false),
    field!("subscribed", 2, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__SUBSCRIBED), None, false),
    field!("acknowledged", 3, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__ACKNOWLEDGED), None, false),
    field!("launch", 4, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__LAUNCH), None, false),
    field!("launch_group", 8, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__LAUNCHGROUP), None, false),
    field!("kill", 5, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__KILL), None, false),
    field!("message", 6, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__MESSAGE), None, false),
    field!("error", 7, Optional, Kind::Message(&MESOS__V1__EXECUTOR__EVENT__ERROR), None, false),
] };
wire_message!(super::v1::executor::Event, "mesos.v1.executor.Event", MESOS__V1__EXECUTOR__EVENT);
static MESOS__V1__EXECUTOR__EVENT__ACKNOWLEDGED: Message = Message { name: "Acknowledged", size: size_of::<super::v1::executor::event::Acknowledged>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("task_id", 1, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("uuid", 2, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::executor::event::Acknowledged, "mesos.v1.executor.Event.Acknowledged", MESOS__V1__EXECUTOR__EVENT__ACKNOWLEDGED);
static MESOS__V1__EXECUTOR__EVENT__ERROR: Message = Message { name: "Error", size: size_of::<super::v1::executor::event::Error>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("message", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::executor::event::Error, "mesos.v1.executor.Event.Error", MESOS__V1__EXECUTOR__EVENT__ERROR);
static MESOS__V1__EXECUTOR__EVENT__KILL: Message = Message { name: "Kill", size: size_of::<super::v1::executor::event::Kill>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("task_id", 1, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("kill_policy", 2, Optional, Kind::Message(&MESOS__V1__KILLPOLICY), None, false),
] };
wire_message!(super::v1::executor::event::Kill, "mesos.v1.executor.Event.Kill", MESOS__V1__EXECUTOR__EVENT__KILL);
static MESOS__V1__EXECUTOR__EVENT__LAUNCH: Message = Message { name: "Launch", size: size_of::<super::v1::executor::event::Launch>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("task", 1, Required, Kind::Message(&MESOS__V1__TASKINFO), None, false),
] };
wire_message!(super::v1::executor::event::Launch, "mesos.v1.executor.Event.Launch", MESOS__V1__EXECUTOR__EVENT__LAUNCH);
static MESOS__V1__EXECUTOR__EVENT__LAUNCHGROUP: Message = Message { name: "LaunchGroup", size: size_of::<super::v1::executor::event::LaunchGroup>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("task_group", 1, Required, Kind::Message(&MESOS__V1__TASKGROUPINFO), None, false),
] };
wire_message!(super::v1::executor::event::LaunchGroup, "mesos.v1.executor.Event.LaunchGroup", MESOS__V1__EXECUTOR__EVENT__LAUNCHGROUP);
static MESOS__V1__EXECUTOR__EVENT__MESSAGE: Message = Message { name: "Message", size: size_of::<super::v1::executor::event::Message>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("data", 1, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::executor::event::Message, "mesos.v1.executor.Event.Message", MESOS__V1__EXECUTOR__EVENT__MESSAGE);
static MESOS__V1__EXECUTOR__EVENT__SUBSCRIBED: Message = Message { name: "Subscribed", size: size_of::<super::v1::executor::event::Subscribed>(), has_maps: true, required: 7, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("executor_info", 1, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("framework_info", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("agent_info", 3, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("container_id", 4, Optional, Kind::Message(&MESOS__V1__CONTAINERID), None, false),
] };
wire_message!(super::v1::executor::event::Subscribed, "mesos.v1.executor.Event.Subscribed", MESOS__V1__EXECUTOR__EVENT__SUBSCRIBED);
static MESOS__V1__INTERNAL__ACKNOWLEDGEOPERATIONSTATUSMESSAGE: Message = Message { name: "AcknowledgeOperationStatusMessage", size: size_of::<super::v1::internal::AcknowledgeOperationStatusMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("status_uuid", 1, Required, Kind::Message(&MESOS__V1__UUID), None, false),
    field!("operation_uuid", 2, Required, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::AcknowledgeOperationStatusMessage, "mesos.v1.internal.AcknowledgeOperationStatusMessage", MESOS__V1__INTERNAL__ACKNOWLEDGEOPERATIONSTATUSMESSAGE);
static MESOS__V1__INTERNAL__APPLYOPERATIONMESSAGE: Message = Message { name: "ApplyOperationMessage", size: size_of::<super::v1::internal::ApplyOperationMessage>(), has_maps: true, required: 6, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("operation_info", 2, Required, Kind::Message(&MESOS__V1__OFFER__OPERATION), None, false),
    field!("operation_uuid", 3, Required, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::ApplyOperationMessage, "mesos.v1.internal.ApplyOperationMessage", MESOS__V1__INTERNAL__APPLYOPERATIONMESSAGE);
static MESOS__V1__INTERNAL__ARCHIVEDFRAMEWORK: Message = Message { name: "ArchivedFramework", size: size_of::<super::v1::internal::ArchivedFramework>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("pid", 2, Optional, Kind::String, None, false),
    field!("tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASK), None, false),
] };
wire_message!(super::v1::internal::ArchivedFramework, "mesos.v1.internal.ArchivedFramework", MESOS__V1__INTERNAL__ARCHIVEDFRAMEWORK);
static MESOS__V1__INTERNAL__AUTHENTICATEMESSAGE: Message = Message { name: "AuthenticateMessage", size: size_of::<super::v1::internal::AuthenticateMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("pid", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::internal::AuthenticateMessage, "mesos.v1.internal.AuthenticateMessage", MESOS__V1__INTERNAL__AUTHENTICATEMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONCOMPLETEDMESSAGE: Message = Message { name: "AuthenticationCompletedMessage", size: size_of::<super::v1::internal::AuthenticationCompletedMessage>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::internal::AuthenticationCompletedMessage, "mesos.v1.internal.AuthenticationCompletedMessage", MESOS__V1__INTERNAL__AUTHENTICATIONCOMPLETEDMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONERRORMESSAGE: Message = Message { name: "AuthenticationErrorMessage", size: size_of::<super::v1::internal::AuthenticationErrorMessage>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("error", 1, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::internal::AuthenticationErrorMessage, "mesos.v1.internal.AuthenticationErrorMessage", MESOS__V1__INTERNAL__AUTHENTICATIONERRORMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONFAILEDMESSAGE: Message = Message { name: "AuthenticationFailedMessage", size: size_of::<super::v1::internal::AuthenticationFailedMessage>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::internal::AuthenticationFailedMessage, "mesos.v1.internal.AuthenticationFailedMessage", MESOS__V1__INTERNAL__AUTHENTICATIONFAILEDMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONMECHANISMSMESSAGE: Message = Message { name: "AuthenticationMechanismsMessage", size: size_of::<super::v1::internal::AuthenticationMechanismsMessage>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("mechanisms", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::internal::AuthenticationMechanismsMessage, "mesos.v1.internal.AuthenticationMechanismsMessage", MESOS__V1__INTERNAL__AUTHENTICATIONMECHANISMSMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONSTARTMESSAGE: Message = Message { name: "AuthenticationStartMessage", size: size_of::<super::v1::internal::AuthenticationStartMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("mechanism", 1, Required, Kind::String, None, false),
    field!("data", 2, Optional, Kind::Bytes, None, false),
] };
wire_message!(super::v1::internal::AuthenticationStartMessage, "mesos.v1.internal.AuthenticationStartMessage", MESOS__V1__INTERNAL__AUTHENTICATIONSTARTMESSAGE);
static MESOS__V1__INTERNAL__AUTHENTICATIONSTEPMESSAGE: Message = Message { name: "AuthenticationStepMessage", size: size_of::<super::v1::internal::AuthenticationStepMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("data", 1, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::internal::AuthenticationStepMessage, "mesos.v1.internal.AuthenticationStepMessage", MESOS__V1__INTERNAL__AUTHENTICATIONSTEPMESSAGE);
static MESOS__V1__INTERNAL__CHECKPOINTRESOURCESMESSAGE: Message = Message { name: "CheckpointResourcesMessage", size: size_of::<super::v1::internal::CheckpointResourcesMessage>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("resources", 1, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::internal::CheckpointResourcesMessage, "mesos.v1.internal.CheckpointResourcesMessage", MESOS__V1__INTERNAL__CHECKPOINTRESOURCESMESSAGE);
static MESOS__V1__INTERNAL__DEACTIVATEFRAMEWORKMESSAGE: Message = Message { name: "DeactivateFrameworkMessage", size: size_of::<super::v1::internal::DeactivateFrameworkMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
] };
wire_message!(super::v1::internal::DeactivateFrameworkMessage, "mesos.v1.internal.DeactivateFrameworkMessage", MESOS__V1__INTERNAL__DEACTIVATEFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__DRAINSLAVEMESSAGE: Message = Message { name: "DrainSlaveMessage", size: size_of::<super::v1::internal::DrainSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("config", 1, Required, Kind::Message(&MESOS__V1__DRAINCONFIG), None, false),
] };
wire_message!(super::v1::internal::DrainSlaveMessage, "mesos.v1.internal.DrainSlaveMessage", MESOS__V1__INTERNAL__DRAINSLAVEMESSAGE);
static MESOS__V1__INTERNAL__EXECUTORREGISTEREDMESSAGE: Message = Message { name: "ExecutorRegisteredMessage", size: size_of::<super::v1::internal::ExecutorRegisteredMessage>(), has_maps: true, required: 31, by_number: &[255, 255, 0, 1, 2, 3, 4], fields: &[
    field!("executor_info", 2, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("framework_id", 3, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("framework_info", 4, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("slave_id", 5, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("slave_info", 6, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
] };
wire_message!(super::v1::internal::ExecutorRegisteredMessage, "mesos.v1.internal.ExecutorRegisteredMessage", MESOS__V1__INTERNAL__EXECUTORREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__EXECUTORREREGISTEREDMESSAGE: Message = Message { name: "ExecutorReregisteredMessage", size: size_of::<super::v1::internal::ExecutorReregisteredMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("slave_info", 2, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
] };
wire_message!(super::v1::internal::ExecutorReregisteredMessage, "mesos.v1.internal.ExecutorReregisteredMessage", MESOS__V1__INTERNAL__EXECUTORREREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__EXECUTORTOFRAMEWORKMESSAGE: Message = Message { name: "ExecutorToFrameworkMessage", size: size_of::<super::v1::internal::ExecutorToFrameworkMessage>(), has_maps: false, required: 15, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 3, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("data", 4, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::internal::ExecutorToFrameworkMessage, "mesos.v1.internal.ExecutorToFrameworkMessage", MESOS__V1__INTERNAL__EXECUTORTOFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__EXITEDEXECUTORMESSAGE: Message = Message { name: "ExitedExecutorMessage", size: size_of::<super::v1::internal::ExitedExecutorMessage>(), has_maps: false, required: 15, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 3, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("status", 4, Required, Kind::Int32, None, false),
] };
wire_message!(super::v1::internal::ExitedExecutorMessage, "mesos.v1.internal.ExitedExecutorMessage", MESOS__V1__INTERNAL__EXITEDEXECUTORMESSAGE);
static MESOS__V1__INTERNAL__FRAMEWORKERRORMESSAGE: Message = Message { name: "FrameworkErrorMessage", size: size_of::<super::v1::internal::FrameworkErrorMessage>(), has_maps: false, required: 1, by_number: &[255, 255, 0], fields: &[
    field!("message", 2, Required, Kind::String, None, false),
] };
wire_message!(super::v1::internal::FrameworkErrorMessage, "mesos.v1.internal.FrameworkErrorMessage", MESOS__V1__INTERNAL__FRAMEWORKERRORMESSAGE);
static MESOS__V1__INTERNAL__FRAMEWORKREGISTEREDMESSAGE: Message = Message { name: "FrameworkRegisteredMessage", size: size_of::<super::v1::internal::FrameworkRegisteredMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("master_info", 2, Required, Kind::Message(&MESOS__V1__MASTERINFO), None, false),
] };
wire_message!(super::v1::internal::FrameworkRegisteredMessage, "mesos.v1.internal.FrameworkRegisteredMessage", MESOS__V1__INTERNAL__FRAMEWORKREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__FRAMEWORKREREGISTEREDMESSAGE: Message = Message { name: "FrameworkReregisteredMessage", size: size_of::<super::v1::internal::FrameworkReregisteredMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("master_info", 2, Required, Kind::Message(&MESOS__V1__MASTERINFO), None, false),
] };
wire_message!(super::v1::internal::FrameworkReregisteredMessage, "mesos.v1.internal.FrameworkReregisteredMessage", MESOS__V1__INTERNAL__FRAMEWORKREREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__FRAMEWORKTOEXECUTORMESSAGE: Message = Message { name: "FrameworkToExecutorMessage", size: size_of::<super::v1::internal::FrameworkToExecutorMessage>(), has_maps: false, required: 15, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 3, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("data", 4, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::internal::FrameworkToExecutorMessage, "mesos.v1.internal.FrameworkToExecutorMessage", MESOS__V1__INTERNAL__FRAMEWORKTOEXECUTORMESSAGE);
static MESOS__V1__INTERNAL__KILLTASKMESSAGE: Message = Message { name: "KillTaskMessage", size: size_of::<super::v1::internal::KillTaskMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("task_id", 2, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("kill_policy", 3, Optional, Kind::Message(&MESOS__V1__KILLPOLICY), None, false),
] };
wire_message!(super::v1::internal::KillTaskMessage, "mesos.v1.internal.KillTaskMessage", MESOS__V1__INTERNAL__KILLTASKMESSAGE);
static MESOS__V1__INTERNAL__LAUNCHTASKSMESSAGE: Message = Message { name: "LaunchTasksMessage", size: size_of::<super::v1::internal::LaunchTasksMessage>(), has_maps: true, required: 1, by_number: &[255, 0, 255, 1, 255, 2, 3], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASKINFO), None, false),
    field!("filters", 5, Optional, Kind::Message(&MESOS__V1__FILTERS), None, false),
    field!("offer_ids", 6, Repeated, Kind::Message(&MESOS__V1__OFFERID), None, false),
] };
wire_message!(super::v1::internal::LaunchTasksMessage, "mesos.v1.internal.LaunchTasksMessage", MESOS__V1__INTERNAL__LAUNCHTASKSMESSAGE);
static MESOS__V1__INTERNAL__LOSTSLAVEMESSAGE: Message = Message { name: "LostSlaveMessage", size: size_of::<super::v1::internal::LostSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::internal::LostSlaveMessage, "mesos.v1.internal.LostSlaveMessage", MESOS__V1__INTERNAL__LOSTSLAVEMESSAGE);
static MESOS__V1__INTERNAL__MASTERSLAVECONNECTION: Message = Message { name: "MasterSlaveConnection", size: size_of::<super::v1::internal::MasterSlaveConnection>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("total_ping_timeout_seconds", 1, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::internal::MasterSlaveConnection, "mesos.v1.internal.MasterSlaveConnection", MESOS__V1__INTERNAL__MASTERSLAVECONNECTION);
static MESOS__V1__INTERNAL__PINGSLAVEMESSAGE: Message = Message { name: "PingSlaveMessage", size: size_of::<super::v1::internal::PingSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("connected", 1, Required, Kind::Bool, None, false),
] };
wire_message!(super::v1::internal::PingSlaveMessage, "mesos.v1.internal.PingSlaveMessage", MESOS__V1__INTERNAL__PINGSLAVEMESSAGE);
static MESOS__V1__INTERNAL__PONGSLAVEMESSAGE: Message = Message { name: "PongSlaveMessage", size: size_of::<super::v1::internal::PongSlaveMessage>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::internal::PongSlaveMessage, "mesos.v1.internal.PongSlaveMessage", MESOS__V1__INTERNAL__PONGSLAVEMESSAGE);
static MESOS__V1__INTERNAL__RECONCILETASKSMESSAGE: Message = Message { name: "ReconcileTasksMessage", size: size_of::<super::v1::internal::ReconcileTasksMessage>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("statuses", 2, Repeated, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
    field!("framework", 3, Optional, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::internal::ReconcileTasksMessage, "mesos.v1.internal.ReconcileTasksMessage", MESOS__V1__INTERNAL__RECONCILETASKSMESSAGE);
static MESOS__V1__INTERNAL__RECONNECTEXECUTORMESSAGE: Message = Message { name: "ReconnectExecutorMessage", size: size_of::<super::v1::internal::ReconnectExecutorMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::internal::ReconnectExecutorMessage, "mesos.v1.internal.ReconnectExecutorMessage", MESOS__V1__INTERNAL__RECONNECTEXECUTORMESSAGE);
static MESOS__V1__INTERNAL__REGISTEREXECUTORMESSAGE: Message = Message { name: "RegisterExecutorMessage", size: size_of::<super::v1::internal::RegisterExecutorMessage>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 2, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
] };
wire_message!(super::v1::internal::RegisterExecutorMessage, "mesos.v1.internal.RegisterExecutorMessage", MESOS__V1__INTERNAL__REGISTEREXECUTORMESSAGE);
static MESOS__V1__INTERNAL__REGISTERFRAMEWORKMESSAGE: Message = Message { name: "RegisterFrameworkMessage", size: size_of::<super::v1::internal::RegisterFrameworkMessage>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("framework", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::internal::RegisterFrameworkMessage, "mesos.v1.internal.RegisterFrameworkMessage", MESOS__V1__INTERNAL__REGISTERFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__REGISTERSLAVEMESSAGE: Message = Message { name: "RegisterSlaveMessage", size: size_of::<super::v1::internal::RegisterSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 2, 1, 3, 4], fields: &[
    field!("slave", 1, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("checkpointed_resources", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("version", 2, Optional, Kind::String, None, false),
    field!("agent_capabilities", 4, Repeated, Kind::Message(&MESOS__V1__AGENTINFO__CAPABILITY), None, false),
    field!("resource_version_uuid", 5, Optional, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::RegisterSlaveMessage, "mesos.v1.internal.RegisterSlaveMessage", MESOS__V1__INTERNAL__REGISTERSLAVEMESSAGE);
static MESOS__V1__INTERNAL__REREGISTEREXECUTORMESSAGE: Message = Message { name: "ReregisterExecutorMessage", size: size_of::<super::v1::internal::ReregisterExecutorMessage>(), has_maps: true, required: 3, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("executor_id", 1, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASKINFO), None, false),
    field!("updates", 4, Repeated, Kind::Message(&MESOS__V1__INTERNAL__STATUSUPDATE), None, false),
] };
wire_message!(super::v1::internal::ReregisterExecutorMessage, "mesos.v1.internal.ReregisterExecutorMessage", MESOS__V1__INTERNAL__REREGISTEREXECUTORMESSAGE);
static MESOS__V1__INTERNAL__REREGISTERFRAMEWORKMESSAGE: Message = Message { name: "ReregisterFrameworkMessage", size: size_of::<super::v1::internal::ReregisterFrameworkMessage>(), has_maps: true, required: 3, by_number: &[255, 255, 0, 1], fields: &[
    field!("framework", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("failover", 3, Required, Kind::Bool, None, false),
] };
wire_message!(super::v1::internal::ReregisterFrameworkMessage, "mesos.v1.internal.ReregisterFrameworkMessage", MESOS__V1__INTERNAL__REREGISTERFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__REREGISTERSLAVEMESSAGE: Message = Message { name: "ReregisterSlaveMessage", size: size_of::<super::v1::internal::ReregisterSlaveMessage>(), has_maps: true, required: 1, by_number: &[255, 255, 0, 3, 2, 5, 6, 1, 4, 7, 8], fields: &[
    field!("slave", 2, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("checkpointed_resources", 7, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("executor_infos", 4, Repeated, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASK), None, false),
    field!("frameworks", 8, Repeated, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("completed_frameworks", 5, Repeated, Kind::Message(&MESOS__V1__INTERNAL__ARCHIVEDFRAMEWORK), None, false),
    field!("version", 6, Optional, Kind::String, None, false),
    field!("agent_capabilities", 9, Repeated, Kind::Message(&MESOS__V1__AGENTINFO__CAPABILITY), None, false),
    field!("resource_version_uuid", 10, Optional, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::ReregisterSlaveMessage, "mesos.v1.internal.ReregisterSlaveMessage", MESOS__V1__INTERNAL__REREGISTERSLAVEMESSAGE);
static MESOS__V1__INTERNAL__RESCINDRESOURCEOFFERMESSAGE: Message = Message { name: "RescindResourceOfferMessage", size: size_of::<super::v1::internal::RescindResourceOfferMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("offer_id", 1, Required, Kind::Message(&MESOS__V1__OFFERID), None, false),
] };
wire_message!(super::v1::internal::RescindResourceOfferMessage, "mesos.v1.internal.RescindResourceOfferMessage", MESOS__V1__INTERNAL__RESCINDRESOURCEOFFERMESSAGE);
static MESOS__V1__INTERNAL__RESOURCEOFFERSMESSAGE: Message = Message { name: "ResourceOffersMessage", size: size_of::<super::v1::internal::ResourceOffersMessage>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("offers", 1, Repeated, Kind::Message(&MESOS__V1__OFFER), None, false),
    field!("pids", 2, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::internal::ResourceOffersMessage, "mesos.v1.internal.ResourceOffersMessage", MESOS__V1__INTERNAL__RESOURCEOFFERSMESSAGE);
static MESOS__V1__INTERNAL__RESOURCEREQUESTMESSAGE: Message = Message { name: "ResourceRequestMessage", size: size_of::<super::v1::internal::ResourceRequestMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("requests", 2, Repeated, Kind::Message(&MESOS__V1__REQUEST), None, false),
] };
wire_message!(super::v1::internal::ResourceRequestMessage, "mesos.v1.internal.ResourceRequestMessage", MESOS__V1__INTERNAL__RESOURCEREQUESTMESSAGE);
static MESOS__V1__INTERNAL__REVIVEOFFERSMESSAGE: Message = Message { name: "ReviveOffersMessage", size: size_of::<super::v1::internal::ReviveOffersMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("roles", 2, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::internal::ReviveOffersMessage, "mesos.v1.internal.ReviveOffersMessage", MESOS__V1__INTERNAL__REVIVEOFFERSMESSAGE);
static MESOS__V1__INTERNAL__RUNTASKGROUPMESSAGE: Message = Message { name: "RunTaskGroupMessage", size: size_of::<super::v1::internal::RunTaskGroupMessage>(), has_maps: true, required: 7, by_number: &[255, 0, 1, 2, 255, 3], fields: &[
    field!("framework", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("executor", 2, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("task_group", 3, Required, Kind::Message(&MESOS__V1__TASKGROUPINFO), None, false),
    field!("launch_executor", 5, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::internal::RunTaskGroupMessage, "mesos.v1.internal.RunTaskGroupMessage", MESOS__V1__INTERNAL__RUNTASKGROUPMESSAGE);
static MESOS__V1__INTERNAL__RUNTASKMESSAGE: Message = Message { name: "RunTaskMessage", size: size_of::<super::v1::internal::RunTaskMessage>(), has_maps: true, required: 6, by_number: &[255, 0, 1, 3, 2, 255, 4], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("framework", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("task", 4, Required, Kind::Message(&MESOS__V1__TASKINFO), None, false),
    field!("pid", 3, Optional, Kind::String, None, false),
    field!("launch_executor", 6, Optional, Kind::Bool, None, false),
] };
wire_message!(super::v1::internal::RunTaskMessage, "mesos.v1.internal.RunTaskMessage", MESOS__V1__INTERNAL__RUNTASKMESSAGE);
static MESOS__V1__INTERNAL__SHUTDOWNEXECUTORMESSAGE: Message = Message { name: "ShutdownExecutorMessage", size: size_of::<super::v1::internal::ShutdownExecutorMessage>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("executor_id", 1, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("framework_id", 2, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
] };
wire_message!(super::v1::internal::ShutdownExecutorMessage, "mesos.v1.internal.ShutdownExecutorMessage", MESOS__V1__INTERNAL__SHUTDOWNEXECUTORMESSAGE);
static MESOS__V1__INTERNAL__SHUTDOWNFRAMEWORKMESSAGE: Message = Message { name: "ShutdownFrameworkMessage", size: size_of::<super::v1::internal::ShutdownFrameworkMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
] };
wire_message!(super::v1::internal::ShutdownFrameworkMessage, "mesos.v1.internal.ShutdownFrameworkMessage", MESOS__V1__INTERNAL__SHUTDOWNFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__SHUTDOWNMESSAGE: Message = Message { name: "ShutdownMessage", size: size_of::<super::v1::internal::ShutdownMessage>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("message", 1, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::internal::ShutdownMessage, "mesos.v1.internal.ShutdownMessage", MESOS__V1__INTERNAL__SHUTDOWNMESSAGE);
static MESOS__V1__INTERNAL__SLAVEREGISTEREDMESSAGE: Message = Message { name: "SlaveRegisteredMessage", size: size_of::<super::v1::internal::SlaveRegisteredMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("connection", 2, Optional, Kind::Message(&MESOS__V1__INTERNAL__MASTERSLAVECONNECTION), None, false),
] };
wire_message!(super::v1::internal::SlaveRegisteredMessage, "mesos.v1.internal.SlaveRegisteredMessage", MESOS__V1__INTERNAL__SLAVEREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__SLAVEREREGISTEREDMESSAGE: Message = Message { name: "SlaveReregisteredMessage", size: size_of::<super::v1::internal::SlaveReregisteredMessage>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("reconciliations", 2, Repeated, Kind::Message(&MESOS__V1__INTERNAL__RECONCILETASKSMESSAGE), None, false),
    field!("connection", 3, Optional, Kind::Message(&MESOS__V1__INTERNAL__MASTERSLAVECONNECTION), None, false),
] };
wire_message!(super::v1::internal::SlaveReregisteredMessage, "mesos.v1.internal.SlaveReregisteredMessage", MESOS__V1__INTERNAL__SLAVEREREGISTEREDMESSAGE);
static MESOS__V1__INTERNAL__STATUSUPDATE: Message = Message { name: "StatusUpdate", size: size_of::<super::v1::internal::StatusUpdate>(), has_maps: false, required: 25, by_number: &[255, 0, 1, 2, 3, 4, 5, 6], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("executor_id", 2, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("slave_id", 3, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("status", 4, Required, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
    field!("timestamp", 5, Required, Kind::Double, None, false),
    field!("uuid", 6, Optional, Kind::Bytes, None, false),
    field!("latest_state", 7, Optional, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
] };
wire_message!(super::v1::internal::StatusUpdate, "mesos.v1.internal.StatusUpdate", MESOS__V1__INTERNAL__STATUSUPDATE);
static MESOS__V1__INTERNAL__STATUSUPDATEACKNOWLEDGEMENTMESSAGE: Message = Message { name: "StatusUpdateAcknowledgementMessage", size: size_of::<super::v1::internal::StatusUpdateAcknowledgementMessage>(), has_maps: false, required: 15, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("framework_id", 2, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("task_id", 3, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("uuid", 4, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::internal::StatusUpdateAcknowledgementMessage, "mesos.v1.internal.StatusUpdateAcknowledgementMessage", MESOS__V1__INTERNAL__STATUSUPDATEACKNOWLEDGEMENTMESSAGE);
static MESOS__V1__INTERNAL__STATUSUPDATEMESSAGE: Message = Message { name: "StatusUpdateMessage", size: size_of::<super::v1::internal::StatusUpdateMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("update", 1, Required, Kind::Message(&MESOS__V1__INTERNAL__STATUSUPDATE), None, false),
    field!("pid", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::internal::StatusUpdateMessage, "mesos.v1.internal.StatusUpdateMessage", MESOS__V1__INTERNAL__STATUSUPDATEMESSAGE);
static MESOS__V1__INTERNAL__UNREGISTERFRAMEWORKMESSAGE: Message = Message { name: "UnregisterFrameworkMessage", size: size_of::<super::v1::internal::UnregisterFrameworkMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
] };
wire_message!(super::v1::internal::UnregisterFrameworkMessage, "mesos.v1.internal.UnregisterFrameworkMessage", MESOS__V1__INTERNAL__UNREGISTERFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__UNREGISTERSLAVEMESSAGE: Message = Message { name: "UnregisterSlaveMessage", size: size_of::<super::v1::internal::UnregisterSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::internal::UnregisterSlaveMessage, "mesos.v1.internal.UnregisterSlaveMessage", MESOS__V1__INTERNAL__UNREGISTERSLAVEMESSAGE);
static MESOS__V1__INTERNAL__UPDATEFRAMEWORKMESSAGE: Message = Message { name: "UpdateFrameworkMessage", size: size_of::<super::v1::internal::UpdateFrameworkMessage>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("pid", 2, Optional, Kind::String, None, false),
    field!("framework_info", 3, Optional, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::internal::UpdateFrameworkMessage, "mesos.v1.internal.UpdateFrameworkMessage", MESOS__V1__INTERNAL__UPDATEFRAMEWORKMESSAGE);
static MESOS__V1__INTERNAL__UPDATEOPERATIONSTATUSMESSAGE: Message = Message { name: "UpdateOperationStatusMessage", size: size_of::<super::v1::internal::UpdateOperationStatusMessage>(), has_maps: false, required: 4, by_number: &[255, 0, 1, 2, 3, 4], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("slave_id", 2, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("status", 3, Required, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
    field!("latest_status", 4, Optional, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
    field!("operation_uuid", 5, Optional, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::UpdateOperationStatusMessage, "mesos.v1.internal.UpdateOperationStatusMessage", MESOS__V1__INTERNAL__UPDATEOPERATIONSTATUSMESSAGE);
static MESOS__V1__INTERNAL__UPDATESLAVEMESSAGE: Message = Message { name: "UpdateSlaveMessage", size: size_of::<super::v1::internal::UpdateSlaveMessage>(), has_maps: false, required: 1, by_number: &[255, 0, 2, 255, 255, 1, 255, 3], fields: &[
    field!("slave_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("update_oversubscribed_resources", 5, Optional, Kind::Bool, None, false),
    field!("oversubscribed_resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("resource_version_uuid", 7, Optional, Kind::Message(&MESOS__V1__UUID), None, false),
] };
wire_message!(super::v1::internal::UpdateSlaveMessage, "mesos.v1.internal.UpdateSlaveMessage", MESOS__V1__INTERNAL__UPDATESLAVEMESSAGE);
static MESOS__V1__MAINTENANCE__CLUSTERSTATUS: Message = Message { name: "ClusterStatus", size: size_of::<super::v1::maintenance::ClusterStatus>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("draining_machines", 1, Repeated, Kind::Message(&MESOS__V1__MAINTENANCE__CLUSTERSTATUS__DRAININGMACHINE), None, false),
    field!("down_machines", 2, Repeated, Kind::Message(&MESOS__V1__MACHINEID), None, false),
] };
wire_message!(super::v1::maintenance::ClusterStatus, "mesos.v1.maintenance.ClusterStatus", MESOS__V1__MAINTENANCE__CLUSTERSTATUS);
static MESOS__V1__MAINTENANCE__CLUSTERSTATUS__DRAININGMACHINE: Message = Message { name: "DrainingMachine", size: size_of::<super::v1::maintenance::cluster_status::DrainingMachine>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("id", 1, Required, Kind::Message(&MESOS__V1__MACHINEID), None, false),
    field!("statuses", 2, Repeated, Kind::Message(&MESOS__V1__ALLOCATOR__INVERSEOFFERSTATUS), None, false),
] };
wire_message!(super::v1::maintenance::cluster_status::DrainingMachine, "mesos.v1.maintenance.ClusterStatus.DrainingMachine", MESOS__V1__MAINTENANCE__CLUSTERSTATUS__DRAININGMACHINE);
static MESOS__V1__MAINTENANCE__SCHEDULE: Message = Message { name: "Schedule", size: size_of::<super::v1::maintenance::Schedule>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("windows", 1, Repeated, Kind::Message(&MESOS__V1__MAINTENANCE__WINDOW), None, false),
] };
wire_message!(super::v1::maintenance::Schedule, "mesos.v1.maintenance.Schedule", MESOS__V1__MAINTENANCE__SCHEDULE);
static MESOS__V1__MAINTENANCE__WINDOW: Message = Message { name: "Window", size: size_of::<super::v1::maintenance::Window>(), has_maps: false, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("machine_ids", 1, Repeated, Kind::Message(&MESOS__V1__MACHINEID), None, false),
    field!("unavailability", 2, Required, Kind::Message(&MESOS__V1__UNAVAILABILITY), None, false),
] };
wire_message!(super::v1::maintenance::Window, "mesos.v1.maintenance.Window", MESOS__V1__MAINTENANCE__WINDOW);
static MESOS__V1__MASTER__CALL: Message = Message { name: "Call", size: size_of::<super::v1::master::Call>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 12, 13, 14, 21, 22, 19, 20, 10, 11, 18, 15, 16, 17], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__MASTER__CALL__TYPE), None, false),
    field!("get_metrics", 2, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__GETMETRICS), None, false),
    field!("set_logging_level", 3, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__SETLOGGINGLEVEL), None, false),
    field!("list_files", 4, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__LISTFILES), None, false),
    field!("read_file", 5, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__READFILE), None, false),
    field!("update_weights", 6, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__UPDATEWEIGHTS), None, false),
    field!("reserve_resources", 7, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__RESERVERESOURCES), None, false),
    field!("unreserve_resources", 8, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__UNRESERVERESOURCES), None, false),
    field!("create_volumes", 9, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__CREATEVOLUMES), None, false),
    field!("destroy_volumes", 10, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__DESTROYVOLUMES), None, false),
    field!("grow_volume", 18, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__GROWVOLUME), None, false),
    field!("shrink_volume", 19, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__SHRINKVOLUME), None, false),
    field!("update_maintenance_schedule", 11, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__UPDATEMAINTENANCESCHEDULE), None, false),
    field!("start_maintenance", 12, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__STARTMAINTENANCE), None, false),
    field!("stop_maintenance", 13, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__STOPMAINTENANCE), None, false),
    field!("drain_agent", 21, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__DRAINAGENT), None, false),
    field!("deactivate_agent", 22, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__DEACTIVATEAGENT), None, false),
    field!("reactivate_agent", 23, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__REACTIVATEAGENT), None, false),
    field!("update_quota", 20, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__UPDATEQUOTA), None, false),
    field!("teardown", 16, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__TEARDOWN), None, false),
    field!("mark_agent_gone", 17, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__MARKAGENTGONE), None, false),
    field!("set_quota", 14, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__SETQUOTA), None, false),
    field!("remove_quota", 15, Optional, Kind::Message(&MESOS__V1__MASTER__CALL__REMOVEQUOTA), None, false),
] };
wire_message!(super::v1::master::Call, "mesos.v1.master.Call", MESOS__V1__MASTER__CALL);
static MESOS__V1__MASTER__CALL__CREATEVOLUMES: Message = Message { name: "CreateVolumes", size: size_of::<super::v1::master::call::CreateVolumes>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("volumes", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::call::CreateVolumes, "mesos.v1.master.Call.CreateVolumes", MESOS__V1__MASTER__CALL__CREATEVOLUMES);
static MESOS__V1__MASTER__CALL__DEACTIVATEAGENT: Message = Message { name: "DeactivateAgent", size: size_of::<super::v1::master::call::DeactivateAgent>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::master::call::DeactivateAgent, "mesos.v1.master.Call.DeactivateAgent", MESOS__V1__MASTER__CALL__DEACTIVATEAGENT);
static MESOS__V1__MASTER__CALL__DESTROYVOLUMES: Message = Message { name: "DestroyVolumes", size: size_of::<super::v1::master::call::DestroyVolumes>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("volumes", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::call::DestroyVolumes, "mesos.v1.master.Call.DestroyVolumes", MESOS__V1__MASTER__CALL__DESTROYVOLUMES);
static MESOS__V1__MASTER__CALL__DRAINAGENT: Message = Message { name: "DrainAgent", size: size_of::<super::v1::master::call::DrainAgent>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("max_grace_period", 2, Optional, Kind::Message(&MESOS__V1__MASTER__GOOGLEDURATION), None, false),
    field!("mark_gone", 3, Optional, Kind::Bool, Some("false"), false),
] };
wire_message!(super::v1::master::call::DrainAgent, "mesos.v1.master.Call.DrainAgent", MESOS__V1__MASTER__CALL__DRAINAGENT);
static MESOS__V1__MASTER__CALL__GETMETRICS: Message = Message { name: "GetMetrics", size: size_of::<super::v1::master::call::GetMetrics>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("timeout", 1, Optional, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::master::call::GetMetrics, "mesos.v1.master.Call.GetMetrics", MESOS__V1__MASTER__CALL__GETMETRICS);
static MESOS__V1__MASTER__CALL__GROWVOLUME: Message = Message { name: "GrowVolume", size: size_of::<super::v1::master::call::GrowVolume>(), has_maps: false, required: 6, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("volume", 2, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("addition", 3, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::call::GrowVolume, "mesos.v1.master.Call.GrowVolume", MESOS__V1__MASTER__CALL__GROWVOLUME);
static MESOS__V1__MASTER__CALL__LISTFILES: Message = Message { name: "ListFiles", size: size_of::<super::v1::master::call::ListFiles>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::master::call::ListFiles, "mesos.v1.master.Call.ListFiles", MESOS__V1__MASTER__CALL__LISTFILES);
static MESOS__V1__MASTER__CALL__MARKAGENTGONE: Message = Message { name: "MarkAgentGone", size: size_of::<super::v1::master::call::MarkAgentGone>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::master::call::MarkAgentGone, "mesos.v1.master.Call.MarkAgentGone", MESOS__V1__MASTER__CALL__MARKAGENTGONE);
static MESOS__V1__MASTER__CALL__REACTIVATEAGENT: Message = Message { name: "ReactivateAgent", size: size_of::<super::v1::master::call::ReactivateAgent>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::master::call::ReactivateAgent, "mesos.v1.master.Call.ReactivateAgent", MESOS__V1__MASTER__CALL__REACTIVATEAGENT);
static MESOS__V1__MASTER__CALL__READFILE: Message = Message { name: "ReadFile", size: size_of::<super::v1::master::call::ReadFile>(), has_maps: false, required: 3, by_number: &[255, 0, 1, 2], fields: &[
    field!("path", 1, Required, Kind::String, None, false),
    field!("offset", 2, Required, Kind::Uint64, None, false),
    field!("length", 3, Optional, Kind::Uint64, None, false),
] };
wire_message!(super::v1::master::call::ReadFile, "mesos.v1.master.Call.ReadFile", MESOS__V1__MASTER__CALL__READFILE);
static MESOS__V1__MASTER__CALL__REMOVEQUOTA: Message = Message { name: "RemoveQuota", size: size_of::<super::v1::master::call::RemoveQuota>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("role", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::master::call::RemoveQuota, "mesos.v1.master.Call.RemoveQuota", MESOS__V1__MASTER__CALL__REMOVEQUOTA);
static MESOS__V1__MASTER__CALL__RESERVERESOURCES: Message = Message { name: "ReserveResources", size: size_of::<super::v1::master::call::ReserveResources>(), has_maps: false, required: 1, by_number: &[255, 0, 2, 1], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("source", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::call::ReserveResources, "mesos.v1.master.Call.ReserveResources", MESOS__V1__MASTER__CALL__RESERVERESOURCES);
static MESOS__V1__MASTER__CALL__SETLOGGINGLEVEL: Message = Message { name: "SetLoggingLevel", size: size_of::<super::v1::master::call::SetLoggingLevel>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("level", 1, Required, Kind::Uint32, None, false),
    field!("duration", 2, Required, Kind::Message(&MESOS__V1__DURATIONINFO), None, false),
] };
wire_message!(super::v1::master::call::SetLoggingLevel, "mesos.v1.master.Call.SetLoggingLevel", MESOS__V1__MASTER__CALL__SETLOGGINGLEVEL);
static MESOS__V1__MASTER__CALL__SETQUOTA: Message = Message { name: "SetQuota", size: size_of::<super::v1::master::call::SetQuota>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("quota_request", 1, Required, Kind::Message(&MESOS__V1__QUOTA__QUOTAREQUEST), None, false),
] };
wire_message!(super::v1::master::call::SetQuota, "mesos.v1.master.Call.SetQuota", MESOS__V1__MASTER__CALL__SETQUOTA);
static MESOS__V1__MASTER__CALL__SHRINKVOLUME: Message = Message { name: "ShrinkVolume", size: size_of::<super::v1::master::call::ShrinkVolume>(), has_maps: false, required: 6, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("volume", 2, Required, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("subtract", 3, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
wire_message!(super::v1::master::call::ShrinkVolume, "mesos.v1.master.Call.ShrinkVolume", MESOS__V1__MASTER__CALL__SHRINKVOLUME);
static MESOS__V1__MASTER__CALL__STARTMAINTENANCE: Message = Message { name: "StartMaintenance", size: size_of::<super::v1::master::call::StartMaintenance>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("machines", 1, Repeated, Kind::Message(&MESOS__V1__MACHINEID), None, false),
] };
wire_message!(super::v1::master::call::StartMaintenance, "mesos.v1.master.Call.StartMaintenance", MESOS__V1__MASTER__CALL__STARTMAINTENANCE);
static MESOS__V1__MASTER__CALL__STOPMAINTENANCE: Message = Message { name: "StopMaintenance", size: size_of::<super::v1::master::call::StopMaintenance>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("machines", 1, Repeated, Kind::Message(&MESOS__V1__MACHINEID), None, false),
] };
wire_message!(super::v1::master::call::StopMaintenance, "mesos.v1.master.Call.StopMaintenance", MESOS__V1__MASTER__CALL__STOPMAINTENANCE);
static MESOS__V1__MASTER__CALL__TEARDOWN: Message = Message { name: "Teardown", size: size_of::<super::v1::master::call::Teardown>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
] };
wire_message!(super::v1::master::call::Teardown, "mesos.v1.master.Call.Teardown", MESOS__V1__MASTER__CALL__TEARDOWN);
static MESOS__V1__MASTER__CALL__UNRESERVERESOURCES: Message = Message { name: "UnreserveResources", size: size_of::<super::v1::master::call::UnreserveResources>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::call::UnreserveResources, "mesos.v1.master.Call.UnreserveResources", MESOS__V1__MASTER__CALL__UNRESERVERESOURCES);
static MESOS__V1__MASTER__CALL__UPDATEMAINTENANCESCHEDULE: Message = Message { name: "UpdateMaintenanceSchedule", size: size_of::<super::v1::master::call::UpdateMaintenanceSchedule>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("schedule", 1, Required, Kind::Message(&MESOS__V1__MAINTENANCE__SCHEDULE), None, false),
] };
wire_message!(super::v1::master::call::UpdateMaintenanceSchedule, "mesos.v1.master.Call.UpdateMaintenanceSchedule", MESOS__V1__MASTER__CALL__UPDATEMAINTENANCESCHEDULE);
static MESOS__V1__MASTER__CALL__UPDATEQUOTA: Message = Message { name: "UpdateQuota", size: size_of::<super::v1::master::call::UpdateQuota>(), has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("force", 1, Optional, Kind::Bool, None, false),
    field!("quota_configs", 2, Repeated, Kind::Message(&MESOS__V1__QUOTA__QUOTACONFIG), None, false),
] };
wire_message!(super::v1::master::call::UpdateQuota, "mesos.v1.master.Call.UpdateQuota", MESOS__V1__MASTER__CALL__UPDATEQUOTA);
static MESOS__V1__MASTER__CALL__UPDATEWEIGHTS: Message = Message { name: "UpdateWeights", size: size_of::<super::v1::master::call::UpdateWeights>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("weight_infos", 1, Repeated, Kind::Message(&MESOS__V1__WEIGHTINFO), None, false),
] };
wire_message!(super::v1::master::call::UpdateWeights, "mesos.v1.master.Call.UpdateWeights", MESOS__V1__MASTER__CALL__UPDATEWEIGHTS);
static MESOS__V1__MASTER__EVENT: Message = Message { name: "Event", size: size_of::<super::v1::master::Event>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__MASTER__EVENT__TYPE), None, false),
    field!("subscribed", 2, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__SUBSCRIBED), None, false),
    field!("task_added", 3, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__TASKADDED), None, false),
    field!("task_updated", 4, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__TASKUPDATED), None, false),
    field!("agent_added", 5, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__AGENTADDED), None, false),
    field!("agent_removed", 6, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__AGENTREMOVED), None, false),
    field!("framework_added", 7, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__FRAMEWORKADDED), None, false),
    field!("framework_updated", 8, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__FRAMEWORKUPDATED), None, false),
    field!("framework_removed", 9, Optional, Kind::Message(&MESOS__V1__MASTER__EVENT__FRAMEWORKREMOVED), None, false),
] };
wire_message!(super::v1::master::Event, "mesos.v1.master.Event", MESOS__V1__MASTER__EVENT);
static MESOS__V1__MASTER__EVENT__AGENTADDED: Message = Message { name: "AgentAdded", size: size_of::<super::v1::master::event::AgentAdded>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent", 1, Required, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT), None, false),
] };
wire_message!(super::v1::master::event::AgentAdded, "mesos.v1.master.Event.AgentAdded", MESOS__V1__MASTER__EVENT__AGENTADDED);
static MESOS__V1__MASTER__EVENT__AGENTREMOVED: Message = Message { name: "AgentRemoved", size: size_of::<super::v1::master::event::AgentRemoved>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::master::event::AgentRemoved, "mesos.v1.master.Event.AgentRemoved", MESOS__V1__MASTER__EVENT__AGENTREMOVED);
static MESOS__V1__MASTER__EVENT__FRAMEWORKADDED: Message = Message { name: "FrameworkAdded", size: size_of::<super::v1::master::event::FrameworkAdded>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("framework", 1, Required, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, false),
] };
wire_message!(super::v1::master::event::FrameworkAdded, "mesos.v1.master.Event.FrameworkAdded", MESOS__V1__MASTER__EVENT__FRAMEWORKADDED);
static MESOS__V1__MASTER__EVENT__FRAMEWORKREMOVED: Message = Message { name: "FrameworkRemoved", size: size_of::<super::v1::master::event::FrameworkRemoved>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::master::event::FrameworkRemoved, "mesos.v1.master.Event.FrameworkRemoved", MESOS__V1__MASTER__EVENT__FRAMEWORKREMOVED);
static MESOS__V1__MASTER__EVENT__FRAMEWORKUPDATED: Message = Message { name: "FrameworkUpdated", size: size_of::<super::v1::master::event::FrameworkUpdated>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("framework", 1, Required, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, false),
] };
wire_message!(super::v1::master::event::FrameworkUpdated, "mesos.v1.master.Event.FrameworkUpdated", MESOS__V1__MASTER__EVENT__FRAMEWORKUPDATED);
static MESOS__V1__MASTER__EVENT__SUBSCRIBED: Message = Message { name: "Subscribed", size: size_of::<super::v1::master::event::Subscribed>(), has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("get_state", 1, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETSTATE), None, false),
    field!("heartbeat_interval_seconds", 2, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::master::event::Subscribed, "mesos.v1.master.Event.Subscribed", MESOS__V1__MASTER__EVENT__SUBSCRIBED);
static MESOS__V1__MASTER__EVENT__TASKADDED: Message = Message { name: "TaskAdded", size: size_of::<super::v1::master::event::TaskAdded>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("task", 1, Required, Kind::Message(&MESOS__V1__TASK), None, false),
] };
wire_message!(super::v1::master::event::TaskAdded, "mesos.v1.master.Event.TaskAdded", MESOS__V1__MASTER__EVENT__TASKADDED);
static MESOS__V1__MASTER__EVENT__TASKUPDATED: Message = Message { name: "TaskUpdated", size: size_of::<super::v1::master::event::TaskUpdated>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("status", 2, Required, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
    field!("state", 3, Required, Kind::Enum(&MESOS__V1__TASKSTATE), None, false),
] };
wire_message!(super::v1::master::event::TaskUpdated, "mesos.v1.master.Event.TaskUpdated", MESOS__V1__MASTER__EVENT__TASKUPDATED);
static MESOS__V1__MASTER__GOOGLEDURATION: Message = Message { name: "GoogleDuration", size: size_of::<super::v1::master::GoogleDuration>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("seconds", 1, Optional, Kind::Int64, None, false),
    field!("nanos", 2, Optional, Kind::Int32, None, false),
] };
wire_message!(super::v1::master::GoogleDuration, "mesos.v1.master.GoogleDuration", MESOS__V1__MASTER__GOOGLEDURATION);
static MESOS__V1__MASTER__RESPONSE: Message = Message { name: "Response", size: size_of::<super::v1::master::Response>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 13, 14, 15, 16, 17, 18, 19, 12], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__MASTER__RESPONSE__TYPE), None, false),
    field!("get_health", 2, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETHEALTH), None, false),
    field!("get_flags", 3, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFLAGS), None, false),
    field!("get_version", 4, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETVERSION), None, false),
    field!("get_metrics", 5, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETMETRICS), None, false),
    field!("get_logging_level", 6, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETLOGGINGLEVEL), None, false),
    field!("list_files", 7, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__LISTFILES), None, false),
    field!("read_file", 8, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__READFILE), None, false),
    field!("get_state", 9, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETSTATE), None, false),
    field!("get_agents", 10, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETAGENTS), None, false),
    field!("get_frameworks", 11, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS), None, false),
    field!("get_executors", 12, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETEXECUTORS), None, false),
    field!("get_operations", 20, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETOPERATIONS), None, false),
    field!("get_tasks", 13, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETTASKS), None, false),
    field!("get_roles", 14, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETROLES), None, false),
    field!("get_weights", 15, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETWEIGHTS), None, false),
    field!("get_master", 16, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETMASTER), None, false),
    field!("get_maintenance_status", 17, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESTATUS), None, false),
    field!("get_maintenance_schedule", 18, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESCHEDULE), None, false),
    field!("get_quota", 19, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETQUOTA), None, false),
] };
wire_message!(super::v1::master::Response, "mesos.v1.master.Response", MESOS__V1__MASTER__RESPONSE);
static MESOS__V1__MASTER__RESPONSE__GETAGENTS: Message = Message { name: "GetAgents", size: size_of::<super::v1::master::response::GetAgents>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("agents", 1, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT), None, true),
    field!("recovered_agents", 2, Repeated, Kind::Message(&MESOS__V1__AGENTINFO), None, true),
] };
wire_message!(super::v1::master::response::GetAgents, "mesos.v1.master.Response.GetAgents", MESOS__V1__MASTER__RESPONSE__GETAGENTS);
static MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT: Message = Message { name: "Agent", size: size_of::<super::v1::master::response::get_agents::Agent>(), has_maps: false, required: 11, by_number: &[255, 0, 1, 3, 4, 5, 6, 7, 8, 9, 10, 11, 2, 12, 13], fields: &[
    field!("agent_info", 1, Required, Kind::Message(&MESOS__V1__AGENTINFO), None, false),
    field!("active", 2, Required, Kind::Bool, None, false),
    field!("deactivated", 12, Optional, Kind::Bool, None, false),
    field!("version", 3, Required, Kind::String, None, false),
    field!("pid", 4, Optional, Kind::String, None, false),
    field!("registered_time", 5, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("reregistered_time", 6, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("total_resources", 7, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("allocated_resources", 8, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("offered_resources", 9, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("capabilities", 10, Repeated, Kind::Message(&MESOS__V1__AGENTINFO__CAPABILITY), None, false),
    field!("resource_providers", 11, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT__RESOURCEPROVIDER), None, false),
    field!("drain_info", 13, Optional, Kind::Message(&MESOS__V1__DRAININFO), None, false),
    field!("estimated_drain_start_time", 14, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
] };
wire_message!(super::v1::master::response::get_agents::Agent, "mesos.v1.master.Response.GetAgents.Agent", MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT);
static MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT__RESOURCEPROVIDER: Message = Message { name: "ResourceProvider", size: size_of::<super::v1::master::response::get_agents::agent::ResourceProvider>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("resource_provider_info", 1, Required, Kind::Message(&MESOS__V1__RESOURCEPROVIDERINFO), None, false),
    field!("total_resources", 2, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::master::response::get_agents::agent::ResourceProvider, "mesos.v1.master.Response.GetAgents.Agent.ResourceProvider", MESOS__V1__MASTER__RESPONSE__GETAGENTS__AGENT__RESOURCEPROVIDER);
static MESOS__V1__MASTER__RESPONSE__GETEXECUTORS: Message = Message { name: "GetExecutors", size: size_of::<super::v1::master::response::GetExecutors>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("executors", 1, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETEXECUTORS__EXECUTOR), None, true),
    field!("orphan_executors", 2, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETEXECUTORS__EXECUTOR), None, false),
] };
wire_message!(super::v1::master::response::GetExecutors, "mesos.v1.master.Response.GetExecutors", MESOS__V1__MASTER__RESPONSE__GETEXECUTORS);
static MESOS__V1__MASTER__RESPONSE__GETEXECUTORS__EXECUTOR: Message = Message { name: "Executor", size: size_of::<super::v1::master::response::get_executors::Executor>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("executor_info", 1, Required, Kind::Message(&MESOS__V1__EXECUTORINFO), None, false),
    field!("agent_id", 2, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::master::response::get_executors::Executor, "mesos.v1.master.Response.GetExecutors.Executor", MESOS__V1__MASTER__RESPONSE__GETEXECUTORS__EXECUTOR);
static MESOS__V1__MASTER__RESPONSE__GETFLAGS: Message = Message { name: "GetFlags", size: size_of::<super::v1::master::response::GetFlags>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("flags", 1, Repeated, Kind::Message(&MESOS__V1__FLAG), None, false),
] };
wire_message!(super::v1::master::response::GetFlags, "mesos.v1.master.Response.GetFlags", MESOS__V1__MASTER__RESPONSE__GETFLAGS);
static MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS: Message = Message { name: "GetFrameworks", size: size_of::<super::v1::master::response::GetFrameworks>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("frameworks", 1, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, true),
    field!("completed_frameworks", 2, Repeated, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK), None, true),
    field!("recovered_frameworks", 3, Repeated, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
] };
wire_message!(super::v1::master::response::GetFrameworks, "mesos.v1.master.Response.GetFrameworks", MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS);
static MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK: Message = Message { name: "Framework", size: size_of::<super::v1::master::response::get_frameworks::Framework>(), has_maps: true, required: 15, by_number: &[255, 0, 1, 2, 4, 5, 6, 7, 8, 9, 10, 3, 11], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("active", 2, Required, Kind::Bool, None, false),
    field!("connected", 3, Required, Kind::Bool, None, false),
    field!("recovered", 11, Required, Kind::Bool, None, false),
    field!("registered_time", 4, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("reregistered_time", 5, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("unregistered_time", 6, Optional, Kind::Message(&MESOS__V1__TIMEINFO), None, false),
    field!("offers", 7, Repeated, Kind::Message(&MESOS__V1__OFFER), None, false),
    field!("inverse_offers", 8, Repeated, Kind::Message(&MESOS__V1__INVERSEOFFER), None, false),
    field!("allocated_resources", 9, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("offered_resources", 10, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
    field!("offer_constraints", 12, Optional, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS), None, false),
] };
wire_message!(super::v1::master::response::get_frameworks::Framework, "mesos.v1.master.Response.GetFrameworks.Framework", MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS__FRAMEWORK);
static MESOS__V1__MASTER__RESPONSE__GETHEALTH: Message = Message { name: "GetHealth", size: size_of::<super::v1::master::response::GetHealth>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("healthy", 1, Required, Kind::Bool, None, false),
] };
wire_message!(super::v1::master::response::GetHealth, "mesos.v1.master.Response.GetHealth", MESOS__V1__MASTER__RESPONSE__GETHEALTH);
static MESOS__V1__MASTER__RESPONSE__GETLOGGINGLEVEL: Message = Message { name: "GetLoggingLevel", size: size_of::<super::v1::master::response::GetLoggingLevel>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("level", 1, Required, Kind::Uint32, None, false),
] };
wire_message!(super::v1::master::response::GetLoggingLevel, "mesos.v1.master.Response.GetLoggingLevel", MESOS__V1__MASTER__RESPONSE__GETLOGGINGLEVEL);
static MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESCHEDULE: Message = Message { name: "GetMaintenanceSchedule", size: size_of::<super::v1::master::response::GetMaintenanceSchedule>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("schedule", 1, Required, Kind::Message(&MESOS__V1__MAINTENANCE__SCHEDULE), None, false),
] };
wire_message!(super::v1::master::response::GetMaintenanceSchedule, "mesos.v1.master.Response.GetMaintenanceSchedule", MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESCHEDULE);
static MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESTATUS: Message = Message { name: "GetMaintenanceStatus", size: size_of::<super::v1::master::response::GetMaintenanceStatus>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("status", 1, Required, Kind::Message(&MESOS__V1__MAINTENANCE__CLUSTERSTATUS), None, false),
] };
wire_message!(super::v1::master::response::GetMaintenanceStatus, "mesos.v1.master.Response.GetMaintenanceStatus", MESOS__V1__MASTER__RESPONSE__GETMAINTENANCESTATUS);
static MESOS__V1__MASTER__RESPONSE__GETMASTER: Message = Message { name: "GetMaster", size: size_of::<super::v1::master::response::GetMaster>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("master_info", 1, Optional, Kind::Message(&MESOS__V1__MASTERINFO), None, false),
    field!("start_time", 2, Optional, Kind::Double, None, false),
    field!("elected_time", 3, Optional, Kind::Double, None, false),
] };
wire_message!(super::v1::master::response::GetMaster, "mesos.v1.master.Response.GetMaster", MESOS__V1__MASTER__RESPONSE__GETMASTER);
static MESOS__V1__MASTER__RESPONSE__GETMETRICS: Message = Message { name: "GetMetrics", size: size_of::<super::v1::master::response::GetMetrics>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("metrics", 1, Repeated, Kind::Message(&MESOS__V1__METRIC), None, false),
] };
wire_message!(super::v1::master::response::GetMetrics, "mesos.v1.master.Response.GetMetrics", MESOS__V1__MASTER__RESPONSE__GETMETRICS);
static MESOS__V1__MASTER__RESPONSE__GETOPERATIONS: Message = Message { name: "GetOperations", size: size_of::<super::v1::master::response::GetOperations>(), has_maps: true, required: 0, by_number: &[255, 0], fields: &[
    field!("operations", 1, Repeated, Kind::Message(&MESOS__V1__OPERATION), None, false),
] };
wire_message!(super::v1::master::response::GetOperations, "mesos.v1.master.Response.GetOperations", MESOS__V1__MASTER__RESPONSE__GETOPERATIONS);
static MESOS__V1__MASTER__RESPONSE__GETQUOTA: Message = Message { name: "GetQuota", size: size_of::<super::v1::master::response::GetQuota>(), has_maps: true, required: 1, by_number: &[255, 0], fields: &[
    field!("status", 1, Required, Kind::Message(&MESOS__V1__QUOTA__QUOTASTATUS), None, false),
] };
wire_message!(super::v1::master::response::GetQuota, "mesos.v1.master.Response.GetQuota", MESOS__V1__MASTER__RESPONSE__GETQUOTA);
static MESOS__V1__MASTER__RESPONSE__GETROLES: Message = Message { name: "GetRoles", size: size_of::<super::v1::master::response::GetRoles>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("roles", 1, Repeated, Kind::Message(&MESOS__V1__ROLE), None, false),
] };
wire_message!(super::v1::master::response::GetRoles, "mesos.v1.master.Response.GetRoles", MESOS__V1__MASTER__RESPONSE__GETROLES);
static MESOS__V1__MASTER__RESPONSE__GETSTATE: Message = Message { name: "GetState", size: size_of::<super::v1::master::response::GetState>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("get_tasks", 1, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETTASKS), None, false),
    field!("get_executors", 2, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETEXECUTORS), None, false),
    field!("get_frameworks", 3, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETFRAMEWORKS), None, false),
    field!("get_agents", 4, Optional, Kind::Message(&MESOS__V1__MASTER__RESPONSE__GETAGENTS), None, false),
] };
wire_message!(super::v1::master::response::GetState, "mesos.v1.master.Response.GetState", MESOS__V1__MASTER__RESPONSE__GETSTATE);
static MESOS__V1__MASTER__RESPONSE__GETTASKS: Message = Message { name: "GetTasks", size: size_of::<super::v1::master::response::GetTasks>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 3, 4, 2], fields: &[
    field!("pending_tasks", 1, Repeated, Kind::Message(&MESOS__V1__TASK), None, false),
    field!("tasks", 2, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("unreachable_tasks", 5, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("completed_tasks", 3, Repeated, Kind::Message(&MESOS__V1__TASK), None, true),
    field!("orphan_tasks", 4, Repeated, Kind::Message(&MESOS__V1__TASK), None, false),
] };
wire_message!(super::v1::master::response::GetTasks, "mesos.v1.master.Response.GetTasks", MESOS__V1__MASTER__RESPONSE__GETTASKS);
static MESOS__V1__MASTER__RESPONSE__GETVERSION: Message = Message { name: "GetVersion", size: size_of::<super::v1::master::response::GetVersion>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("version_info", 1, Required, Kind::Message(&MESOS__V1__VERSIONINFO), None, false),
] };
wire_message!(super::v1::master::response::GetVersion, "mesos.v1.master.Response.GetVersion", MESOS__V1__MASTER__RESPONSE__GETVERSION);
static MESOS__V1__MASTER__RESPONSE__GETWEIGHTS: Message = Message { name: "GetWeights", size: size_of::<super::v1::master::response::GetWeights>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("weight_infos", 1, Repeated, Kind::Message(&MESOS__V1__WEIGHTINFO), None, false),
] };
wire_message!(super::v1::master::response::GetWeights, "mesos.v1.master.Response.GetWeights", MESOS__V1__MASTER__RESPONSE__GETWEIGHTS);
static MESOS__V1__MASTER__RESPONSE__LISTFILES: Message = Message { name: "ListFiles", size: size_of::<super::v1::master::response::ListFiles>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("file_infos", 1, Repeated, Kind::Message(&MESOS__V1__FILEINFO), None, false),
] };
wire_message!(super::v1::master::response::ListFiles, "mesos.v1.master.Response.ListFiles", MESOS__V1__MASTER__RESPONSE__LISTFILES);
static MESOS__V1__MASTER__RESPONSE__READFILE: Message = Message { name: "ReadFile", size: size_of::<super::v1::master::response::ReadFile>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("size", 1, Required, Kind::Uint64, None, false),
    field!("data", 2, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::master::response::ReadFile, "mesos.v1.master.Response.ReadFile", MESOS__V1__MASTER__RESPONSE__READFILE);
static MESOS__V1__QUOTA__QUOTACONFIG: Message = Message { name: "QuotaConfig", size: size_of::<super::v1::quota::QuotaConfig>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("role", 1, Required, Kind::String, None, false),
    field!("guarantees", 2, Map, Kind::Message(&MESOS__V1__QUOTA__QUOTACONFIG__GUARANTEESENTRY), None, false),
    field!("limits", 3, Map, Kind::Message(&MESOS__V1__QUOTA__QUOTACONFIG__LIMITSENTRY), None, false),
] };
wire_message!(super::v1::quota::QuotaConfig, "mesos.v1.quota.QuotaConfig", MESOS__V1__QUOTA__QUOTACONFIG);
static MESOS__V1__QUOTA__QUOTACONFIG__GUARANTEESENTRY: Message = Message { name: "GuaranteesEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__QUOTA__QUOTACONFIG__LIMITSENTRY: Message = Message { name: "LimitsEntry", size: 0, has_maps: true, required: 2, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Required, Kind::Message(&MESOS__V1__VALUE__SCALAR), None, false),
] };
static MESOS__V1__QUOTA__QUOTAINFO: Message = Message { name: "QuotaInfo", size: size_of::<super::v1::quota::QuotaInfo>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("role", 1, Optional, Kind::String, None, false),
    field!("principal", 2, Optional, Kind::String, None, false),
    field!("guarantee", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::quota::QuotaInfo, "mesos.v1.quota.QuotaInfo", MESOS__V1__QUOTA__QUOTAINFO);
static MESOS__V1__QUOTA__QUOTAREQUEST: Message = Message { name: "QuotaRequest", size: size_of::<super::v1::quota::QuotaRequest>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("force", 1, Optional, Kind::Bool, None, false),
    field!("role", 2, Optional, Kind::String, None, false),
    field!("guarantee", 3, Repeated, Kind::Message(&MESOS__V1__RESOURCE), None, false),
] };
wire_message!(super::v1::quota::QuotaRequest, "mesos.v1.quota.QuotaRequest", MESOS__V1__QUOTA__QUOTAREQUEST);
static MESOS__V1__QUOTA__QUOTASTATUS: Message = Message { name: "QuotaStatus", size: size_of::<super::v1::quota::QuotaStatus>(), has_maps: true, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("infos", 1, Repeated, Kind::Message(&MESOS__V1__QUOTA__QUOTAINFO), None, false),
    field!("configs", 2, Repeated, Kind::Message(&MESOS__V1__QUOTA__QUOTACONFIG), None, false),
] };
wire_message!(super::v1::quota::QuotaStatus, "mesos.v1.quota.QuotaStatus", MESOS__V1__QUOTA__QUOTASTATUS);
static MESOS__V1__SCHEDULER__APIRESULT: Message = Message { name: "APIResult", size: size_of::<super::v1::scheduler::ApiResult>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("status_code", 1, Required, Kind::Uint32, None, false),
    field!("response", 2, Optional, Kind::Message(&MESOS__V1__SCHEDULER__RESPONSE), None, false),
    field!("error", 3, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::ApiResult, "mesos.v1.scheduler.APIResult", MESOS__V1__SCHEDULER__APIRESULT);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT: Message = Message { name: "AttributeConstraint", size: size_of::<super::v1::scheduler::AttributeConstraint>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("selector", 1, Required, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__SELECTOR), None, false),
    field!("predicate", 2, Required, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE), None, false),
] };
wire_message!(super::v1::scheduler::AttributeConstraint, "mesos.v1.scheduler.AttributeConstraint", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE: Message = Message { name: "Predicate", size: size_of::<super::v1::scheduler::attribute_constraint::Predicate>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 5], fields: &[
    field!("exists", 1, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__EXISTS), None, false),
    field!("not_exists", 2, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__NOTEXISTS), None, false),
    field!("text_equals", 3, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTEQUALS), None, false),
    field!("text_not_equals", 4, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTEQUALS), None, false),
    field!("text_matches", 5, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTMATCHES), None, false),
    field!("text_not_matches", 6, Optional, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTMATCHES), None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::Predicate, "mesos.v1.scheduler.AttributeConstraint.Predicate", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__EXISTS: Message = Message { name: "Exists", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::Exists>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::Exists, "mesos.v1.scheduler.AttributeConstraint.Predicate.Exists", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__EXISTS);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__NOTEXISTS: Message = Message { name: "NotExists", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::NotExists>(), has_maps: false, required: 0, by_number: &[255], fields: &[
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::NotExists, "mesos.v1.scheduler.AttributeConstraint.Predicate.NotExists", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__NOTEXISTS);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTEQUALS: Message = Message { name: "TextEquals", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::TextEquals>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::TextEquals, "mesos.v1.scheduler.AttributeConstraint.Predicate.TextEquals", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTEQUALS);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTMATCHES: Message = Message { name: "TextMatches", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::TextMatches>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("regex", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::TextMatches, "mesos.v1.scheduler.AttributeConstraint.Predicate.TextMatches", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTMATCHES);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTEQUALS: Message = Message { name: "TextNotEquals", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::TextNotEquals>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("value", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::TextNotEquals, "mesos.v1.scheduler.AttributeConstraint.Predicate.TextNotEquals", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTEQUALS);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTMATCHES: Message = Message { name: "TextNotMatches", size: size_of::<super::v1::scheduler::attribute_constraint::predicate::TextNotMatches>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("regex", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::predicate::TextNotMatches, "mesos.v1.scheduler.AttributeConstraint.Predicate.TextNotMatches", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__PREDICATE__TEXTNOTMATCHES);
static MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__SELECTOR: Message = Message { name: "Selector", size: size_of::<super::v1::scheduler::attribute_constraint::Selector>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("pseudoattribute_type", 1, Optional, Kind::Enum(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__SELECTOR__PSEUDOATTRIBUTETYPE), None, false),
    field!("attribute_name", 2, Optional, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::attribute_constraint::Selector, "mesos.v1.scheduler.AttributeConstraint.Selector", MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT__SELECTOR);
static MESOS__V1__SCHEDULER__CALL: Message = Message { name: "Call", size: size_of::<super::v1::scheduler::Call>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2, 3, 4, 8, 9, 10, 12, 14, 15, 255, 5, 6, 7, 16, 11, 13, 17], fields: &[
    field!("framework_id", 1, Optional, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("type", 2, Optional, Kind::Enum(&MESOS__V1__SCHEDULER__CALL__TYPE), None, false),
    field!("subscribe", 3, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__SUBSCRIBE), None, false),
    field!("accept", 4, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__ACCEPT), None, false),
    field!("decline", 5, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__DECLINE), None, false),
    field!("accept_inverse_offers", 13, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__ACCEPTINVERSEOFFERS), None, false),
    field!("decline_inverse_offers", 14, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__DECLINEINVERSEOFFERS), None, false),
    field!("revive", 15, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__REVIVE), None, false),
    field!("kill", 6, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__KILL), None, false),
    field!("shutdown", 7, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__SHUTDOWN), None, false),
    field!("acknowledge", 8, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGE), None, false),
    field!("acknowledge_operation_status", 17, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGEOPERATIONSTATUS), None, false),
    field!("reconcile", 9, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__RECONCILE), None, false),
    field!("reconcile_operations", 18, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS), None, false),
    field!("message", 10, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__MESSAGE), None, false),
    field!("request", 11, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__REQUEST), None, false),
    field!("suppress", 16, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__SUPPRESS), None, false),
    field!("update_framework", 19, Optional, Kind::Message(&MESOS__V1__SCHEDULER__CALL__UPDATEFRAMEWORK), None, false),
] };
wire_message!(super::v1::scheduler::Call, "mesos.v1.scheduler.Call", MESOS__V1__SCHEDULER__CALL);
static MESOS__V1__SCHEDULER__CALL__ACCEPT: Message = Message { name: "Accept", size: size_of::<super::v1::scheduler::call::Accept>(), has_maps: true, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("offer_ids", 1, Repeated, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("operations", 2, Repeated, Kind::Message(&MESOS__V1__OFFER__OPERATION), None, false),
    field!("filters", 3, Optional, Kind::Message(&MESOS__V1__FILTERS), None, false),
] };
wire_message!(super::v1::scheduler::call::Accept, "mesos.v1.scheduler.Call.Accept", MESOS__V1__SCHEDULER__CALL__ACCEPT);
static MESOS__V1__SCHEDULER__CALL__ACCEPTINVERSEOFFERS: Message = Message { name: "AcceptInverseOffers", size: size_of::<super::v1::scheduler::call::AcceptInverseOffers>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("inverse_offer_ids", 1, Repeated, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("filters", 2, Optional, Kind::Message(&MESOS__V1__FILTERS), None, false),
] };
wire_message!(super::v1::scheduler::call::AcceptInverseOffers, "mesos.v1.scheduler.Call.AcceptInverseOffers", MESOS__V1__SCHEDULER__CALL__ACCEPTINVERSEOFFERS);
static MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGE: Message = Message { name: "Acknowledge", size: size_of::<super::v1::scheduler::call::Acknowledge>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("task_id", 2, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("uuid", 3, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::scheduler::call::Acknowledge, "mesos.v1.scheduler.Call.Acknowledge", MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGE);
static MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGEOPERATIONSTATUS: Message = Message { name: "AcknowledgeOperationStatus", size: size_of::<super::v1::scheduler::call::AcknowledgeOperationStatus>(), has_maps: false, required: 12, by_number: &[255, 0, 1, 2, 3], fields: &[
    field!("agent_id", 1, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resource_provider_id", 2, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
    field!("uuid", 3, Required, Kind::Bytes, None, false),
    field!("operation_id", 4, Required, Kind::Message(&MESOS__V1__OPERATIONID), None, false),
] };
wire_message!(super::v1::scheduler::call::AcknowledgeOperationStatus, "mesos.v1.scheduler.Call.AcknowledgeOperationStatus", MESOS__V1__SCHEDULER__CALL__ACKNOWLEDGEOPERATIONSTATUS);
static MESOS__V1__SCHEDULER__CALL__DECLINE: Message = Message { name: "Decline", size: size_of::<super::v1::scheduler::call::Decline>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("offer_ids", 1, Repeated, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("filters", 2, Optional, Kind::Message(&MESOS__V1__FILTERS), None, false),
] };
wire_message!(super::v1::scheduler::call::Decline, "mesos.v1.scheduler.Call.Decline", MESOS__V1__SCHEDULER__CALL__DECLINE);
static MESOS__V1__SCHEDULER__CALL__DECLINEINVERSEOFFERS: Message = Message { name: "DeclineInverseOffers", size: size_of::<super::v1::scheduler::call::DeclineInverseOffers>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("inverse_offer_ids", 1, Repeated, Kind::Message(&MESOS__V1__OFFERID), None, false),
    field!("filters", 2, Optional, Kind::Message(&MESOS__V1__FILTERS), None, false),
] };
wire_message!(super::v1::scheduler::call::DeclineInverseOffers, "mesos.v1.scheduler.Call.DeclineInverseOffers", MESOS__V1__SCHEDULER__CALL__DECLINEINVERSEOFFERS);
static MESOS__V1__SCHEDULER__CALL__KILL: Message = Message { name: "Kill", size: size_of::<super::v1::scheduler::call::Kill>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("task_id", 1, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("agent_id", 2, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("kill_policy", 3, Optional, Kind::Message(&MESOS__V1__KILLPOLICY), None, false),
] };
wire_message!(super::v1::scheduler::call::Kill, "mesos.v1.scheduler.Call.Kill", MESOS__V1__SCHEDULER__CALL__KILL);
static MESOS__V1__SCHEDULER__CALL__MESSAGE: Message = Message { name: "Message", size: size_of::<super::v1::scheduler::call::Message>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("executor_id", 2, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("data", 3, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::scheduler::call::Message, "mesos.v1.scheduler.Call.Message", MESOS__V1__SCHEDULER__CALL__MESSAGE);
static MESOS__V1__SCHEDULER__CALL__RECONCILE: Message = Message { name: "Reconcile", size: size_of::<super::v1::scheduler::call::Reconcile>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("tasks", 1, Repeated, Kind::Message(&MESOS__V1__SCHEDULER__CALL__RECONCILE__TASK), None, false),
] };
wire_message!(super::v1::scheduler::call::Reconcile, "mesos.v1.scheduler.Call.Reconcile", MESOS__V1__SCHEDULER__CALL__RECONCILE);
static MESOS__V1__SCHEDULER__CALL__RECONCILE__TASK: Message = Message { name: "Task", size: size_of::<super::v1::scheduler::call::reconcile::Task>(), has_maps: false, required: 1, by_number: &[255, 0, 1], fields: &[
    field!("task_id", 1, Required, Kind::Message(&MESOS__V1__TASKID), None, false),
    field!("agent_id", 2, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::scheduler::call::reconcile::Task, "mesos.v1.scheduler.Call.Reconcile.Task", MESOS__V1__SCHEDULER__CALL__RECONCILE__TASK);
static MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS: Message = Message { name: "ReconcileOperations", size: size_of::<super::v1::scheduler::call::ReconcileOperations>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("operations", 1, Repeated, Kind::Message(&MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS__OPERATION), None, false),
] };
wire_message!(super::v1::scheduler::call::ReconcileOperations, "mesos.v1.scheduler.Call.ReconcileOperations", MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS);
static MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS__OPERATION: Message = Message { name: "Operation", size: size_of::<super::v1::scheduler::call::reconcile_operations::Operation>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("operation_id", 1, Required, Kind::Message(&MESOS__V1__OPERATIONID), None, false),
    field!("agent_id", 2, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("resource_provider_id", 3, Optional, Kind::Message(&MESOS__V1__RESOURCEPROVIDERID), None, false),
] };
wire_message!(super::v1::scheduler::call::reconcile_operations::Operation, "mesos.v1.scheduler.Call.ReconcileOperations.Operation", MESOS__V1__SCHEDULER__CALL__RECONCILEOPERATIONS__OPERATION);
static MESOS__V1__SCHEDULER__CALL__REQUEST: Message = Message { name: "Request", size: size_of::<super::v1::scheduler::call::Request>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("requests", 1, Repeated, Kind::Message(&MESOS__V1__REQUEST), None, false),
] };
wire_message!(super::v1::scheduler::call::Request, "mesos.v1.scheduler.Call.Request", MESOS__V1__SCHEDULER__CALL__REQUEST);
static MESOS__V1__SCHEDULER__CALL__REVIVE: Message = Message { name: "Revive", size: size_of::<super::v1::scheduler::call::Revive>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("roles", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::call::Revive, "mesos.v1.scheduler.Call.Revive", MESOS__V1__SCHEDULER__CALL__REVIVE);
static MESOS__V1__SCHEDULER__CALL__SHUTDOWN: Message = Message { name: "Shutdown", size: size_of::<super::v1::scheduler::call::Shutdown>(), has_maps: false, required: 3, by_number: &[255, 0, 1], fields: &[
    field!("executor_id", 1, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("agent_id", 2, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
] };
wire_message!(super::v1::scheduler::call::Shutdown, "mesos.v1.scheduler.Call.Shutdown", MESOS__V1__SCHEDULER__CALL__SHUTDOWN);
static MESOS__V1__SCHEDULER__CALL__SUBSCRIBE: Message = Message { name: "Subscribe", size: size_of::<super::v1::scheduler::call::Subscribe>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("suppressed_roles", 2, Repeated, Kind::String, None, false),
    field!("offer_constraints", 3, Optional, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS), None, false),
] };
wire_message!(super::v1::scheduler::call::Subscribe, "mesos.v1.scheduler.Call.Subscribe", MESOS__V1__SCHEDULER__CALL__SUBSCRIBE);
static MESOS__V1__SCHEDULER__CALL__SUPPRESS: Message = Message { name: "Suppress", size: size_of::<super::v1::scheduler::call::Suppress>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("roles", 1, Repeated, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::call::Suppress, "mesos.v1.scheduler.Call.Suppress", MESOS__V1__SCHEDULER__CALL__SUPPRESS);
static MESOS__V1__SCHEDULER__CALL__UPDATEFRAMEWORK: Message = Message { name: "UpdateFramework", size: size_of::<super::v1::scheduler::call::UpdateFramework>(), has_maps: true, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_info", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKINFO), None, false),
    field!("suppressed_roles", 2, Repeated, Kind::String, None, false),
    field!("offer_constraints", 3, Optional, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS), None, false),
] };
wire_message!(super::v1::scheduler::call::UpdateFramework, "mesos.v1.scheduler.Call.UpdateFramework", MESOS__V1__SCHEDULER__CALL__UPDATEFRAMEWORK);
static MESOS__V1__SCHEDULER__EVENT: Message = Message { name: "Event", size: size_of::<super::v1::scheduler::Event>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2, 4, 6, 8, 9, 10, 3, 5, 7], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__SCHEDULER__EVENT__TYPE), None, false),
    field!("subscribed", 2, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__SUBSCRIBED), None, false),
    field!("offers", 3, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__OFFERS), None, false),
    field!("inverse_offers", 9, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__INVERSEOFFERS), None, false),
    field!("rescind", 4, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__RESCIND), None, false),
    field!("rescind_inverse_offer", 10, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__RESCINDINVERSEOFFER), None, false),
    field!("update", 5, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__UPDATE), None, false),
    field!("update_operation_status", 11, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__UPDATEOPERATIONSTATUS), None, false),
    field!("message", 6, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__MESSAGE), None, false),
    field!("failure", 7, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__FAILURE), None, false),
    field!("error", 8, Optional, Kind::Message(&MESOS__V1__SCHEDULER__EVENT__ERROR), None, false),
] };
wire_message!(super::v1::scheduler::Event, "mesos.v1.scheduler.Event", MESOS__V1__SCHEDULER__EVENT);
static MESOS__V1__SCHEDULER__EVENT__ERROR: Message = Message { name: "Error", size: size_of::<super::v1::scheduler::event::Error>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("message", 1, Required, Kind::String, None, false),
] };
wire_message!(super::v1::scheduler::event::Error, "mesos.v1.scheduler.Event.Error", MESOS__V1__SCHEDULER__EVENT__ERROR);
static MESOS__V1__SCHEDULER__EVENT__FAILURE: Message = Message { name: "Failure", size: size_of::<super::v1::scheduler::event::Failure>(), has_maps: false, required: 0, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Optional, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("executor_id", 2, Optional, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("status", 3, Optional, Kind::Int32, None, false),
] };
wire_message!(super::v1::scheduler::event::Failure, "mesos.v1.scheduler.Event.Failure", MESOS__V1__SCHEDULER__EVENT__FAILURE);
static MESOS__V1__SCHEDULER__EVENT__INVERSEOFFERS: Message = Message { name: "InverseOffers", size: size_of::<super::v1::scheduler::event::InverseOffers>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("inverse_offers", 1, Repeated, Kind::Message(&MESOS__V1__INVERSEOFFER), None, false),
] };
wire_message!(super::v1::scheduler::event::InverseOffers, "mesos.v1.scheduler.Event.InverseOffers", MESOS__V1__SCHEDULER__EVENT__INVERSEOFFERS);
static MESOS__V1__SCHEDULER__EVENT__MESSAGE: Message = Message { name: "Message", size: size_of::<super::v1::scheduler::event::Message>(), has_maps: false, required: 7, by_number: &[255, 0, 1, 2], fields: &[
    field!("agent_id", 1, Required, Kind::Message(&MESOS__V1__AGENTID), None, false),
    field!("executor_id", 2, Required, Kind::Message(&MESOS__V1__EXECUTORID), None, false),
    field!("data", 3, Required, Kind::Bytes, None, false),
] };
wire_message!(super::v1::scheduler::event::Message, "mesos.v1.scheduler.Event.Message", MESOS__V1__SCHEDULER__EVENT__MESSAGE);
static MESOS__V1__SCHEDULER__EVENT__OFFERS: Message = Message { name: "Offers", size: size_of::<super::v1::scheduler::event::Offers>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("offers", 1, Repeated, Kind::Message(&MESOS__V1__OFFER), None, false),
] };
wire_message!(super::v1::scheduler::event::Offers, "mesos.v1.scheduler.Event.Offers", MESOS__V1__SCHEDULER__EVENT__OFFERS);
static MESOS__V1__SCHEDULER__EVENT__RESCIND: Message = Message { name: "Rescind", size: size_of::<super::v1::scheduler::event::Rescind>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("offer_id", 1, Required, Kind::Message(&MESOS__V1__OFFERID), None, false),
] };
wire_message!(super::v1::scheduler::event::Rescind, "mesos.v1.scheduler.Event.Rescind", MESOS__V1__SCHEDULER__EVENT__RESCIND);
static MESOS__V1__SCHEDULER__EVENT__RESCINDINVERSEOFFER: Message = Message { name: "RescindInverseOffer", size: size_of::<super::v1::scheduler::event::RescindInverseOffer>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("inverse_offer_id", 1, Required, Kind::Message(&MESOS__V1__OFFERID), None, false),
] };
wire_message!(super::v1::scheduler::event::RescindInverseOffer, "mesos.v1.scheduler.Event.RescindInverseOffer", MESOS__V1__SCHEDULER__EVENT__RESCINDINVERSEOFFER);
static MESOS__V1__SCHEDULER__EVENT__SUBSCRIBED: Message = Message { name: "Subscribed", size: size_of::<super::v1::scheduler::event::Subscribed>(), has_maps: false, required: 1, by_number: &[255, 0, 1, 2], fields: &[
    field!("framework_id", 1, Required, Kind::Message(&MESOS__V1__FRAMEWORKID), None, false),
    field!("heartbeat_interval_seconds", 2, Optional, Kind::Double, None, false),
    field!("master_info", 3, Optional, Kind::Message(&MESOS__V1__MASTERINFO), None, false),
] };
wire_message!(super::v1::scheduler::event::Subscribed, "mesos.v1.scheduler.Event.Subscribed", MESOS__V1__SCHEDULER__EVENT__SUBSCRIBED);
static MESOS__V1__SCHEDULER__EVENT__UPDATE: Message = Message { name: "Update", size: size_of::<super::v1::scheduler::event::Update>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("status", 1, Required, Kind::Message(&MESOS__V1__TASKSTATUS), None, false),
] };
wire_message!(super::v1::scheduler::event::Update, "mesos.v1.scheduler.Event.Update", MESOS__V1__SCHEDULER__EVENT__UPDATE);
static MESOS__V1__SCHEDULER__EVENT__UPDATEOPERATIONSTATUS: Message = Message { name: "UpdateOperationStatus", size: size_of::<super::v1::scheduler::event::UpdateOperationStatus>(), has_maps: false, required: 1, by_number: &[255, 0], fields: &[
    field!("status", 1, Required, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
] };
wire_message!(super::v1::scheduler::event::UpdateOperationStatus, "mesos.v1.scheduler.Event.UpdateOperationStatus", MESOS__V1__SCHEDULER__EVENT__UPDATEOPERATIONSTATUS);
static MESOS__V1__SCHEDULER__OFFERCONSTRAINTS: Message = Message { name: "OfferConstraints", size: size_of::<super::v1::scheduler::OfferConstraints>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("role_constraints", 1, Map, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTSENTRY), None, false),
] };
wire_message!(super::v1::scheduler::OfferConstraints, "mesos.v1.scheduler.OfferConstraints", MESOS__V1__SCHEDULER__OFFERCONSTRAINTS);
static MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS: Message = Message { name: "RoleConstraints", size: size_of::<super::v1::scheduler::offer_constraints::RoleConstraints>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("groups", 1, Repeated, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS__GROUP), None, false),
] };
wire_message!(super::v1::scheduler::offer_constraints::RoleConstraints, "mesos.v1.scheduler.OfferConstraints.RoleConstraints", MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS);
static MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS__GROUP: Message = Message { name: "Group", size: size_of::<super::v1::scheduler::offer_constraints::role_constraints::Group>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("attribute_constraints", 1, Repeated, Kind::Message(&MESOS__V1__SCHEDULER__ATTRIBUTECONSTRAINT), None, false),
] };
wire_message!(super::v1::scheduler::offer_constraints::role_constraints::Group, "mesos.v1.scheduler.OfferConstraints.RoleConstraints.Group", MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS__GROUP);
static MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTSENTRY: Message = Message { name: "RoleConstraintsEntry", size: 0, has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("key", 1, Optional, Kind::String, None, false),
    field!("value", 2, Optional, Kind::Message(&MESOS__V1__SCHEDULER__OFFERCONSTRAINTS__ROLECONSTRAINTS), None, false),
] };
static MESOS__V1__SCHEDULER__RESPONSE: Message = Message { name: "Response", size: size_of::<super::v1::scheduler::Response>(), has_maps: false, required: 0, by_number: &[255, 0, 1], fields: &[
    field!("type", 1, Optional, Kind::Enum(&MESOS__V1__SCHEDULER__RESPONSE__TYPE), None, false),
    field!("reconcile_operations", 2, Optional, Kind::Message(&MESOS__V1__SCHEDULER__RESPONSE__RECONCILEOPERATIONS), None, false),
] };
wire_message!(super::v1::scheduler::Response, "mesos.v1.scheduler.Response", MESOS__V1__SCHEDULER__RESPONSE);
static MESOS__V1__SCHEDULER__RESPONSE__RECONCILEOPERATIONS: Message = Message { name: "ReconcileOperations", size: size_of::<super::v1::scheduler::response::ReconcileOperations>(), has_maps: false, required: 0, by_number: &[255, 0], fields: &[
    field!("operation_statuses", 1, Repeated, Kind::Message(&MESOS__V1__OPERATIONSTATUS), None, false),
] };
wire_message!(super::v1::scheduler::response::ReconcileOperations, "mesos.v1.scheduler.Response.ReconcileOperations", MESOS__V1__SCHEDULER__RESPONSE__RECONCILEOPERATIONS);
#[cfg(test)]
pub(crate) static CODECS: &[super::tests::Codec] = &[
    super::tests::Codec::of::<super::registry::AddMaster>(),
    super::tests::Codec::of::<super::registry::Admitted>(),
    super::tests::Codec::of::<super::registry::AgentInfo>(),
    super::tests::Codec::of::<super::registry::AgentNode>(),
    super::tests::Codec::of::<super::registry::AgentRef>(),
    super::tests::Codec::of::<super::registry::Attribute>(),
    super::tests::Codec::of::<super::registry::Disk>(),
    super::tests::Codec::of::<super::registry::Drain>(),
    super::tests::Codec::of::<super::registry::DrainAgent>(),
    super::tests::Codec::of::<super::registry::Duration>(),
    super::tests::Codec::of::<super::registry::Entry>(),
    super::tests::Codec::of::<super::registry::EntryHead>(),
    super::tests::Codec::of::<super::registry::entry_head::OperationHead>(),
    super::tests::Codec::of::<super::registry::FaultDomain>(),
    super::tests::Codec::of::<super::registry::FormerMember>(),
    super::tests::Codec::of::<super::registry::FoundCluster>(),
    super::tests::Codec::of::<super::registry::FrameworkInfo>(),
    super::tests::Codec::of::<super::registry::Host>(),
    super::tests::Codec::of::<super::registry::IdentifyMaster>(),
    super::tests::Codec::of::<super::registry::KeyValue>(),
    super::tests::Codec::of::<super::registry::Keyspace>(),
    super::tests::Codec::of::<super::registry::Label>(),
    super::tests::Codec::of::<super::registry::LeaderInfo>(),
    super::tests::Codec::of::<super::registry::MachineId>(),
    super::tests::Codec::of::<super::registry::Machines>(),
    super::tests::Codec::of::<super::registry::MaintenanceWindow>(),
    super::tests::Codec::of::<super::registry::MarkAgent>(),
    super::tests::Codec::of::<super::registry::MarkFramework>(),
    super::tests::Codec::of::<super::registry::Member>(),
    super::tests::Codec::of::<super::registry::OfferFilter>(),
    super::tests::Codec::of::<super::registry::offer_filter::Alternative>(),
    super::tests::Codec::of::<super::registry::Operation>(),
    super::tests::Codec::of::<super::registry::OperatorSettings>(),
    super::tests::Codec::of::<super::registry::PersistentVolume>(),
    super::tests::Codec::of::<super::registry::Principals>(),
    super::tests::Codec::of::<super::registry::Prune>(),
    super::tests::Codec::of::<super::registry::Quota>(),
    super::tests::Codec::of::<super::registry::Quotas>(),
    super::tests::Codec::of::<super::registry::Range>(),
    super::tests::Codec::of::<super::registry::Ranges>(),
    super::tests::Codec::of::<super::registry::RemoveMaster>(),
    super::tests::Codec::of::<super::registry::ReplaceMaster>(),
    super::tests::Codec::of::<super::registry::Reservation>(),
    super::tests::Codec::of::<super::registry::Resource>(),
    super::tests::Codec::of::<super::registry::RevokeNode>(),
    super::tests::Codec::of::<super::registry::RevokedNode>(),
    super::tests::Codec::of::<super::registry::RotateJoinTokens>(),
    super::tests::Codec::of::<super::registry::Schedule>(),
    super::tests::Codec::of::<super::registry::Secret>(),
    super::tests::Codec::of::<super::registry::SecretRef>(),
    super::tests::Codec::of::<super::registry::Set>(),
    super::tests::Codec::of::<super::registry::SetSecret>(),
    super::tests::Codec::of::<super::registry::State>(),
    super::tests::Codec::of::<super::registry::StateHead>(),
    super::tests::Codec::of::<super::registry::state_head::Leader>(),
    super::tests::Codec::of::<super::registry::StoreReseal>(),
    super::tests::Codec::of::<super::registry::StoreWrite>(),
    super::tests::Codec::of::<super::registry::SubscribeFramework>(),
    super::tests::Codec::of::<super::registry::Subscribed>(),
    super::tests::Codec::of::<super::registry::Token>(),
    super::tests::Codec::of::<super::registry::TokenRef>(),
    super::tests::Codec::of::<super::registry::Unreachable>(),
    super::tests::Codec::of::<super::registry::UseToken>(),
    super::tests::Codec::of::<super::registry::Weight>(),
    super::tests::Codec::of::<super::registry::Weights>(),
    super::tests::Codec::of::<super::registry::dump::Extension>(),
    super::tests::Codec::of::<super::registry::dump::extension::FormerMaster>(),
    super::tests::Codec::of::<super::registry::dump::extension::Framework>(),
    super::tests::Codec::of::<super::registry::dump::extension::Master>(),
    super::tests::Codec::of::<super::registry::dump::extension::RemovedFramework>(),
    super::tests::Codec::of::<super::registry::dump::extension::UnreachableAgent>(),
    super::tests::Codec::of::<super::registry::dump::Registry>(),
    super::tests::Codec::of::<super::registry::dump::registry::GoneSlave>(),
    super::tests::Codec::of::<super::registry::dump::registry::GoneSlaves>(),
    super::tests::Codec::of::<super::registry::dump::registry::Machine>(),
    super::tests::Codec::of::<super::registry::dump::registry::Machines>(),
    super::tests::Codec::of::<super::registry::dump::registry::Master>(),
    super::tests::Codec::of::<super::registry::dump::registry::MinimumCapability>(),
    super::tests::Codec::of::<super::registry::dump::registry::Slave>(),
    super::tests::Codec::of::<super::registry::dump::registry::Slaves>(),
    super::tests::Codec::of::<super::registry::dump::registry::UnreachableSlave>(),
    super::tests::Codec::of::<super::registry::dump::registry::UnreachableSlaves>(),
    super::tests::Codec::of::<super::registry::dump::registry::Weight>(),
    super::tests::Codec::of::<super::v1::Address>(),
    super::tests::Codec::of::<super::v1::AgentId>(),
    super::tests::Codec::of::<super::v1::AgentInfo>(),
    super::tests::Codec::of::<super::v1::agent_info::Capability>(),
    super::tests::Codec::of::<super::v1::Attribute>(),
    super::tests::Codec::of::<super::v1::CsiPluginContainerInfo>(),
    super::tests::Codec::of::<super::v1::CsiPluginEndpoint>(),
    super::tests::Codec::of::<super::v1::CsiPluginInfo>(),
    super::tests::Codec::of::<super::v1::CapabilityInfo>(),
    super::tests::Codec::of::<super::v1::CgroupInfo>(),
    super::tests::Codec::of::<super::v1::cgroup_info::Blkio>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::Cfq>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::cfq::Statistics>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::Statistics>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::Throttling>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::throttling::Statistics>(),
    super::tests::Codec::of::<super::v1::cgroup_info::blkio::Value>(),
    super::tests::Codec::of::<super::v1::cgroup_info::NetCls>(),
    super::tests::Codec::of::<super::v1::CheckInfo>(),
    super::tests::Codec::of::<super::v1::check_info::Command>(),
    super::tests::Codec::of::<super::v1::check_info::Http>(),
    super::tests::Codec::of::<super::v1::check_info::Tcp>(),
    super::tests::Codec::of::<super::v1::CheckStatusInfo>(),
    super::tests::Codec::of::<super::v1::check_status_info::Command>(),
    super::tests::Codec::of::<super::v1::check_status_info::Http>(),
    super::tests::Codec::of::<super::v1::check_status_info::Tcp>(),
    super::tests::Codec::of::<super::v1::CommandInfo>(),
    super::tests::Codec::of::<super::v1::command_info::Uri>(),
    super::tests::Codec::of::<super::v1::ContainerId>(),
    super::tests::Codec::of::<super::v1::ContainerInfo>(),
    super::tests::Codec::of::<super::v1::container_info::DockerInfo>(),
    super::tests::Codec::of::<super::v1::container_info::docker_info::PortMapping>(),
    super::tests::Codec::of::<super::v1::container_info::MesosInfo>(),
    super::tests::Codec::of::<super::v1::ContainerStatus>(),
    super::tests::Codec::of::<super::v1::Credential>(),
    super::tests::Codec::of::<super::v1::Credentials>(),
    super::tests::Codec::of::<super::v1::Device>(),
    super::tests::Codec::of::<super::v1::device::Number>(),
    super::tests::Codec::of::<super::v1::DeviceAccess>(),
    super::tests::Codec::of::<super::v1::device_access::Access>(),
    super::tests::Codec::of::<super::v1::DeviceWhitelist>(),
    super::tests::Codec::of::<super::v1::DiscoveryInfo>(),
    super::tests::Codec::of::<super::v1::DiskStatistics>(),
    super::tests::Codec::of::<super::v1::DomainInfo>(),
    super::tests::Codec::of::<super::v1::domain_info::FaultDomain>(),
    super::tests::Codec::of::<super::v1::domain_info::fault_domain::RegionInfo>(),
    super::tests::Codec::of::<super::v1::domain_info::fault_domain::ZoneInfo>(),
    super::tests::Codec::of::<super::v1::DrainConfig>(),
    super::tests::Codec::of::<super::v1::DrainInfo>(),
    super::tests::Codec::of::<super::v1::DurationInfo>(),
    super::tests::Codec::of::<super::v1::Environment>(),
    super::tests::Codec::of::<super::v1::environment::Variable>(),
    super::tests::Codec::of::<super::v1::ExecutorId>(),
    super::tests::Codec::of::<super::v1::ExecutorInfo>(),
    super::tests::Codec::of::<super::v1::FileInfo>(),
    super::tests::Codec::of::<super::v1::Filters>(),
    super::tests::Codec::of::<super::v1::Flag>(),
    super::tests::Codec::of::<super::v1::FrameworkId>(),
    super::tests::Codec::of::<super::v1::FrameworkInfo>(),
    super::tests::Codec::of::<super::v1::framework_info::Capability>(),
    super::tests::Codec::of::<super::v1::HealthCheck>(),
    super::tests::Codec::of::<super::v1::health_check::HttpCheckInfo>(),
    super::tests::Codec::of::<super::v1::health_check::TcpCheckInfo>(),
    super::tests::Codec::of::<super::v1::IcmpStatistics>(),
    super::tests::Codec::of::<super::v1::Image>(),
    super::tests::Codec::of::<super::v1::image::Appc>(),
    super::tests::Codec::of::<super::v1::image::Docker>(),
    super::tests::Codec::of::<super::v1::InverseOffer>(),
    super::tests::Codec::of::<super::v1::IpStatistics>(),
    super::tests::Codec::of::<super::v1::KillPolicy>(),
    super::tests::Codec::of::<super::v1::Label>(),
    super::tests::Codec::of::<super::v1::Labels>(),
    super::tests::Codec::of::<super::v1::LinuxInfo>(),
    super::tests::Codec::of::<super::v1::MachineId>(),
    super::tests::Codec::of::<super::v1::MachineInfo>(),
    super::tests::Codec::of::<super::v1::MasterInfo>(),
    super::tests::Codec::of::<super::v1::master_info::Capability>(),
    super::tests::Codec::of::<super::v1::Metric>(),
    super::tests::Codec::of::<super::v1::MountPropagation>(),
    super::tests::Codec::of::<super::v1::NetworkInfo>(),
    super::tests::Codec::of::<super::v1::network_info::IpAddress>(),
    super::tests::Codec::of::<super::v1::network_info::PortMapping>(),
    super::tests::Codec::of::<super::v1::Offer>(),
    super::tests::Codec::of::<super::v1::offer::Operation>(),
    super::tests::Codec::of::<super::v1::offer::operation::Create>(),
    super::tests::Codec::of::<super::v1::offer::operation::CreateDisk>(),
    super::tests::Codec::of::<super::v1::offer::operation::Destroy>(),
    super::tests::Codec::of::<super::v1::offer::operation::DestroyDisk>(),
    super::tests::Codec::of::<super::v1::offer::operation::GrowVolume>(),
    super::tests::Codec::of::<super::v1::offer::operation::Launch>(),
    super::tests::Codec::of::<super::v1::offer::operation::LaunchGroup>(),
    super::tests::Codec::of::<super::v1::offer::operation::Reserve>(),
    super::tests::Codec::of::<super::v1::offer::operation::ShrinkVolume>(),
    super::tests::Codec::of::<super::v1::offer::operation::Unreserve>(),
    super::tests::Codec::of::<super::v1::OfferFilters>(),
    super::tests::Codec::of::<super::v1::offer_filters::MinAllocatableResources>(),
    super::tests::Codec::of::<super::v1::offer_filters::ResourceQuantities>(),
    super::tests::Codec::of::<super::v1::OfferId>(),
    super::tests::Codec::of::<super::v1::Operation>(),
    super::tests::Codec::of::<super::v1::OperationId>(),
    super::tests::Codec::of::<super::v1::OperationStatus>(),
    super::tests::Codec::of::<super::v1::Parameter>(),
    super::tests::Codec::of::<super::v1::Parameters>(),
    super::tests::Codec::of::<super::v1::PerfStatistics>(),
    super::tests::Codec::of::<super::v1::Port>(),
    super::tests::Codec::of::<super::v1::Ports>(),
    super::tests::Codec::of::<super::v1::RLimitInfo>(),
    super::tests::Codec::of::<super::v1::r_limit_info::RLimit>(),
    super::tests::Codec::of::<super::v1::RateLimit>(),
    super::tests::Codec::of::<super::v1::RateLimits>(),
    super::tests::Codec::of::<super::v1::Request>(),
    super::tests::Codec::of::<super::v1::Resource>(),
    super::tests::Codec::of::<super::v1::resource::AllocationInfo>(),
    super::tests::Codec::of::<super::v1::resource::DiskInfo>(),
    super::tests::Codec::of::<super::v1::resource::disk_info::Persistence>(),
    super::tests::Codec::of::<super::v1::resource::disk_info::Source>(),
    super::tests::Codec::of::<super::v1::resource::disk_info::source::Mount>(),
    super::tests::Codec::of::<super::v1::resource::disk_info::source::Path>(),
    super::tests::Codec::of::<super::v1::resource::ReservationInfo>(),
    super::tests::Codec::of::<super::v1::resource::RevocableInfo>(),
    super::tests::Codec::of::<super::v1::resource::SharedInfo>(),
    super::tests::Codec::of::<super::v1::ResourceProviderId>(),
    super::tests::Codec::of::<super::v1::ResourceProviderInfo>(),
    super::tests::Codec::of::<super::v1::resource_provider_info::Storage>(),
    super::tests::Codec::of::<super::v1::ResourceStatistics>(),
    super::tests::Codec::of::<super::v1::resource_statistics::RatePercentiles>(),
    super::tests::Codec::of::<super::v1::resource_statistics::RateStatistics>(),
    super::tests::Codec::of::<super::v1::ResourceUsage>(),
    super::tests::Codec::of::<super::v1::resource_usage::Executor>(),
    super::tests::Codec::of::<super::v1::resource_usage::executor::Task>(),
    super::tests::Codec::of::<super::v1::Role>(),
    super::tests::Codec::of::<super::v1::SnmpStatistics>(),
    super::tests::Codec::of::<super::v1::SeccompInfo>(),
    super::tests::Codec::of::<super::v1::Secret>(),
    super::tests::Codec::of::<super::v1::secret::Reference>(),
    super::tests::Codec::of::<super::v1::secret::Value>(),
    super::tests::Codec::of::<super::v1::TtyInfo>(),
    super::tests::Codec::of::<super::v1::tty_info::WindowSize>(),
    super::tests::Codec::of::<super::v1::Task>(),
    super::tests::Codec::of::<super::v1::TaskGroupInfo>(),
    super::tests::Codec::of::<super::v1::TaskId>(),
    super::tests::Codec::of::<super::v1::TaskInfo>(),
    super::tests::Codec::of::<super::v1::TaskResourceLimitation>(),
    super::tests::Codec::of::<super::v1::TaskStatus>(),
    super::tests::Codec::of::<super::v1::TcpStatistics>(),
    super::tests::Codec::of::<super::v1::TimeInfo>(),
    super::tests::Codec::of::<super::v1::TrafficControlStatistics>(),
    super::tests::Codec::of::<super::v1::Url>(),
    super::tests::Codec::of::<super::v1::Uuid>(),
    super::tests::Codec::of::<super::v1::UdpStatistics>(),
    super::tests::Codec::of::<super::v1::Unavailability>(),
    super::tests::Codec::of::<super::v1::Value>(),
    super::tests::Codec::of::<super::v1::value::Range>(),
    super::tests::Codec::of::<super::v1::value::Ranges>(),
    super::tests::Codec::of::<super::v1::value::Scalar>(),
    super::tests::Codec::of::<super::v1::value::Set>(),
    super::tests::Codec::of::<super::v1::value::Text>(),
    super::tests::Codec::of::<super::v1::VersionInfo>(),
    super::tests::Codec::of::<super::v1::Volume>(),
    super::tests::Codec::of::<super::v1::volume::Source>(),
    super::tests::Codec::of::<super::v1::volume::source::CsiVolume>(),
    super::tests::Codec::of::<super::v1::volume::source::csi_volume::StaticProvisioning>(),
    super::tests::Codec::of::<super::v1::volume::source::csi_volume::VolumeCapability>(),
    super::tests::Codec::of::<super::v1::volume::source::csi_volume::volume_capability::AccessMode>(),
    super::tests::Codec::of::<super::v1::volume::source::csi_volume::volume_capability::BlockVolume>(),
    super::tests::Codec::of::<super::v1::volume::source::csi_volume::volume_capability::MountVolume>(),
    super::tests::Codec::of::<super::v1::volume::source::DockerVolume>(),
    super::tests::Codec::of::<super::v1::volume::source::HostPath>(),
    super::tests::Codec::of::<super::v1::volume::source::SandboxPath>(),
    super::tests::Codec::of::<super::v1::volume::source::Tmpfs>(),
    super::tests::Codec::of::<super::v1::WeightInfo>(),
    super::tests::Codec::of::<super::v1::agent::Call>(),
    super::tests::Codec::of::<super::v1::agent::call::AddResourceProviderConfig>(),
    super::tests::Codec::of::<super::v1::agent::call::AttachContainerInput>(),
    super::tests::Codec::of::<super::v1::agent::call::AttachContainerOutput>(),
    super::tests::Codec::of::<super::v1::agent::call::GetContainers>(),
    super::tests::Codec::of::<super::v1::agent::call::GetMetrics>(),
    super::tests::Codec::of::<super::v1::agent::call::KillContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::KillNestedContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::LaunchContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::LaunchNestedContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::LaunchNestedContainerSession>(),
    super::tests::Codec::of::<super::v1::agent::call::ListFiles>(),
    super::tests::Codec::of::<super::v1::agent::call::MarkResourceProviderGone>(),
    super::tests::Codec::of::<super::v1::agent::call::PruneImages>(),
    super::tests::Codec::of::<super::v1::agent::call::ReadFile>(),
    super::tests::Codec::of::<super::v1::agent::call::RemoveContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::RemoveNestedContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::RemoveResourceProviderConfig>(),
    super::tests::Codec::of::<super::v1::agent::call::SetLoggingLevel>(),
    super::tests::Codec::of::<super::v1::agent::call::UpdateResourceProviderConfig>(),
    super::tests::Codec::of::<super::v1::agent::call::WaitContainer>(),
    super::tests::Codec::of::<super::v1::agent::call::WaitNestedContainer>(),
    super::tests::Codec::of::<super::v1::agent::ProcessIo>(),
    super::tests::Codec::of::<super::v1::agent::process_io::Control>(),
    super::tests::Codec::of::<super::v1::agent::process_io::control::Heartbeat>(),
    super::tests::Codec::of::<super::v1::agent::process_io::Data>(),
    super::tests::Codec::of::<super::v1::agent::Response>(),
    super::tests::Codec::of::<super::v1::agent::response::GetAgent>(),
    super::tests::Codec::of::<super::v1::agent::response::GetContainers>(),
    super::tests::Codec::of::<super::v1::agent::response::get_containers::Container>(),
    super::tests::Codec::of::<super::v1::agent::response::GetExecutors>(),
    super::tests::Codec::of::<super::v1::agent::response::get_executors::Executor>(),
    super::tests::Codec::of::<super::v1::agent::response::GetFlags>(),
    super::tests::Codec::of::<super::v1::agent::response::GetFrameworks>(),
    super::tests::Codec::of::<super::v1::agent::response::get_frameworks::Framework>(),
    super::tests::Codec::of::<super::v1::agent::response::GetHealth>(),
    super::tests::Codec::of::<super::v1::agent::response::GetLoggingLevel>(),
    super::tests::Codec::of::<super::v1::agent::response::GetMetrics>(),
    super::tests::Codec::of::<super::v1::agent::response::GetOperations>(),
    super::tests::Codec::of::<super::v1::agent::response::GetResourceProviders>(),
    super::tests::Codec::of::<super::v1::agent::response::get_resource_providers::ResourceProvider>(),
    super::tests::Codec::of::<super::v1::agent::response::GetState>(),
    super::tests::Codec::of::<super::v1::agent::response::GetTasks>(),
    super::tests::Codec::of::<super::v1::agent::response::GetVersion>(),
    super::tests::Codec::of::<super::v1::agent::response::ListFiles>(),
    super::tests::Codec::of::<super::v1::agent::response::ReadFile>(),
    super::tests::Codec::of::<super::v1::agent::response::WaitContainer>(),
    super::tests::Codec::of::<super::v1::agent::response::WaitNestedContainer>(),
    super::tests::Codec::of::<super::v1::allocator::InverseOfferStatus>(),
    super::tests::Codec::of::<super::v1::executor::Call>(),
    super::tests::Codec::of::<super::v1::executor::call::Message>(),
    super::tests::Codec::of::<super::v1::executor::call::Subscribe>(),
    super::tests::Codec::of::<super::v1::executor::call::Update>(),
    super::tests::Codec::of::<super::v1::executor::Event>(),
    super::tests::Codec::of::<super::v1::executor::event::Acknowledged>(),
    super::tests::Codec::of::<super::v1::executor::event::Error>(),
    super::tests::Codec::of::<super::v1::executor::event::Kill>(),
    super::tests::Codec::of::<super::v1::executor::event::Launch>(),
    super::tests::Codec::of::<super::v1::executor::event::LaunchGroup>(),
    super::tests::Codec::of::<super::v1::executor::event::Message>(),
    super::tests::Codec::of::<super::v1::executor::event::Subscribed>(),
    super::tests::Codec::of::<super::v1::internal::AcknowledgeOperationStatusMessage>(),
    super::tests::Codec::of::<super::v1::internal::ApplyOperationMessage>(),
    super::tests::Codec::of::<super::v1::internal::ArchivedFramework>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticateMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationCompletedMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationErrorMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationFailedMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationMechanismsMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationStartMessage>(),
    super::tests::Codec::of::<super::v1::internal::AuthenticationStepMessage>(),
    super::tests::Codec::of::<super::v1::internal::CheckpointResourcesMessage>(),
    super::tests::Codec::of::<super::v1::internal::DeactivateFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::DrainSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::ExecutorRegisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::ExecutorReregisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::ExecutorToFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::ExitedExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::FrameworkErrorMessage>(),
    super::tests::Codec::of::<super::v1::internal::FrameworkRegisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::FrameworkReregisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::FrameworkToExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::KillTaskMessage>(),
    super::tests::Codec::of::<super::v1::internal::LaunchTasksMessage>(),
    super::tests::Codec::of::<super::v1::internal::LostSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::MasterSlaveConnection>(),
    super::tests::Codec::of::<super::v1::internal::PingSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::PongSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReconcileTasksMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReconnectExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::RegisterExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::RegisterFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::RegisterSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReregisterExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReregisterFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReregisterSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::RescindResourceOfferMessage>(),
    super::tests::Codec::of::<super::v1::internal::ResourceOffersMessage>(),
    super::tests::Codec::of::<super::v1::internal::ResourceRequestMessage>(),
    super::tests::Codec::of::<super::v1::internal::ReviveOffersMessage>(),
    super::tests::Codec::of::<super::v1::internal::RunTaskGroupMessage>(),
    super::tests::Codec::of::<super::v1::internal::RunTaskMessage>(),
    super::tests::Codec::of::<super::v1::internal::ShutdownExecutorMessage>(),
    super::tests::Codec::of::<super::v1::internal::ShutdownFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::ShutdownMessage>(),
    super::tests::Codec::of::<super::v1::internal::SlaveRegisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::SlaveReregisteredMessage>(),
    super::tests::Codec::of::<super::v1::internal::StatusUpdate>(),
    super::tests::Codec::of::<super::v1::internal::StatusUpdateAcknowledgementMessage>(),
    super::tests::Codec::of::<super::v1::internal::StatusUpdateMessage>(),
    super::tests::Codec::of::<super::v1::internal::UnregisterFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::UnregisterSlaveMessage>(),
    super::tests::Codec::of::<super::v1::internal::UpdateFrameworkMessage>(),
    super::tests::Codec::of::<super::v1::internal::UpdateOperationStatusMessage>(),
    super::tests::Codec::of::<super::v1::internal::UpdateSlaveMessage>(),
    super::tests::Codec::of::<super::v1::maintenance::ClusterStatus>(),
    super::tests::Codec::of::<super::v1::maintenance::cluster_status::DrainingMachine>(),
    super::tests::Codec::of::<super::v1::maintenance::Schedule>(),
    super::tests::Codec::of::<super::v1::maintenance::Window>(),
    super::tests::Codec::of::<super::v1::master::Call>(),
    super::tests::Codec::of::<super::v1::master::call::CreateVolumes>(),
    super::tests::Codec::of::<super::v1::master::call::DeactivateAgent>(),
    super::tests::Codec::of::<super::v1::master::call::DestroyVolumes>(),
    super::tests::Codec::of::<super::v1::master::call::DrainAgent>(),
    super::tests::Codec::of::<super::v1::master::call::GetMetrics>(),
    super::tests::Codec::of::<super::v1::master::call::GrowVolume>(),
    super::tests::Codec::of::<super::v1::master::call::ListFiles>(),
    super::tests::Codec::of::<super::v1::master::call::MarkAgentGone>(),
    super::tests::Codec::of::<super::v1::master::call::ReactivateAgent>(),
    super::tests::Codec::of::<super::v1::master::call::ReadFile>(),
    super::tests::Codec::of::<super::v1::master::call::RemoveQuota>(),
    super::tests::Codec::of::<super::v1::master::call::ReserveResources>(),
    super::tests::Codec::of::<super::v1::master::call::SetLoggingLevel>(),
    super::tests::Codec::of::<super::v1::master::call::SetQuota>(),
    super::tests::Codec::of::<super::v1::master::call::ShrinkVolume>(),
    super::tests::Codec::of::<super::v1::master::call::StartMaintenance>(),
    super::tests::Codec::of::<super::v1::master::call::StopMaintenance>(),
    super::tests::Codec::of::<super::v1::master::call::Teardown>(),
    super::tests::Codec::of::<super::v1::master::call::UnreserveResources>(),
    super::tests::Codec::of::<super::v1::master::call::UpdateMaintenanceSchedule>(),
    super::tests::Codec::of::<super::v1::master::call::UpdateQuota>(),
    super::tests::Codec::of::<super::v1::master::call::UpdateWeights>(),
    super::tests::Codec::of::<super::v1::master::Event>(),
    super::tests::Codec::of::<super::v1::master::event::AgentAdded>(),
    super::tests::Codec::of::<super::v1::master::event::AgentRemoved>(),
    super::tests::Codec::of::<super::v1::master::event::FrameworkAdded>(),
    super::tests::Codec::of::<super::v1::master::event::FrameworkRemoved>(),
    super::tests::Codec::of::<super::v1::master::event::FrameworkUpdated>(),
    super::tests::Codec::of::<super::v1::master::event::Subscribed>(),
    super::tests::Codec::of::<super::v1::master::event::TaskAdded>(),
    super::tests::Codec::of::<super::v1::master::event::TaskUpdated>(),
    super::tests::Codec::of::<super::v1::master::GoogleDuration>(),
    super::tests::Codec::of::<super::v1::master::Response>(),
    super::tests::Codec::of::<super::v1::master::response::GetAgents>(),
    super::tests::Codec::of::<super::v1::master::response::get_agents::Agent>(),
    super::tests::Codec::of::<super::v1::master::response::get_agents::agent::ResourceProvider>(),
    super::tests::Codec::of::<super::v1::master::response::GetExecutors>(),
    super::tests::Codec::of::<super::v1::master::response::get_executors::Executor>(),
    super::tests::Codec::of::<super::v1::master::response::GetFlags>(),
    super::tests::Codec::of::<super::v1::master::response::GetFrameworks>(),
    super::tests::Codec::of::<super::v1::master::response::get_frameworks::Framework>(),
    super::tests::Codec::of::<super::v1::master::response::GetHealth>(),
    super::tests::Codec::of::<super::v1::master::response::GetLoggingLevel>(),
    super::tests::Codec::of::<super::v1::master::response::GetMaintenanceSchedule>(),
    super::tests::Codec::of::<super::v1::master::response::GetMaintenanceStatus>(),
    super::tests::Codec::of::<super::v1::master::response::GetMaster>(),
    super::tests::Codec::of::<super::v1::master::response::GetMetrics>(),
    super::tests::Codec::of::<super::v1::master::response::GetOperations>(),
    super::tests::Codec::of::<super::v1::master::response::GetQuota>(),
    super::tests::Codec::of::<super::v1::master::response::GetRoles>(),
    super::tests::Codec::of::<super::v1::master::response::GetState>(),
    super::tests::Codec::of::<super::v1::master::response::GetTasks>(),
    super::tests::Codec::of::<super::v1::master::response::GetVersion>(),
    super::tests::Codec::of::<super::v1::master::response::GetWeights>(),
    super::tests::Codec::of::<super::v1::master::response::ListFiles>(),
    super::tests::Codec::of::<super::v1::master::response::ReadFile>(),
    super::tests::Codec::of::<super::v1::quota::QuotaConfig>(),
    super::tests::Codec::of::<super::v1::quota::QuotaInfo>(),
    super::tests::Codec::of::<super::v1::quota::QuotaRequest>(),
    super::tests::Codec::of::<super::v1::quota::QuotaStatus>(),
    super::tests::Codec::of::<super::v1::scheduler::ApiResult>(),
    super::tests::Codec::of::<super::v1::scheduler::AttributeConstraint>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::Predicate>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::Exists>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::NotExists>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::TextEquals>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::TextMatches>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::TextNotEquals>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::predicate::TextNotMatches>(),
    super::tests::Codec::of::<super::v1::scheduler::attribute_constraint::Selector>(),
    super::tests::Codec::of::<super::v1::scheduler::Call>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Accept>(),
    super::tests::Codec::of::<super::v1::scheduler::call::AcceptInverseOffers>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Acknowledge>(),
    super::tests::Codec::of::<super::v1::scheduler::call::AcknowledgeOperationStatus>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Decline>(),
    super::tests::Codec::of::<super::v1::scheduler::call::DeclineInverseOffers>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Kill>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Message>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Reconcile>(),
    super::tests::Codec::of::<super::v1::scheduler::call::reconcile::Task>(),
    super::tests::Codec::of::<super::v1::scheduler::call::ReconcileOperations>(),
    super::tests::Codec::of::<super::v1::scheduler::call::reconcile_operations::Operation>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Request>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Revive>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Shutdown>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Subscribe>(),
    super::tests::Codec::of::<super::v1::scheduler::call::Suppress>(),
    super::tests::Codec::of::<super::v1::scheduler::call::UpdateFramework>(),
    super::tests::Codec::of::<super::v1::scheduler::Event>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Error>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Failure>(),
    super::tests::Codec::of::<super::v1::scheduler::event::InverseOffers>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Message>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Offers>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Rescind>(),
    super::tests::Codec::of::<super::v1::scheduler::event::RescindInverseOffer>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Subscribed>(),
    super::tests::Codec::of::<super::v1::scheduler::event::Update>(),
    super::tests::Codec::of::<super::v1::scheduler::event::UpdateOperationStatus>(),
    super::tests::Codec::of::<super::v1::scheduler::OfferConstraints>(),
    super::tests::Codec::of::<super::v1::scheduler::offer_constraints::RoleConstraints>(),
    super::tests::Codec::of::<super::v1::scheduler::offer_constraints::role_constraints::Group>(),
    super::tests::Codec::of::<super::v1::scheduler::Response>(),
    super::tests::Codec::of::<super::v1::scheduler::response::ReconcileOperations>(),
];
