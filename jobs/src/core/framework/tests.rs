//! Tests of the subscription without a scheduler.

use protocol::messages::Call;
use protocol::{Owner, Role};

use super::Subscription;
use crate::limits::MAX_OWN_ROLES;

#[test]
fn submitter_gets_a_limited_number_of_roles() {
    let mut subscription = Subscription::default();
    let owner = Owner { submitter: Some("ann".to_owned()), ..Owner::default() };
    let roles: Vec<Role> = (0..=MAX_OWN_ROLES).map(|number| format!("r{number}").as_str().into()).collect();
    let uses = roles.iter().map(|role| subscription.role_use(role, owner.clone(), false)).collect();
    assert!(subscription.choose_roles(uses));
    assert_eq!(roles.iter().filter_map(|role| subscription.explain_role(role)).count(), 1);
}

#[test]
fn offers_are_requested_once_and_only_while_connected() {
    let mut subscription = Subscription::new(Some("framework".into()));
    subscription.choose_roles(Vec::new());
    let contested = [Role::default()].into();
    assert!(subscription.request_offers(&contested).is_empty());
    subscription.connect();
    assert!(matches!(subscription.request_offers(&contested)[..], [Call::Revive { .. }]));
    assert!(subscription.request_offers(&contested).is_empty());
    assert!(matches!(subscription.request_offers(&[].into())[..], [Call::Suppress { .. }]));
}
