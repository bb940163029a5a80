//! Stores results as JSON lines, and writes tables of them into bench/README.md.
//!
//! Each benchmark has a place in the document, between `<!-- B4 -->` and `<!-- end of B4 -->`. The text around it is written by
//! people and stays as it is.

use std::fmt::Write as _;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::measurement::Record;

const DOCUMENT: &str = "README.md";
/// Beginning of the comment that ends the place of any benchmark.
const END_MARKER: &str = "<!-- end of B";

/// Stores results in a file of JSON lines. They replace earlier results of the same measurements.
///
/// # Errors
/// The file can't be read or written, or has an invalid line.
pub(crate) fn store_results(path: &Path, new: &[Record]) -> io::Result<()> {
    let mut records = match read_results(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        records => records?,
    };
    for record in new {
        match records.iter_mut().find(|old| old.measures_the_same(record)) {
            Some(old) => *old = record.clone(),
            None => records.push(record.clone()),
        }
    }
    // Stable, so that the metrics of a benchmark keep the order in which it reports them.
    records.sort_by_key(|record| benchmark_order(&record.name));
    let lines = records.iter().map(|record| Ok(serde_json::to_string(record)? + "\n"));
    std::fs::write(path, lines.collect::<io::Result<String>>()?)
}

/// Updates the tables of the README.md beside a file of results. Returns `false` if there is none with tables.
///
/// # Errors
/// A file can't be read or written, or the document has no place for a benchmark.
pub(crate) fn update_tables(results: &Path) -> io::Result<bool> {
    let path = results.with_file_name(DOCUMENT);
    let mut document = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        text => text?,
    };
    if !document.contains(END_MARKER) {
        return Ok(false);
    }
    let mut records = read_results(results)?;
    records.sort_by_key(|record| benchmark_order(&record.name));
    for benchmark in records.chunk_by(|one, next| one.name == next.name) {
        let name = &benchmark[0].name;
        let start = format!("<!-- {name} -->\n");
        let end = format!("<!-- end of {name} -->");
        let replaced = document.split_once(&start).and_then(|(before, rest)| {
            let (_, after) = rest.split_once(&end)?;
            Some(format!("{before}{start}{}{end}{after}", table(benchmark)))
        });
        document = replaced.ok_or_else(|| {
            io::Error::other(format!("{} has no lines '{}' and '{end}'", path.display(), start.trim_end()))
        })?;
    }
    std::fs::write(&path, document)?;
    Ok(true)
}

