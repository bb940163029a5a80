//! `meseta cluster offer`: lists the offers that frameworks have not answered.

use std::process::ExitCode;

use anyhow::Context as _;
use api::mesos::{Amounts, NumberOrText};
use clap::Subcommand;
use client::Client;
use protocol::wire::v1;
use serde::Serialize;

use super::common::{ViewArgs, resources};
use crate::output::Listing;
use crate::output::units::short_agent_id;

/// The verbs of `meseta cluster offer`.
#[derive(Debug, Subcommand)]
pub enum OfferVerb {
    /// List the offers; this is the default
    List(ViewArgs),
}

impl OfferVerb {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let Self::List(view) = self;
        view.show(listing)
    }
}

/// An offer as scripts get it.
#[derive(Serialize)]
struct ListedOffer<'a> {
    id: &'a str,
    framework_id: &'a str,
    framework: &'a str,
    role: &'a str,
    agent_id: &'a str,
    hostname: &'a str,
    resources: Amounts,
}

fn listing(client: &Client) -> anyhow::Result<Listing> {
    let mut listing = Listing::new(&["ID", "FRAMEWORK", "ROLE", "HOST_ID", "RESOURCES"], &[]);
    for framework in client.frameworks().context("cannot list the offers")?.frameworks {
        for offer in &framework.offers {
            let offer = ListedOffer {
                id: &offer.id.value,
                framework_id: &offer.framework_id.value,
                framework: &framework.framework_info.name,
                role: offer
                    .allocation_info
                    .as_ref()
                    .and_then(|allocation| allocation.role.as_deref())
                    .unwrap_or(""),
                agent_id: &offer.agent_id.value,
                hostname: &offer.hostname,
                resources: amounts(&offer.resources),
            };
            let cells = [
                offer.id.to_owned(),
                offer.framework.to_owned(),
                offer.role.to_owned(),
                short_agent_id(offer.agent_id),
                resources(&offer.resources),
            ];
            listing.push(cells, &offer);
        }
    }
    Ok(listing)
}

/// Sums resources by name, whatever their reservations are.
fn amounts(resources: &[v1::Resource]) -> Amounts {
    let mut amounts = Amounts::default();
    for resource in resources {
        let parts = || resources.iter().filter(|other| other.name == resource.name);
        let amount = if resource.scalar.is_some() {
            let sum: f64 = parts().flat_map(|part| &part.scalar).map(|scalar| scalar.value).sum();
            // Scalars have three decimal places, and the sum of floats may have more.
            NumberOrText::Number((sum * 1000.0).round() / 1000.0)
        } else if resource.ranges.is_some() {
            let ranges = parts().flat_map(|part| &part.ranges).flat_map(|ranges| &ranges.range);
            let ranges: Vec<String> = ranges.map(|range| format!("{}-{}", range.begin, range.end)).collect();
            NumberOrText::Text(format!("[{}]", ranges.join(", ")))
        } else {
            let items: Vec<String> =
                parts().flat_map(|part| &part.set).flat_map(|set| set.item.clone()).collect();
            NumberOrText::Text(format!("{{{}}}", items.join(", ")))
        };
        amounts.0.insert(resource.name.clone(), amount);
    }
    amounts
}
