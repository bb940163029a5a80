//! Actions that need permission.

use std::fmt;
use std::str::FromStr;

use super::Level;
use protocol::validate::Invalid;

/// An action with its object. Without an object, all objects of the kind are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action<'a> {
    /// The kind of the action.
    pub kind: ActionKind,
    /// For example a role, a user or a path, depending on the kind.
    pub object: Option<&'a str>,
}

impl<'a> Action<'a> {
    /// Returns an action on one object.
    pub fn on(kind: ActionKind, object: &'a str) -> Self {
        Self { kind, object: Some(object) }
    }

    /// Returns an action on all objects, or one whose kind has no objects.
    pub fn all(kind: ActionKind) -> Self {
        Self { kind, object: None }
    }
}

/// Type of the objects of an action. Determines how an object is compared with the values of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectType {
    /// Exactly one of the values.
    Text,
    /// A role. The value `eng/%` stands for all roles below `eng`, but not for `eng` itself.
    Role,
    /// An absolute path. A value also stands for everything below it.
    Path,
    /// One of [`ENDPOINTS`].
    Endpoint,
    /// ACLs can only name all objects or none.
    All,
}

/// Endpoints that the ACL `get_endpoints` restricts. Source: Mesos.
pub const ENDPOINTS: [&str; 7] = [
    "/containerizer/debug",
    "/containers",
    "/files/debug",
    "/logging/toggle",
    "/metrics/snapshot",
    "/monitor/statistics",
    "/monitor/statistics.json",
];

/// Properties of a kind of actions.
struct Rule {
    name: &'static str,
    /// Field of an ACL with the objects. `None`: no ACL can restrict the action.
    objects: Option<&'static str>,
    object_type: ObjectType,
    /// The lowest level that can be permitted. `None`: the action belongs to agents, which have no level.
    level: Option<Level>,
}

/// Declares the kinds with their properties: name, field of the objects, type of the objects, level.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $objects:expr, $object_type:ident, $level:expr;)+) => {
        /// Kinds of actions. Those of Mesos are named like the fields of its `ACLs`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ActionKind {
            $(#[doc = concat!("`", $name, "`")] $kind),+
        }

        impl ActionKind {
            /// All kinds of actions, in the order of their names.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            fn rule(self) -> Rule {
                match self {
                    $(Self::$kind => Rule {
                        name: $name,
                        objects: $objects,
                        object_type: ObjectType::$object_type,
                        level: $level,
                    }),+
                }
            }
        }
    };
}

const AGENT: Option<Level> = None;
const VIEWER: Option<Level> = Some(Level::Viewer);
const FRAMEWORK: Option<Level> = Some(Level::Framework);
const OPERATOR: Option<Level> = Some(Level::Operator);
const ADMIN: Option<Level> = Some(Level::Admin);

