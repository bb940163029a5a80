//! Actions that need permission.

use std::fmt;
use std::str::FromStr;

use crate::level::Level;
use crate::team::{Privilege, Right};
use protocol::TeamName;
use protocol::validate::Invalid;
use serde::{Deserialize, Serialize};

/// An action with its object. Without an object, all objects of the kind are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action<'a> {
    /// The kind of the action.
    pub kind: ActionKind,
    /// For example a role, a user or a path, depending on the kind.
    pub object: Option<&'a str>,
    /// The team that owns the object, or for which a task requests it. Absent: the administrators.
    pub team: Option<&'a TeamName>,
}

impl<'a> Action<'a> {
    /// Returns an action on one object.
    pub fn on(kind: ActionKind, object: &'a str) -> Self {
        Self { kind, object: Some(object), team: None }
    }

    /// Returns an action on all objects, or one whose kind has no objects.
    pub fn all(kind: ActionKind) -> Self {
        Self { kind, object: None, team: None }
    }

    /// Names the team that the action concerns.
    #[must_use]
    pub fn in_team(self, team: &'a TeamName) -> Self {
        Self { team: Some(team), ..self }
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

/// A setting of a team that permits objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// A Unix account of the team, or the member's own one.
    Account,
    /// A role of the team, or `*`.
    Role,
    /// A Linux capability.
    Capability,
    /// A path of the agents' hosts.
    HostPath,
    /// The name of an image.
    Image,
    /// A network of a CNI plugin or of Docker.
    Network,
    /// A host name at load balancers.
    HostName,
    /// A port at load balancers.
    Port,
    /// A privilege, which permits all objects.
    Privilege(Privilege),
}

/// The rule by which teams restrict a kind of actions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The action concerns no team.
    Cluster,
    /// The action reaches all teams, and so needs a higher level than in Mesos.
    Level(Level),
    /// Reads descriptions: for members, operators, and those with [`Privilege::ViewAll`].
    State,
    /// Stops work or changes resources: for members who may deploy, and for operators.
    Operation,
    /// Only for members with this right.
    Member(Right),
    /// Only for members who may deploy, and for objects that are granted.
    MemberWith(Grant),
    /// A task or job requests the object. Whether its sender may act for the team is a separate action, so that the
    /// services of a team outlast the membership of their submitter.
    Request(Grant),
}

/// Properties of a kind of actions.
struct Rule {
    name: &'static str,
    /// Field of an ACL with the objects. `None`: no ACL can restrict the action.
    objects: Option<&'static str>,
    object_type: ObjectType,
    /// The lowest level that can be permitted. `None`: the action belongs to agents, which have no level.
    level: Option<Level>,
    scope: Scope,
}

