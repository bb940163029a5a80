//! Tests of the subscription without a scheduler.

use protocol::messages::Call;
use protocol::{Owner, Role};

use super::{RoleNeed, Subscription};
use crate::limits::{MAX_OWN_ROLES, TASKS_PER_TURN};
use crate::store::{Attempt, JobVersion, Tables};

#[test]
fn submitter_gets_a_limited_number_of_roles() {
    let mut subscription = Subscription::default();
    let owner = Owner { submitter: Some("ann".to_owned()), ..Owner::default() };
    let roles: Vec<Role> = (0..=MAX_OWN_ROLES).map(|number| format!("r{number}").as_str().into()).collect();
    let uses =
        roles.iter().map(|role| subscription.role_use(role, owner.clone(), RoleNeed::Waiting)).collect();
    assert!(subscription.choose_roles(&[].into(), uses));
    assert_eq!(roles.iter().filter(|role| !subscription.has_role(role)).count(), 1);
}

#[test]
fn offers_are_requested_once_and_only_while_connected() {
    let mut subscription = Subscription::new(Some("framework".into()));
    subscription.choose_roles(&[].into(), Vec::new());
    let contested = [Role::default()].into();
    assert!(subscription.request_offers(&contested).is_empty());
    subscription.connect();
    assert!(matches!(subscription.request_offers(&contested)[..], [Call::Revive { .. }]));
    assert!(subscription.request_offers(&contested).is_empty());
    assert!(matches!(subscription.request_offers(&[].into())[..], [Call::Suppress { .. }]));
}

#[test]
fn sweep_does_not_restart_an_unfinished_reconciliation() {
    let mut tables = Tables::default();
    for number in 0..=TASKS_PER_TURN {
        let task =
            Attempt::new(format!("t{number}").into(), "framework".into(), "a".into(), &JobVersion::default());
        tables.abandoned.insert(task.id.clone(), task);
    }
    let mut subscription = Subscription::new(Some("framework".into()));
    subscription.connect();
    for expected in [TASKS_PER_TURN, 1, TASKS_PER_TURN] {
        subscription.continue_reconciliation(&tables);
        let call = subscription.next_reconciliation(&tables);
        assert!(matches!(call, Some(Call::Reconcile { tasks }) if tasks.len() == expected));
    }
}
