//! Formats the flags of a command for its help page.

use std::fmt::Write as _;

use super::{Flag, FlagGroup, FlagKind};

/// Longest line of a help page: the width of a standard terminal.
pub const WIDTH: usize = 80;

/// Column at which descriptions start.
const HELP_COLUMN: usize = 30;

/// Lists flags with their descriptions and defaults, group by group. Only the names are listed of flags that have no
/// function.
pub fn usage(groups: &[FlagGroup]) -> String {
    let mut text = String::new();
    for group in groups {
        let _ = writeln!(text, "\n{}:", group.title);
        let is_mesos = |flag: &&Flag| matches!(flag.kind, FlagKind::Mesos(_));
        let (mesos, own): (Vec<&Flag>, Vec<&Flag>) = group.flags.iter().partition(is_mesos);
        for flag in own {
            text.push_str(&format_entry(&name_and_value(flag), &help_and_default(flag)));
        }
        if !mesos.is_empty() {
            let names: Vec<&str> = mesos.iter().map(|flag| flag.name).collect();
            let _ = writeln!(text, "{}", wrap(&names.join(", "), 2));
        }
    }
    text
}

/// Formats a name and its description in two columns.
pub fn format_entry(name: &str, help: &str) -> String {
    let help = wrap(help, HELP_COLUMN);
    let name = format!("  {name}");
    if name.len() + 2 > HELP_COLUMN {
        return format!("{name}\n{help}\n");
    }
    format!("{name:HELP_COLUMN$}{}\n", help.trim_start())
}

/// Breaks a text into lines of at most [`WIDTH`] characters, each indented by `indent` spaces.
pub fn wrap(text: &str, indent: usize) -> String {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is always a line");
        if line.is_empty() {
            line.push_str(word);
        } else if indent + line.chars().count() + 1 + word.chars().count() <= WIDTH {
            line.push(' ');
            line.push_str(word);
        } else {
            lines.push(word.to_owned());
        }
    }
    let lines: Vec<String> = lines.iter().map(|line| format!("{:indent$}{line}", "")).collect();
    lines.join("\n")
}

/// Returns the description of a flag, with its default.
pub fn help_and_default(flag: &Flag) -> String {
    match flag.default {
        None => flag.help.to_owned(),
        // Implied by the form --[no-]name.
        Some("false") => flag.help.to_owned(),
        Some(default) => match flag.help.strip_suffix(')') {
            Some(help) => format!("{help}; default: {default})"),
            None => format!("{} (default: {default})", flag.help),
        },
    }
}

/// Returns the forms of a flag, such as `-n, --tail=N`.
pub fn name_and_value(flag: &Flag) -> String {
    let short = flag.short.map(|letter| format!("-{letter}, ")).unwrap_or_default();
    let value = match flag.kind {
        FlagKind::Switch if flag.short.is_some() => return format!("{short}--{}", flag.name),
        FlagKind::Switch | FlagKind::Mesos(_) => return format!("--[no-]{}", flag.name),
        FlagKind::Text(placeholder) | FlagKind::Secret(placeholder) => placeholder.to_owned(),
        FlagKind::Number => "N".to_owned(),
        FlagKind::Port => "PORT".to_owned(),
        FlagKind::Duration => "DURATION".to_owned(),
        FlagKind::Size => "SIZE".to_owned(),
        FlagKind::Rate => "N/DURATION".to_owned(),
        FlagKind::Percent => "PERCENT".to_owned(),
        FlagKind::Resources => "RESOURCES".to_owned(),
        FlagKind::Attributes => "ATTRIBUTES".to_owned(),
        FlagKind::OneOf(choices) => choices.join("|"),
        FlagKind::Weights => "ROLE=WEIGHT,...".to_owned(),
        FlagKind::Acls => "JSON|FILE".to_owned(),
    };
    format!("{short}--{}={value}", flag.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_listed_with_descriptions_and_defaults() {
        const FLAGS: &[Flag] = &[
            Flag::new("port", FlagKind::Port, "Port to listen on; 0 selects any free port")
                .default_value("5050"),
            Flag::new("launcher", FlagKind::OneOf(&["auto", "linux", "posix"]), "How to track processes"),
            Flag::new("quiet", FlagKind::Switch, "Log errors only").default_value("false"),
            Flag::new("pids", FlagKind::Number, "Maximum number of processes (cgroups/pids)")
                .default_value("9"),
        ];
        let expected = "
Network:
  --port=PORT                 Port to listen on; 0 selects any free port
                              (default: 5050)
  --launcher=auto|linux|posix
                              How to track processes
  --[no-]quiet                Log errors only
  --pids=N                    Maximum number of processes (cgroups/pids;
                              default: 9)
";
        assert_eq!(usage(&[FlagGroup { title: "Network", flags: FLAGS }]), expected);
    }
}