/// Reads a file of JSON lines.
///
/// # Errors
/// The file can't be read, or has an invalid line.
pub(crate) fn read_results(path: &Path) -> io::Result<Vec<Record>> {
    let text = std::fs::read_to_string(path)?;
    text.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// Sorts `B4` before `B10`, and `B8` before `B8b`.
fn benchmark_order(name: &str) -> (u32, String) {
    let digits: String = name.chars().filter(char::is_ascii_digit).collect();
    (digits.parse().unwrap_or(u32::MAX), name.to_owned())
}

/// Formats the results of one benchmark as a Markdown table: a row per metric, a column per set of parameters.
fn table(records: &[Record]) -> String {
    let distinct = |field: fn(&Record) -> &String| {
        let mut values: Vec<&String> = Vec::new();
        for value in records.iter().map(field) {
            if !values.contains(&value) {
                values.push(value);
            }
        }
        values
    };
    let columns = distinct(|record| &record.params);
    let rows = distinct(|record| &record.metric);
    let mut text = String::from("\n|");
    for column in &columns {
        let _ = write!(text, " | {column}");
    }
    let _ = writeln!(text, " |\n|---|{}", "---:|".repeat(columns.len()));
    for row in rows {
        let _ = write!(text, "| {row}");
        for column in &columns {
            let record = records.iter().find(|record| record.metric == *row && record.params == **column);
            let _ = write!(text, " | {}", record.map(cell).unwrap_or_default());
        }
        text.push_str(" |\n");
    }
    let _ = writeln!(text, "\n{}\n", conditions(records));
    text
}

/// Formats a value and the percentiles. A percentile that repeats the value is omitted.
fn cell(record: &Record) -> String {
    let value_ms = match record.unit.as_str() {
        "s" => Some(record.value * 1000.0),
        "ms" => Some(record.value),
        _ => None,
    };
    let differs = |time: &f64| value_ms.is_none_or(|value| format_number(value) != format_number(*time));
    let percentiles: Vec<String> = [("p50", record.p50), ("p99", record.p99)]
        .into_iter()
        .filter_map(|(name, time)| Some(format!("{name} {} ms", format_number(time.filter(differs)?))))
        .collect();
    let value = format!("{} {}", format_number(record.value), record.unit);
    if percentiles.is_empty() { value } else { format!("{value} ({})", percentiles.join(", ")) }
}

fn conditions(records: &[Record]) -> String {
    let mut conditions: Vec<String> = Vec::new();
    for Record { git, cpu, load_before, load_after, .. } in records {
        let condition =
            format!("commit {git}, {cpu}, load average {load_before} before and {load_after} after");
        if !conditions.contains(&condition) {
            conditions.push(condition);
        }
    }
    format!("Measured at {}.", conditions.join("; "))
}

/// Formats a number with about three significant digits, and thousands separated by commas.
fn format_number(number: f64) -> String {
    let decimals = match number.abs() {
        100.0.. => 0,
        10.0.. => 1,
        1.0.. => 2,
        _ => 3,
    };
    let text = format!("{number:.decimals$}");
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut grouped = String::new();
    for (index, digit) in whole.chars().enumerate() {
        if index > 0 && (whole.len() - index).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped + fraction
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(name: &str, params: &str, metric: &str, value: f64) -> Record {
        Record {
            name: name.into(),
            params: params.into(),
            metric: metric.into(),
            value,
            unit: "s".into(),
            p50: None,
            p99: None,
            load_before: 0.5,
            load_after: 1.5,
            git: "abc".into(),
            cpu: "2 x CPU".into(),
        }
    }

    #[test]
    fn results_replace_earlier_ones_and_appear_in_the_document() {
        let directory = tempfile::tempdir().unwrap();
        let results = directory.path().join("benchmarks.jsonl");
        store_results(&results, &[record("B10", "", "commits", 7.0), record("B4", "10 agents", "all", 1.0)])
            .unwrap();
        assert!(!update_tables(&results).unwrap(), "there is no document");
        let percentiles =
            Record { p50: Some(2000.4), p99: Some(2345.6), ..record("B4", "20 agents", "all", 2.0) };
        store_results(&results, &[record("B4", "10 agents", "all", 3.0), percentiles]).unwrap();
        let document = directory.path().join(DOCUMENT);
        std::fs::write(&document, "# Another subject\n").unwrap();
        assert!(!update_tables(&results).unwrap(), "the document has no tables");
        std::fs::write(&document, "# Text\n<!-- B4 -->\nold\n<!-- end of B4 -->\nMore\n").unwrap();
        let error = update_tables(&results).unwrap_err().to_string();
        assert!(error.contains("has no lines '<!-- B10 -->'"), "{error}");
        std::fs::write(
            &document,
            "# Text\n<!-- B4 -->\nold\n<!-- end of B4 -->\nMore\n<!-- B10 -->\n<!-- end of B10 -->\n",
        )
        .unwrap();
        assert!(update_tables(&results).unwrap());
        let expected = "# Text
<!-- B4 -->

| | 10 agents | 20 agents |
|---|---:|---:|
| all | 3.00 s | 2.00 s (p99 2,346 ms) |

Measured at commit abc, 2 x CPU, load average 0.5 before and 1.5 after.

<!-- end of B4 -->
More
";
        let text = std::fs::read_to_string(&document).unwrap();
        assert!(text.starts_with(expected), "{text}");
        update_tables(&results).unwrap();
        assert_eq!(std::fs::read_to_string(&document).unwrap(), text, "the document is stable");
    }

    #[test]
    fn interleaved_results_keep_all_their_columns() {
        let directory = tempfile::tempdir().unwrap();
        let results = directory.path().join("benchmarks.jsonl");
        let records = [
            record("B4", "small", "all", 1.0),
            record("B5", "small", "all", 1.0),
            record("B4", "large", "all", 2.0),
        ];
        let lines = records.map(|record| serde_json::to_string(&record).unwrap());
        std::fs::write(&results, lines.join("\n")).unwrap();
        let document = directory.path().join(DOCUMENT);
        std::fs::write(&document, "<!-- B4 -->\n<!-- end of B4 -->\n<!-- B5 -->\n<!-- end of B5 -->\n")
            .unwrap();
        update_tables(&results).unwrap();
        let text = std::fs::read_to_string(&document).unwrap();
        assert!(text.contains("| | small | large |"), "{text}");
    }

    #[test]
    fn the_tables_agree_with_the_results() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let directory = tempfile::tempdir().unwrap();
        for name in [DOCUMENT, "benchmarks.jsonl"] {
            std::fs::copy(root.join(name), directory.path().join(name)).unwrap();
        }
        assert!(update_tables(&directory.path().join("benchmarks.jsonl")).unwrap());
        let read = |directory: &Path| std::fs::read_to_string(directory.join(DOCUMENT)).unwrap();
        assert!(
            read(directory.path()) == read(root),
            "run 'cargo run -p meseta-bench -- --tables=bench/benchmarks.jsonl' to update bench/README.md"
        );
    }

    #[test]
    fn numbers_are_rounded_and_grouped() {
        for (number, expected) in
            [(256_265.005, "256,265"), (1134.737, "1,135"), (20.69, "20.7"), (0.0333, "0.033")]
        {
            assert_eq!(format_number(number), expected);
        }
    }
}
