//! Flags of `meseta run` that refine its task: single resources, files, and the working directory.

use std::io::Read as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use protocol::{Command, CommandInfo, Resources, Uri};

use crate::flags::{Flag, FlagError, FlagGroup, FlagKind, Flags};

/// Maximum size of a local file, which travels within the description of the task, in bytes.
const MAX_FILE_BYTES: u64 = 64 << 10;

pub(super) const FLAGS: FlagGroup = FlagGroup {
    title: "Resources, files and time",
    flags: &[
        Flag::new("cpus", FlagKind::Text("N"), "Number of CPUs, such as 0.5; replaces that in --resources"),
        Flag::new("mem", FlagKind::Size, "Memory, such as 2GB; replaces that in --resources"),
        Flag::new("gpus", FlagKind::Number, "Number of GPUs; replaces that in --resources"),
        Flag::new("file", FlagKind::Text("FILE|URL,..."), "Files for the sandbox: local ones of up to 64KB, or URLs that the agent downloads; archives are extracted").repeatable(),
        Flag::new("cwd", FlagKind::Text("PATH"), "Working directory of the task; needs /bin/sh or --image (default: its sandbox, or that of the image)"),
        Flag::new("timeout", FlagKind::Duration, "Kill the task when it has run for this long"),
        Flag::new("detach", FlagKind::Switch, "Submit the task as a batch job, print its name, and exit").short('d'),
    ],
};

/// Returns `--resources`, changed by the flags for single resources.
pub(super) fn resources(flags: &Flags) -> Result<Resources, FlagError> {
    let parse =
        |name, text: &str| Resources::parse(text).map_err(|error| flags.invalid(name, error.to_string()));
    let mut resources = parse("resources", flags.text("resources").unwrap_or_default())?;
    let megabytes = flags
        .parsed::<protocol::notation::ByteSize>("mem")
        .map(|size| size.bytes().div_ceil(1 << 20).to_string());
    for (name, amount) in
        [("cpus", flags.text("cpus")), ("mem", megabytes.as_deref()), ("gpus", flags.text("gpus"))]
    {
        if let Some(amount) = amount {
            resources = resources.filtered(|resource| &*resource.name != name)
                + parse(name, &format!("{name}:{amount}"))?;
        }
    }
    Ok(resources)
}

/// Applies `--file` and `--cwd` to a command.
pub(super) fn refine(flags: &Flags, command: &mut CommandInfo) -> Result<(), FlagError> {
    for file in flags.list("file") {
        command.uris.push(uri(file).map_err(|problem| flags.invalid("file", format!("{file}: {problem}")))?);
    }
    if let Some(directory) = flags.text("cwd").filter(|_| !flags.is_set("image")) {
        let words = match &command.command {
            Command::Shell(text) => vec!["/bin/sh", "-c", text],
            _ if flags.arguments.is_empty() => return Err(flags.invalid("cwd", "it needs a command")),
            _ => flags.words(),
        };
        let script =
            format!(r#"cd -- "$1" || exit {}; shift; exec "$@""#, crate::run::exit_status::NOT_STARTED);
        let words = ["sh", "-c", &script, "sh", directory].into_iter().chain(words).map(str::to_owned);
        command.command = CommandInfo::argv("/bin/sh", words).command;
    }
    Ok(())
}

pub(super) fn uri(file: &str) -> std::io::Result<Uri> {
    let uri =
        Uri { value: file.to_owned(), executable: false, extract: true, cache: false, output_file: None };
    if file.contains("://") {
        return Ok(uri);
    }
    let (opened, mut content) = (std::fs::File::open(file)?, Vec::new());
    if (&opened).take(MAX_FILE_BYTES + 1).read_to_end(&mut content)? as u64 > MAX_FILE_BYTES {
        return Err(std::io::Error::other("larger than 64KB; put it on a web server and give its URL"));
    }
    Ok(Uri {
        value: format!("data:;base64,{}", BASE64_STANDARD.encode(content)),
        executable: opened.metadata()?.permissions().mode() & 0o100 != 0,
        output_file: Path::new(file).file_name().map(|name| name.to_string_lossy().into_owned()),
        ..uri
    })
}
