//! Local files that become a part of a job.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use api::job_file::limits::MAX_SCRIPT_BYTES;
use api::job_file::{CommandLine, FetchSpec, JobFile, SpecError};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use compose::{LocalReads, is_private_file};
use protocol::Uri;
use protocol::private_text::{is_private_mode, mark};

use crate::exit::usage;
use crate::output::snippets::FaultyJobFile;
use crate::tasks::file_sources::read_file_sources;

/// Maximum size of a job file, in bytes.
const MAX_JOB_FILE_BYTES: usize = 1 << 20;
/// Maximum size of a file that travels within the description of the task, in bytes. Larger and private files are uploaded.
const MAX_SENT_FILE_BYTES: u64 = 64 << 10;

/// The search path for programs in a sandbox.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

fn read_text(source: impl Read, max_bytes: usize) -> io::Result<String> {
    let text = io::read_to_string(source.take(max_bytes as u64 + 1))?;
    if text.len() > max_bytes {
        return Err(io::Error::other(format!("it has more than {max_bytes} bytes")));
    }
    Ok(text)
}

/// Reports whether a description is private, and explains the consequence to the user.
pub(in crate::tasks) fn note_if_private(path: &Path) -> bool {
    let is_private = slurm::is_private_description(path);
    if is_private {
        crate::output::print_note(&format!(
            "other users cannot read {}, so its new commands and variables are sealed; 'chmod o+r' keeps them visible",
            path.display()
        ));
    }
    is_private
}

/// Reads the description of a job in any format. The path `-` is the standard input.
pub(in crate::tasks) fn read_description(path: &Path) -> io::Result<String> {
    if path == Path::new("-") {
        read_text(io::stdin(), MAX_JOB_FILE_BYTES)
    } else {
        read_text(File::open(path)?, MAX_JOB_FILE_BYTES)
    }
}

/// Explains how to run a file whose name shows that it is source code.
fn advice_for_source_code(path: &Path) -> Option<String> {
    if ["Dockerfile", "Containerfile"].contains(&path.file_name()?.to_str()?) {
        return Some("to build and run it, name its directory as 'build' in a Compose file: see 'meseta help services/compose'".to_owned());
    }
    let interpreter = match path.extension()?.to_str()? {
        "py" => "python3",
        "sh" | "bash" | "sbatch" | "slurm" => "bash",
        "R" | "r" => "Rscript",
        "jl" => "julia",
        "js" | "mjs" | "ts" => "node",
        "rb" => "ruby",
        "pl" => "perl",
        "php" => "php",
        "lua" => "lua",
        "m" => "octave",
        "go" => "go run",
        "java" => "java",
        "ipynb" => "jupyter execute",
        _ => return None,
    };
    Some(format!(
        "to run it, put its command after --, as in 'meseta submit -- {interpreter} {}'",
        path.display()
    ))
}

/// The content of a job file, which flags may still complete.
pub(super) struct JobSource<'a> {
    path: &'a Path,
    text: String,
    pub(super) spec: JobFile,
    /// The local files whose content the job has.
    pub(super) reads: LocalReads,
}

impl<'a> JobSource<'a> {
    pub(super) fn read(path: &'a Path) -> anyhow::Result<Self> {
        let shown = path.display();
        let text = read_description(path).map_err(|error| {
            usage(format!("cannot read the job file {shown}: {error}; put -- before a command, or --image= before an image"))
        })?;
        if crate::tasks::application::is_application_file(path) {
            return Err(usage(format!(
                "{shown} is an application, so only the flags of 'meseta up' apply to it"
            )));
        }
        if text.starts_with("#!") {
            return Err(usage(format!("{shown} is a script, not a job file; put -- before it")));
        }
        let parsed = JobFile::parse_incomplete(&text);
        if !parsed.as_ref().is_ok_and(|file| *file != JobFile::default())
            && let Some(advice) = advice_for_source_code(path)
        {
            return Err(usage(format!("{shown} is not a job file; {advice}")));
        }
        match parsed {
            Ok(mut spec) => {
                let mut reads = LocalReads::default();
                read_file_sources(&mut spec, path.parent().unwrap_or(path), &mut reads)?;
                Ok(Self { path, text, spec, reads })
            }
            Err(error) => Err(FaultyJobFile { path: shown.to_string(), text, error }.into()),
        }
    }

    /// Returns the error of a job that flags have completed, with its line unless a flag has caused it.
    pub(super) fn explain(self, completed: &JobFile, error: SpecError) -> anyhow::Error {
        let mut own = self.spec;
        own.kind = own.kind.or(completed.kind);
        if own.name.is_empty() {
            own.name = completed.name.clone();
        }
        if own.validate_new().as_ref() != Err(&error) {
            return usage(error);
        }
        let error = error.in_file(&self.text);
        FaultyJobFile { path: self.path.display().to_string(), text: self.text, error }.into()
    }
}

/// Returns the URI of a local file until the command has connected to a cluster and uploaded it.
pub(super) fn pending_uri(file: &str) -> String {
    format!("{}{file}", protocol::upload::URI_PREFIX)
}

fn inline_uri(file: File) -> io::Result<String> {
    let mut content = Vec::new();
    if file.take(MAX_SENT_FILE_BYTES + 1).read_to_end(&mut content)? as u64 > MAX_SENT_FILE_BYTES {
        return Err(io::Error::other(
            "a pipe or a device can supply at most 64KB; write its content to a file",
        ));
    }
    Ok(format!("{}{}", Uri::INLINE_PREFIX, BASE64_STANDARD.encode(content)))
}

