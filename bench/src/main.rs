//! `meseta bench`: runs benchmarks and stores their results.

use std::path::Path;
use std::process::ExitCode;

use super::{Command, CommandError, print};
use crate::bench::{BENCHMARKS, Conditions, Measurement, Scale, store_results, update_tables};
use crate::flags::{Flag, FlagGroup, FlagKind, FlagSources, Flags, Positional};

pub const COMMAND: Command = Command {
    name: "bench",
    synopsis: "[NAME...] [flags]",
    actions: ACTIONS,
    summary: "measure the performance of Meseta on this machine",
    flags: FLAGS,
    hidden: false,
    run,
};

const ACTIONS: &[(&str, &str)] = &{
    let mut actions = [("", ""); BENCHMARKS.len()];
    let mut index = 0;
    while index < actions.len() {
        actions[index] = (BENCHMARKS[index].name, BENCHMARKS[index].summary);
        index += 1;
    }
    actions
};

const FLAGS: &[FlagGroup] = &[FlagGroup {
    title: "Flags",
    flags: &[
        Flag::new("quick", FlagKind::Switch, "Use small sizes: all benchmarks take less than a minute")
            .default_value("false"),
        Flag::new("full", FlagKind::Switch, "Use full sizes, which is the default").default_value("false"),
        Flag::new("json", FlagKind::Switch, "Print one line of JSON per result").default_value("false"),
        Flag::new(
            "keep",
            FlagKind::Text("FILE"),
            "Store the results in this file of JSON lines, in place of earlier ones, and update the tables of the \
             BENCHMARKS.md beside it",
        ),
        Flag::new(
            "tables",
            FlagKind::Text("FILE"),
            "Run no benchmark; update the tables of the BENCHMARKS.md beside this file of JSON lines",
        ),
    ],
}];

fn run(arguments: &[String]) -> Result<ExitCode, CommandError> {
    let sources = FlagSources::of_process();
    let flags = Flags::load("bench", FLAGS, Positional::Anywhere, arguments, &sources)?;
    if let Some(path) = flags.text("tables") {
        return match update_tables(Path::new(path)) {
            Ok(true) => Ok(ExitCode::SUCCESS),
            Ok(false) => Err(format!("there is no BENCHMARKS.md beside {path}").into()),
            Err(error) => Err(format!("cannot update the tables from {path}: {error}").into()),
        };
    }
    let names = &flags.arguments;
    let scale = if flags.switch("quick") { Scale::Quick } else { Scale::Full };
    let exists = |name: &String| BENCHMARKS.iter().any(|known| known.name.eq_ignore_ascii_case(name));
    if let Some(unknown) = names.iter().find(|name| !exists(name)) {
        return Err(format!("unknown benchmark '{unknown}'; 'meseta help bench' lists all benchmarks").into());
    }
    let selected =
        |name: &str| names.is_empty() || names.iter().any(|given| given.eq_ignore_ascii_case(name));
    // The benchmarks run masters in this process.
    crate::heap::prefer_speed();
    let mut records = Vec::new();
    for benchmark in BENCHMARKS.iter().filter(|benchmark| selected(benchmark.name)) {
        let conditions = Conditions::read();
        let mut heading = String::new();
        for measurement in (benchmark.run)(scale)? {
            let record = conditions.record(&measurement);
            if flags.switch("json") {
                print(&format!("{}\n", serde_json::to_string(&record)?));
            } else {
                print_measurement(&measurement, &mut heading);
            }
            records.push(record);
        }
    }
    if let Some(path) = flags.text("keep") {
        let path = Path::new(path);
        store_results(path, &records)
            .and_then(|()| update_tables(path))
            .map_err(|error| format!("cannot store the results in {}: {error}", path.display()))?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a measurement, below a heading with its parameters unless that is the last one printed.
fn print_measurement(measurement: &Measurement, heading: &mut String) {
    let Measurement { benchmark, params, metric, value, unit, .. } = measurement;
    let own = format!("{benchmark}: {params}\n");
    if own != *heading {
        print(&own);
        *heading = own;
    }
    print(&format!("  {metric:52} {value:>12.3} {unit}\n"));
}
