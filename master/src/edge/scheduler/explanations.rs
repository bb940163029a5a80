//! Converts the machine's explanations into the response of the API.

use crate::core::explain::{Cause, Explanation};
use api::explain::{OfferExplanation, OfferExplanations, OfferObstacle};

/// Converts the explanations of the machine.
pub(crate) fn page(explanations: Vec<Explanation>) -> OfferExplanations {
    let obstacle = |cause: Cause| OfferObstacle {
        cause: cause.kind.to_owned(),
        text: cause.text,
        seconds: cause.seconds,
        agents: cause.agents,
        examples: cause.examples,
    };
    let explanation = |one: Explanation| OfferExplanation {
        framework_id: one.framework_id,
        framework_name: one.framework_name,
        role: one.role,
        causes: one.causes.into_iter().map(obstacle).collect(),
    };
    OfferExplanations { explanations: explanations.into_iter().map(explanation).collect() }
}