/// Returns the download for a URL, or for the content of a local file.
pub(super) fn fetch_of(file: &str) -> io::Result<FetchSpec> {
    if file.contains("://") {
        return Ok(FetchSpec { uri: file.to_owned(), ..FetchSpec::default() });
    }
    let metadata = Path::new(file).metadata()?;
    if metadata.is_file() {
        // An unreadable file should fail at once, but a pipe can be opened only once.
        File::open(file)?;
    }
    let is_large = metadata.is_file() && metadata.len() > MAX_SENT_FILE_BYTES;
    let is_uploaded = metadata.is_dir() || is_large || is_private_mode(metadata.permissions().mode());
    Ok(FetchSpec {
        uri: if is_uploaded { pending_uri(file) } else { inline_uri(File::open(file)?)? },
        executable: !metadata.is_dir() && metadata.permissions().mode() & 0o100 != 0,
        output_file: Path::new(file).file_name().map(|name| name.to_string_lossy().into_owned()),
        ..FetchSpec::default()
    })
}

/// Splits a command roughly, without regard to quotes.
pub(super) fn words_of(command: &CommandLine) -> Vec<&str> {
    match command {
        CommandLine::Shell(text) => text.split_whitespace().collect(),
        CommandLine::Words(words) => words.iter().map(String::as_str).collect(),
    }
}

/// Returns a word of a job's command that names a file or a program which this process finds, but a sandbox lacks.
pub(super) fn missing_local_file(spec: &JobFile) -> Option<&str> {
    let words = words_of(spec.command.as_ref()?);
    let program = *words.first()?;
    let is_in = |search: &OsStr| std::env::split_paths(search).any(|path| path.join(program).is_file());
    let is_searched = spec.image.is_none() && !program.contains('/') && !spec.env.contains_key("PATH");
    if is_searched && is_in(&std::env::var_os("PATH")?) && !is_in(OsStr::new(SYSTEM_PATH)) {
        return Some(program);
    }
    if spec.cwd.is_some() || !spec.fetch.is_empty() {
        return None;
    }
    let is_provided = |word: &str| {
        let path = word.trim_start_matches("./");
        let mut provided =
            spec.files.iter().map(|file| &file.path).chain(spec.volumes.iter().map(|volume| &volume.path));
        spec.scripts.contains_key(path) || provided.any(|own| Path::new(path).starts_with(own))
    };
    words.into_iter().find(|word| !word.starts_with('/') && Path::new(word).is_file() && !is_provided(word))
}

/// Returns advice for a job that has not started, if its program may be meant as an image or as a shell command.
pub(in crate::tasks) fn program_advice(spec: &JobFile) -> Option<String> {
    let Some(CommandLine::Words(words)) = &spec.command else { return None };
    let program = words.first()?;
    if program.contains(' ') {
        return Some(format!("to run a line in a shell, write --command='{program}'"));
    }
    let search = std::env::var_os("PATH")?;
    let is_installed = std::env::split_paths(&search).any(|path| path.join(program).is_file());
    (spec.image.is_none() && !is_installed && !program.starts_with(['.', '/'])).then(|| image_advice(program))
}

fn image_advice(program: &str) -> String {
    format!("if '{program}' is a container image, write --image={program}")
}

/// Returns the job for a place that has the files of the current directory. An executable program then runs from
/// its own path instead of a copy, so that it finds the files beside it.
pub(super) fn with_program_in_place(spec: &JobFile, program: &[String]) -> JobFile {
    let mut spec = spec.clone();
    let Some(path) = program.first().filter(|first| first.contains('/')).map(Path::new) else { return spec };
    let is_executable = path.metadata().is_ok_and(|file| file.permissions().mode() & 0o111 != 0);
    if is_executable && path.is_relative() && spec.cwd.is_none() {
        spec.scripts.remove(&*path.file_name().unwrap_or_default().to_string_lossy());
        spec.command = Some(CommandLine::Words(program.to_vec()));
    }
    spec
}

/// Returns the path by which the task finds a program. A script with a relative path is copied into the job,
/// as `sbatch` does. Another local program must be on a file system that the agents share.
pub(super) fn locate_program(spec: &mut JobFile, program: &str) -> anyhow::Result<String> {
    let path = Path::new(program);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let top = program.trim_start_matches("./").split('/').next();
    let is_sent = spec.fetch.iter().any(|file| file.output_file.as_deref() == top);
    if !program.contains('/') || path.is_absolute() || spec.cwd.is_some() || is_sent {
        return Ok(program.to_owned());
    }
    let file = match File::open(path) {
        Ok(file) => file,
        Err(_) if spec.image.is_some() || !spec.fetch.is_empty() => return Ok(program.to_owned()),
        Err(error) if program.starts_with('.') => return Err(usage(format!("{program}: {error}"))),
        Err(error) if program.contains(' ') => {
            return Err(usage(format!("{program}: {error}; use --command to run a line in a shell")));
        }
        Err(error) => return Err(usage(format!("{program}: {error}; {}", image_advice(program)))),
    };
    match read_text(file, MAX_SCRIPT_BYTES) {
        Ok(text) if !text.contains('\0') => {
            spec.scripts.insert(name.to_string(), if is_private_file(path) { mark(&text) } else { text });
            Ok(format!("./{name}"))
        }
        _ => Ok(std::path::absolute(path)?.to_string_lossy().into_owned()),
    }
}
