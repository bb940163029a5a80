//! B16: time from the start of `meseta local` to its first running task, size of the program, and costs of idle daemons.

pub(super) mod idle;

use std::error::Error;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::Duration;

use libactor::Clock;

use super::{Measurement, Results, Scale};

/// Text in the line that `meseta local --verbose` prints for a running task.
const TASK_RUNNING: &str = "TASK_RUNNING";

pub(super) fn run(scale: Scale) -> Results {
    let runs = match scale {
        Scale::Quick => 5,
        Scale::Full => 25,
    };
    let program = std::env::current_exe()?;
    let mut times = (0..runs).map(|_| time_to_first_task(&program)).collect::<Result<Vec<_>, _>>()?;
    times.sort_unstable();
    let median = times[times.len() / 2].as_secs_f64() * 1e3;
    let size = std::fs::metadata(&program)?.len() as f64 / 1e6;
    let result = |metric: &str, value, unit| Measurement::new("B16", "one machine", metric, value, unit);
    let startup = format!("`meseta local` to the first running task, median of {runs}");
    let mut results = vec![
        result(&startup, median, "ms").with_percentiles(times),
        result("size of the program", size, "MB"),
    ];
    results.extend(
        idle::measure(&program, scale)?.iter().map(|(metric, value, unit)| result(metric, *value, unit)),
    );
    Ok(results)
}

fn time_to_first_task(program: &Path) -> Result<Duration, Box<dyn Error>> {
    let clock = Clock::real();
    let start = clock.now();
    let mut child = Command::new(program)
        .args(["local", "--run=true", "--verbose", "--logging_level=ERROR"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let mut lines = stderr_lines(&mut child)?;
    wait_for(&mut lines, TASK_RUNNING)?;
    let elapsed = clock.now().since(start);
    // The child would block if nobody read the rest.
    std::io::copy(&mut lines, &mut std::io::sink())?;
    let status = child.wait()?;
    if !status.success() {
        return Err(format!("'meseta local --run=true' has failed: {status}").into());
    }
    Ok(elapsed)
}

fn stderr_lines(child: &mut Child) -> Result<BufReader<ChildStderr>, Box<dyn Error>> {
    child.stderr.take().map(BufReader::new).ok_or_else(|| "the child has no standard error".into())
}

/// Reads lines until one contains a text, and returns the word after the text.
fn wait_for(lines: &mut BufReader<ChildStderr>, text: &str) -> Result<String, Box<dyn Error>> {
    let mut output = String::new();
    loop {
        let mut line = String::new();
        if lines.read_line(&mut line)? == 0 {
            return Err(
                format!("the child has exited without printing '{text}'; its output was: {output}").into()
            );
        }
        if let Some((_, rest)) = line.split_once(text) {
            return Ok(rest.split_whitespace().next().unwrap_or_default().to_owned());
        }
        output.push_str(&line);
    }
}
