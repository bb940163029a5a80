//! Conversion of offer constraints.

use crate::constraints::{AttributeConstraint, OfferConstraints, Predicate, Selector};
use crate::validate::Invalid;
use crate::wire::v1::scheduler as wire;
use wire::attribute_constraint::selector::PseudoattributeType;
use wire::attribute_constraint::{self, predicate, selector};
use wire::offer_constraints::{RoleConstraints, role_constraints::Group};

/// Converts offer constraints.
///
/// # Errors
/// If a constraint has an unknown selector or predicate. Source of the sentences: Mesos,
/// `src/master/allocator/mesos/offer_constraints_filter.cpp`.
pub fn offer_constraints(constraints: wire::OfferConstraints) -> Result<OfferConstraints, Invalid> {
    let of_role = |(role, RoleConstraints { groups }): (String, RoleConstraints)| {
        let group = |group: Group| group.attribute_constraints.into_iter().map(constraint).collect();
        let groups: Result<_, &str> = groups.into_iter().map(group).collect();
        groups.map(|groups| (role.as_str().into(), groups)).map_err(|reason| {
            format!("Offer constraints are not valid: A role {role} has an invalid 'AttributeConstraint': {reason}")
        })
    };
    Ok(OfferConstraints(constraints.role_constraints.into_iter().map(of_role).collect::<Result<_, _>>()?))
}

fn constraint(constraint: wire::AttributeConstraint) -> Result<AttributeConstraint, &'static str> {
    let selector = match constraint.selector.value {
        Some(selector::Value::AttributeName(name)) => Selector::Attribute(name),
        Some(selector::Value::PseudoattributeType(kind)) => match PseudoattributeType::try_from(kind) {
            Ok(PseudoattributeType::Hostname) => Selector::Hostname,
            Ok(PseudoattributeType::Region) => Selector::Region,
            Ok(PseudoattributeType::Zone) => Selector::Zone,
            Ok(PseudoattributeType::Unknown) | Err(_) => return Err("Unknown pseudoattribute type"),
        },
        None => {
            return Err("Exactly one of 'AttributeConstraint::Selector::name' or \
                        'AttributeConstraint::Selector::pseudoattribute_type' must be set");
        }
    };
    let predicate = match constraint.predicate.value.ok_or("Unknown predicate type")? {
        predicate::Value::Exists(_) => Predicate::Exists,
        predicate::Value::NotExists(_) => Predicate::NotExists,
        predicate::Value::TextEquals(text) => Predicate::TextEquals(text.value),
        predicate::Value::TextNotEquals(text) => Predicate::TextNotEquals(text.value),
        predicate::Value::TextMatches(text) => Predicate::TextMatches(text.regex),
        predicate::Value::TextNotMatches(text) => Predicate::TextNotMatches(text.regex),
    };
    Ok(AttributeConstraint { selector, predicate })
}

/// Converts offer constraints to Mesos's message.
pub fn offer_constraints_to_wire(constraints: &OfferConstraints) -> wire::OfferConstraints {
    let group =
        |group: &Vec<_>| Group { attribute_constraints: group.iter().map(constraint_to_wire).collect() };
    let roles = constraints.0.iter().map(|(role, groups)| {
        (role.to_string(), RoleConstraints { groups: groups.iter().map(group).collect() })
    });
    wire::OfferConstraints { role_constraints: roles.collect() }
}

fn constraint_to_wire(constraint: &AttributeConstraint) -> wire::AttributeConstraint {
    let kind = |kind: PseudoattributeType| selector::Value::PseudoattributeType(kind.into());
    let selector = match &constraint.selector {
        Selector::Hostname => kind(PseudoattributeType::Hostname),
        Selector::Region => kind(PseudoattributeType::Region),
        Selector::Zone => kind(PseudoattributeType::Zone),
        Selector::Attribute(name) => selector::Value::AttributeName(name.clone()),
    };
    let predicate = match constraint.predicate.clone() {
        Predicate::Exists => predicate::Value::Exists(predicate::Exists {}),
        Predicate::NotExists => predicate::Value::NotExists(predicate::NotExists {}),
        Predicate::TextEquals(value) => predicate::Value::TextEquals(predicate::TextEquals { value }),
        Predicate::TextNotEquals(value) => {
            predicate::Value::TextNotEquals(predicate::TextNotEquals { value })
        }
        Predicate::TextMatches(regex) => predicate::Value::TextMatches(predicate::TextMatches { regex }),
        Predicate::TextNotMatches(regex) => {
            predicate::Value::TextNotMatches(predicate::TextNotMatches { regex })
        }
    };
    wire::AttributeConstraint {
        selector: attribute_constraint::Selector { value: Some(selector) },
        predicate: attribute_constraint::Predicate { value: Some(predicate) },
    }
}
