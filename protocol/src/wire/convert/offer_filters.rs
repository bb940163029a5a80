//! Conversion of a framework's offer filters.

use std::collections::BTreeMap;

use crate::validate::Invalid;
use crate::wire::v1::offer_filters::{MinAllocatableResources, ResourceQuantities};
use crate::wire::v1::{OfferFilters, value};
use crate::{Role, Scalar};

/// Minimum amounts of an offer for each role: at least one alternative of each role must be met.
type Minimums = BTreeMap<Role, Vec<BTreeMap<String, Scalar>>>;

/// Converts offer filters.
///
/// # Errors
/// If an amount is invalid. Source of the sentences: Mesos, `src/common/validation.cpp`.
pub(super) fn offer_filters(filters: BTreeMap<String, OfferFilters>) -> Result<Minimums, Invalid> {
    let mut minimums = Minimums::new();
    for (role, filter) in filters {
        let Some(minimum) = filter.min_allocatable_resources else { continue };
        let alternatives: Result<_, Invalid> = minimum.quantities.into_iter().map(quantities).collect();
        minimums.insert(role.into(), alternatives?);
    }
    Ok(minimums)
}

fn quantities(wire: ResourceQuantities) -> Result<BTreeMap<String, Scalar>, Invalid> {
    if wire.quantities.is_empty() {
        return Err(Invalid("Resource quantities must contain at least one quantity".to_owned()));
    }
    let amount = |(name, amount): (String, value::Scalar)| {
        let amount = scalar(amount.value);
        let amount = amount.map_err(|reason| format!("Invalid resource quantity for '{name}': {reason}"))?;
        Ok((name, amount))
    };
    wire.quantities.into_iter().map(amount).collect()
}

fn scalar(amount: f64) -> Result<Scalar, Invalid> {
    if amount.is_nan() {
        return Err(Invalid("NaN not supported".to_owned()));
    }
    if amount.is_infinite() {
        return Err(Invalid("Infinite values not supported".to_owned()));
    }
    if amount < 0.0 {
        return Err(Invalid("Negative values not supported".to_owned()));
    }
    Scalar::from_f64(amount).map_err(|error| Invalid(error.to_string()))
}

pub(super) fn offer_filters_to_wire(minimums: &Minimums) -> BTreeMap<String, OfferFilters> {
    let quantities = |amounts: &BTreeMap<String, Scalar>| {
        let amount =
            |(name, amount): (&String, &Scalar)| (name.clone(), value::Scalar { value: amount.as_f64() });
        ResourceQuantities { quantities: amounts.iter().map(amount).collect() }
    };
    let filter = |(role, alternatives): (&Role, &Vec<_>)| {
        let minimum = MinAllocatableResources { quantities: alternatives.iter().map(quantities).collect() };
        (role.to_string(), OfferFilters { min_allocatable_resources: Some(minimum) })
    };
    minimums.iter().map(filter).collect()
}
