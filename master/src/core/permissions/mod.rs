//! What clients and teams may do. [`Permissions`] owns the access policy, and the counts for the limits of teams.
//!
//! | file | content |
//! |---|---|
//! | `authorize` | subscriptions, calls, launches and the requests of operators |
//! | `team_limits` | the roles that a team must use, and its numbers of frameworks and reservations |
//! | `task_memory` | the memory that the records of a team's tasks need |

mod authorize;
mod task_memory;
mod team_limits;

use std::sync::Arc;

use access::{AccessPolicy, Directory, Rules};
use protocol::rate_budget::MessageBudgets;

use task_memory::TaskMemory;
use team_limits::ReservationCounts;

/// Reason for an agent that may not register.
pub(super) const UNAUTHORIZED_AGENT: &str =
    "the ACL 'register_agents' of the master does not permit this agent to register";

/// The access policy, and the use that teams make of their limits.
#[derive(Debug)]
pub(super) struct Permissions {
    /// The rules of this master, with the latest teams and users.
    policy: AccessPolicy,
    reservation_counts: ReservationCounts,
    task_memory: TaskMemory,
    message_budgets: MessageBudgets,
}

impl Permissions {
    pub(super) fn new(policy: AccessPolicy) -> Self {
        Self {
            policy,
            reservation_counts: ReservationCounts::default(),
            task_memory: TaskMemory::default(),
            message_budgets: MessageBudgets::default(),
        }
    }

    pub(super) fn policy(&self) -> &AccessPolicy {
        &self.policy
    }

    pub(super) fn set_rules(&mut self, rules: Arc<Rules>) {
        self.policy.rules = rules;
    }

    pub(super) fn set_directory(&mut self, directory: Arc<Directory>) {
        self.policy.directory = directory;
    }
}
