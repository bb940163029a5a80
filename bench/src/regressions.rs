//! Compares results with earlier ones.

use anyhow::ensure;

use crate::measurement::Record;

/// Factor by which a result may be worse than the earlier one. Noise rarely exceeds it.
const MAX_FACTOR: f64 = 1.5;

/// Compares each result with the earlier one of the same measurement.
///
/// # Errors
/// A result is more than [`MAX_FACTOR`] times worse, or no result has an earlier one.
pub(crate) fn check(earlier: &[Record], current: &[Record]) -> anyhow::Result<()> {
    let mut compared = 0;
    let mut regressions = Vec::new();
    for new in current {
        let Some(old) = earlier.iter().find(|old| old.measures_the_same(new)) else { continue };
        compared += 1;
        if is_regression(old, new) {
            let Record { name, params, metric, value, unit, .. } = new;
            regressions.push(format!("{name}, {params}, {metric}: {value} {unit}, was {}", old.value));
        }
    }
    ensure!(compared > 0, "the file has none of these results; both runs need the same benchmarks and sizes");
    ensure!(regressions.is_empty(), "more than {MAX_FACTOR} times worse:\n  {}", regressions.join("\n  "));
    Ok(())
}

fn is_regression(old: &Record, new: &Record) -> bool {
    // More is better for rates only. Everything else is a time, a size or a number of mishaps.
    if new.unit.ends_with("/s") {
        return new.value * MAX_FACTOR < old.value;
    }
    // Results are rounded, so an earlier result of zero gives no ratio.
    old.value > 0.0 && new.value > old.value * MAX_FACTOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measurement::{Conditions, Measurement};

    #[test]
    fn slower_times_and_lower_rates_are_regressions() {
        let conditions = Conditions::read();
        let result =
            |value, unit| [conditions.record(&Measurement::new("B4", "10 agents", "all", value, unit))];
        assert!(check(&result(2.0, "s"), &result(3.0, "s")).is_ok());
        assert!(check(&result(2.0, "s"), &result(0.1, "s")).is_ok());
        assert!(check(&result(30.0, "tasks/s"), &result(90.0, "tasks/s")).is_ok());
        assert!(check(&result(30.0, "tasks/s"), &result(19.0, "tasks/s")).is_err());
        assert!(check(&[], &result(1.0, "s")).is_err(), "nothing was compared");
        let error = check(&result(2.0, "s"), &result(3.1, "s")).unwrap_err();
        assert!(error.to_string().ends_with("B4, 10 agents, all: 3.1 s, was 2"), "{error}");
    }
}