// Source of the names up to `destroy_raw_disks`: Mesos 1.11, `ACLs`.
kinds! {
    RegisterFramework: "register_frameworks", Some("roles"), Role, FRAMEWORK;
    RunTask: "run_tasks", Some("users"), Text, FRAMEWORK;
    TeardownFramework: "teardown_frameworks", Some("framework_principals"), Text, OPERATOR;
    ReserveResources: "reserve_resources", Some("roles"), Role, FRAMEWORK;
    UnreserveResources: "unreserve_resources", Some("reserver_principals"), Text, FRAMEWORK;
    CreateVolume: "create_volumes", Some("roles"), Role, FRAMEWORK;
    DestroyVolume: "destroy_volumes", Some("creator_principals"), Text, FRAMEWORK;
    ResizeVolume: "resize_volumes", Some("roles"), Role, FRAMEWORK;
    GetQuota: "get_quotas", Some("roles"), Role, VIEWER;
    UpdateQuota: "update_quotas", Some("roles"), Role, OPERATOR;
    ViewRole: "view_roles", Some("roles"), Role, VIEWER;
    UpdateWeight: "update_weights", Some("roles"), Role, OPERATOR;
    GetEndpoint: "get_endpoints", Some("paths"), Endpoint, VIEWER;
    ViewFramework: "view_frameworks", Some("users"), Text, VIEWER;
    ViewTask: "view_tasks", Some("users"), Text, VIEWER;
    ViewExecutor: "view_executors", Some("users"), Text, VIEWER;
    AccessSandbox: "access_sandboxes", Some("users"), Text, VIEWER;
    AccessMesosLog: "access_mesos_logs", Some("logs"), All, VIEWER;
    ViewFlags: "view_flags", Some("flags"), All, VIEWER;
    LaunchNestedContainerAsUser: "launch_nested_containers_as_user", Some("users"), Text, FRAMEWORK;
    LaunchNestedContainerUnderParent: "launch_nested_containers_under_parent_with_user", Some("users"), Text, FRAMEWORK;
    LaunchSessionAsUser: "launch_nested_container_sessions_as_user", Some("users"), Text, FRAMEWORK;
    LaunchSessionUnderParent: "launch_nested_container_sessions_under_parent_with_user", Some("users"), Text, FRAMEWORK;
    AttachContainerInput: "attach_containers_input", Some("users"), Text, FRAMEWORK;
    AttachContainerOutput: "attach_containers_output", Some("users"), Text, FRAMEWORK;
    KillNestedContainer: "kill_nested_containers", Some("users"), Text, FRAMEWORK;
    WaitNestedContainer: "wait_nested_containers", Some("users"), Text, FRAMEWORK;
    RemoveNestedContainer: "remove_nested_containers", Some("users"), Text, FRAMEWORK;
    ViewContainer: "view_containers", Some("users"), Text, VIEWER;
    SetLogLevel: "set_log_level", Some("level"), All, OPERATOR;
    RegisterAgent: "register_agents", Some("agents"), All, AGENT;
    UpdateMaintenanceSchedule: "update_maintenance_schedules", Some("machines"), All, OPERATOR;
    GetMaintenanceSchedule: "get_maintenance_schedules", Some("machines"), All, VIEWER;
    StartMaintenance: "start_maintenances", Some("machines"), All, OPERATOR;
    StopMaintenance: "stop_maintenances", Some("machines"), All, OPERATOR;
    GetMaintenanceStatus: "get_maintenance_statuses", Some("machines"), All, VIEWER;
    DrainAgent: "drain_agents", Some("agents"), All, OPERATOR;
    DeactivateAgent: "deactivate_agents", Some("agents"), All, OPERATOR;
    ReactivateAgent: "reactivate_agents", Some("agents"), All, OPERATOR;
    MarkAgentGone: "mark_agents_gone", Some("agents"), All, OPERATOR;
    LaunchStandaloneContainer: "launch_standalone_containers", Some("users"), Text, OPERATOR;
    KillStandaloneContainer: "kill_standalone_containers", Some("users"), Text, OPERATOR;
    WaitStandaloneContainer: "wait_standalone_containers", Some("users"), Text, OPERATOR;
    RemoveStandaloneContainer: "remove_standalone_containers", Some("users"), Text, OPERATOR;
    ViewStandaloneContainer: "view_standalone_containers", Some("users"), Text, VIEWER;
    ModifyResourceProviderConfig: "modify_resource_provider_configs", Some("resource_providers"), All, OPERATOR;
    MarkResourceProviderGone: "mark_resource_providers_gone", Some("resource_providers"), All, OPERATOR;
    ViewResourceProvider: "view_resource_providers", Some("resource_providers"), All, VIEWER;
    PruneImages: "prune_images", Some("images"), All, OPERATOR;
    CreateBlockDisk: "create_block_disks", Some("roles"), Role, FRAMEWORK;
    DestroyBlockDisk: "destroy_block_disks", Some("roles"), Role, FRAMEWORK;
    CreateMountDisk: "create_mount_disks", Some("roles"), Role, FRAMEWORK;
    DestroyMountDisk: "destroy_mount_disks", Some("roles"), Role, FRAMEWORK;
    DestroyRawDisk: "destroy_raw_disks", Some("roles"), Role, FRAMEWORK;
    // Not in Mesos, where `run_tasks` covers whatever a task requests.
    RequestCapability: "request_capabilities", Some("capabilities"), Text, FRAMEWORK;
    MountHostPath: "mount_host_paths", Some("paths"), Path, FRAMEWORK;
    RunPrivileged: "run_privileged_containers", Some("users"), Text, FRAMEWORK;
    ManageMasters: "manage_masters", None, All, ADMIN;
    ManageTokens: "manage_tokens", None, All, ADMIN;
    ManageSecrets: "manage_secrets", None, All, ADMIN;
}

impl ActionKind {
    /// Returns the name, which is also that of the field in [`Acls`](super::Acls).
    pub fn name(self) -> &'static str {
        self.rule().name
    }

    /// Returns the field of an ACL with the objects, such as `roles`. `None`: no ACL can restrict the action.
    pub fn objects(self) -> Option<&'static str> {
        self.rule().objects
    }

    /// Returns the type of the objects.
    pub fn object_type(self) -> ObjectType {
        self.rule().object_type
    }

    /// Returns the lowest level that can be permitted. `None`: the action belongs to agents, which have no level.
    pub fn level(self) -> Option<Level> {
        self.rule().level
    }
}

impl fmt::Display for ActionKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for ActionKind {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let kind = Self::ALL.iter().find(|kind| kind.name() == name);
        kind.copied().ok_or_else(|| Invalid(format!("unknown action '{name}'")))
    }
}