/// Declares the kinds with their properties: name, field of the objects, type of the objects, level, scope.
macro_rules! kinds {
    ($($kind:ident: $name:literal, $objects:expr, $object_type:ident, $level:expr, $scope:expr;)+) => {
        /// Kinds of actions. Those of Mesos are named like the fields of its `ACLs`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum ActionKind {
            $(#[doc = concat!("`", $name, "`")] #[serde(rename = $name)] $kind),+
        }

        impl ActionKind {
            /// All kinds of actions, in the order of their names.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            fn rule(self) -> Rule {
                use Scope::{Cluster, Member, MemberWith, Operation, Request, State};
                match self {
                    $(Self::$kind => Rule {
                        name: $name,
                        objects: $objects,
                        object_type: ObjectType::$object_type,
                        level: $level,
                        scope: $scope,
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
    RegisterFramework: "register_frameworks", Some("roles"), Role, FRAMEWORK, MemberWith(Grant::Role);
    RunTask: "run_tasks", Some("users"), Text, FRAMEWORK, Request(Grant::Account);
    TeardownFramework: "teardown_frameworks", Some("framework_principals"), Text, OPERATOR, Operation;
    ReserveResources: "reserve_resources", Some("roles"), Role, FRAMEWORK, Operation;
    UnreserveResources: "unreserve_resources", Some("reserver_principals"), Text, FRAMEWORK, Operation;
    CreateVolume: "create_volumes", Some("roles"), Role, FRAMEWORK, Operation;
    DestroyVolume: "destroy_volumes", Some("creator_principals"), Text, FRAMEWORK, Operation;
    ResizeVolume: "resize_volumes", Some("roles"), Role, FRAMEWORK, Operation;
    GetQuota: "get_quotas", Some("roles"), Role, VIEWER, Cluster;
    UpdateQuota: "update_quotas", Some("roles"), Role, OPERATOR, Cluster;
    ViewRole: "view_roles", Some("roles"), Role, VIEWER, Cluster;
    UpdateWeight: "update_weights", Some("roles"), Role, OPERATOR, Cluster;
    GetEndpoint: "get_endpoints", Some("paths"), Endpoint, VIEWER, Cluster;
    ViewFramework: "view_frameworks", Some("users"), Text, VIEWER, State;
    ViewTask: "view_tasks", Some("users"), Text, VIEWER, State;
    ViewExecutor: "view_executors", Some("users"), Text, VIEWER, State;
    AccessSandbox: "access_sandboxes", Some("users"), Text, VIEWER, Member(Right::View);
    AccessMesosLog: "access_mesos_logs", Some("logs"), All, VIEWER, Scope::Level(Level::Operator);
    ViewFlags: "view_flags", Some("flags"), All, VIEWER, Cluster;
    LaunchNestedContainerAsUser: "launch_nested_containers_as_user", Some("users"), Text, FRAMEWORK, MemberWith(Grant::Account);
    LaunchNestedContainerUnderParent: "launch_nested_containers_under_parent_with_user", Some("users"), Text, FRAMEWORK, MemberWith(Grant::Account);
    LaunchSessionAsUser: "launch_nested_container_sessions_as_user", Some("users"), Text, FRAMEWORK, MemberWith(Grant::Account);
    LaunchSessionUnderParent: "launch_nested_container_sessions_under_parent_with_user", Some("users"), Text, FRAMEWORK, MemberWith(Grant::Account);
    AttachContainerInput: "attach_containers_input", Some("users"), Text, FRAMEWORK, MemberWith(Grant::Account);
    AttachContainerOutput: "attach_containers_output", Some("users"), Text, FRAMEWORK, Member(Right::Deploy);
    KillNestedContainer: "kill_nested_containers", Some("users"), Text, FRAMEWORK, Operation;
    WaitNestedContainer: "wait_nested_containers", Some("users"), Text, FRAMEWORK, State;
    RemoveNestedContainer: "remove_nested_containers", Some("users"), Text, FRAMEWORK, Operation;
    ViewContainer: "view_containers", Some("users"), Text, VIEWER, State;
    SetLogLevel: "set_log_level", Some("level"), All, OPERATOR, Cluster;
    RegisterAgent: "register_agents", Some("agents"), All, AGENT, Cluster;
    UpdateMaintenanceSchedule: "update_maintenance_schedules", Some("machines"), All, OPERATOR, Cluster;
    GetMaintenanceSchedule: "get_maintenance_schedules", Some("machines"), All, VIEWER, Cluster;
    StartMaintenance: "start_maintenances", Some("machines"), All, OPERATOR, Cluster;
    StopMaintenance: "stop_maintenances", Some("machines"), All, OPERATOR, Cluster;
    GetMaintenanceStatus: "get_maintenance_statuses", Some("machines"), All, VIEWER, Cluster;
    DrainAgent: "drain_agents", Some("agents"), All, OPERATOR, Cluster;
    DeactivateAgent: "deactivate_agents", Some("agents"), All, OPERATOR, Cluster;
    ReactivateAgent: "reactivate_agents", Some("agents"), All, OPERATOR, Cluster;
    MarkAgentGone: "mark_agents_gone", Some("agents"), All, OPERATOR, Cluster;
    LaunchStandaloneContainer: "launch_standalone_containers", Some("users"), Text, OPERATOR, Scope::Level(Level::Admin);
    KillStandaloneContainer: "kill_standalone_containers", Some("users"), Text, OPERATOR, Cluster;
    WaitStandaloneContainer: "wait_standalone_containers", Some("users"), Text, OPERATOR, Cluster;
    RemoveStandaloneContainer: "remove_standalone_containers", Some("users"), Text, OPERATOR, Cluster;
    ViewStandaloneContainer: "view_standalone_containers", Some("users"), Text, VIEWER, State;
    ModifyResourceProviderConfig: "modify_resource_provider_configs", Some("resource_providers"), All, OPERATOR, Scope::Level(Level::Admin);
    MarkResourceProviderGone: "mark_resource_providers_gone", Some("resource_providers"), All, OPERATOR, Cluster;
    ViewResourceProvider: "view_resource_providers", Some("resource_providers"), All, VIEWER, Cluster;
    PruneImages: "prune_images", Some("images"), All, OPERATOR, Cluster;
    CreateBlockDisk: "create_block_disks", Some("roles"), Role, FRAMEWORK, Operation;
    DestroyBlockDisk: "destroy_block_disks", Some("roles"), Role, FRAMEWORK, Operation;
    CreateMountDisk: "create_mount_disks", Some("roles"), Role, FRAMEWORK, Operation;
    DestroyMountDisk: "destroy_mount_disks", Some("roles"), Role, FRAMEWORK, Operation;
    DestroyRawDisk: "destroy_raw_disks", Some("roles"), Role, FRAMEWORK, Operation;
    // Not in Mesos, where `run_tasks` covers whatever a task requests.
    RequestCapability: "request_capabilities", Some("capabilities"), Text, FRAMEWORK, Request(Grant::Capability);
    MountHostPath: "mount_host_paths", Some("paths"), Path, FRAMEWORK, Request(Grant::HostPath);
    RunPrivileged: "run_privileged_containers", Some("users"), Text, FRAMEWORK, Request(Grant::Privilege(Privilege::PrivilegedContainers));
    ManageMasters: "manage_masters", None, All, ADMIN, Cluster;
    ManageTokens: "manage_tokens", None, All, ADMIN, Cluster;
    ManageTeams: "manage_teams", None, All, ADMIN, Cluster;
    ManageMembers: "manage_members", None, All, FRAMEWORK, Member(Right::Manage);
    ManageSecrets: "manage_secrets", None, All, FRAMEWORK, Member(Right::Deploy);
    ViewTeam: "view_teams", None, All, VIEWER, State;
    Deploy: "deploy", None, All, FRAMEWORK, Member(Right::Deploy);
    ActAsUser: "act_as_users", None, Text, VIEWER, MemberWith(Grant::Account);
    ActForOthers: "act_for_others", None, All, FRAMEWORK, MemberWith(Grant::Privilege(Privilege::ActForOthers));
    UseRole: "use_roles", None, Role, FRAMEWORK, Request(Grant::Role);
    UseDevice: "use_devices", None, All, FRAMEWORK, Request(Grant::Privilege(Privilege::Devices));
    RaiseLimits: "raise_limits", None, All, FRAMEWORK, Request(Grant::Privilege(Privilege::RaisedLimits));
    UseImage: "use_images", None, Text, FRAMEWORK, Request(Grant::Image);
    JoinNetwork: "join_networks", None, Text, FRAMEWORK, Request(Grant::Network);
    BypassQueue: "bypass_queue", None, All, FRAMEWORK, Request(Grant::Privilege(Privilege::Frameworks));
    HoldReservations: "hold_reservations", None, All, FRAMEWORK, Request(Grant::Privilege(Privilege::Reservations));
    ClaimHostName: "claim_host_names", None, Text, FRAMEWORK, Request(Grant::HostName);
    ClaimPort: "claim_ports", None, Text, FRAMEWORK, Request(Grant::Port);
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

    pub(crate) fn scope(self) -> Scope {
        self.rule().scope
    }

    /// Reports whether only the grants of a team decide, so that the sender's right to deploy is a separate question.
    pub fn is_requested_by_tasks(self) -> bool {
        matches!(self.scope(), Scope::Request(_))
    }

    /// Reports whether teams restrict actions of this kind.
    pub fn depends_on_teams(self) -> bool {
        self.scope() != Scope::Cluster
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
