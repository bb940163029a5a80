//! Combines a request with the state of this process into the launches for the nodes.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use api::allocation::Allocation;
use api::job_file::{FilePattern, PatternField, PatternValues};
use nix::sys::stat::{Mode, fstat, umask};
use nix::unistd::{User, geteuid};

use super::input::window_size;
use crate::core::variables::SANDBOX_VARIABLE;
use crate::messages::{Grant, Launch, NodeShare, OwnOutputFile, Stream, TaskInput, TaskLaunch};
use crate::process_limits::SoftLimits;
use crate::{StepError, StepRequest, StreamRoute};

/// The place to which the client writes one stream of a task.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OutputTarget {
    Stdout,
    Stderr,
    File(PathBuf),
}

/// A step whose resources are granted.
pub(super) struct Plan<'a> {
    pub(super) request: &'a StepRequest,
    pub(super) job: &'a Allocation,
    pub(super) grant: &'a Grant,
    parts_by_rank: Vec<usize>,
    directory: PathBuf,
    user: String,
    limits: SoftLimits,
    /// Whether standard output and standard error of this process are the same file.
    has_one_stream: bool,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        request: &'a StepRequest,
        job: &'a Allocation,
        grant: &'a Grant,
        limits: SoftLimits,
    ) -> Result<Self, StepError> {
        for route in [&request.input, &request.output].into_iter().chain(&request.error) {
            if let StreamRoute::Task(rank) = route
                && *rank >= grant.layout.ranks.tasks()
            {
                return Err(StepError::NoSuchTask(*rank));
            }
        }
        let directory = request.directory.as_ref().map_or_else(std::env::current_dir, std::path::absolute);
        let account = User::from_uid(geteuid()).ok().flatten();
        let has_one_stream = match (fstat(io::stdout()), fstat(io::stderr())) {
            (Ok(output), Ok(errors)) => output.st_dev == errors.st_dev && output.st_ino == errors.st_ino,
            _ => false,
        };
        Ok(Self {
            request,
            job,
            grant,
            parts_by_rank: grant.layout.ranks.parts_by_rank(),
            directory: directory.map_err(StepError::system("find the current directory"))?,
            user: account.map_or_else(|| geteuid().to_string(), |account| account.name),
            limits,
            has_one_stream,
        })
    }

    fn path(&self, pattern: &FilePattern, rank: u32) -> PathBuf {
        let part = self.parts_by_rank[rank as usize];
        self.directory.join(pattern.expand(&PatternValues {
            job: self.job.job,
            array_job: self.job.array_job,
            index: self.job.index,
            step: Some(self.grant.layout.step),
            node: part as u32,
            task: rank,
            title: self.request.name.as_ref().unwrap_or(&self.job.title),
            user: &self.user,
            host: &self.grant.nodes[part].host,
        }))
    }

    fn route(&self, stream: Stream) -> &StreamRoute {
        self.request.error.as_ref().filter(|_| stream == Stream::Stderr).unwrap_or(&self.request.output)
    }

    /// Returns the file of a stream, unless other tasks write to it, or its lines need labels.
    fn own_file(&self, rank: u32, stream: Stream) -> Option<OwnOutputFile> {
        let StreamRoute::File(pattern) = self.route(stream) else { return None };
        if self.request.label || !pattern.contains(PatternField::Task) {
            return None;
        }
        let path = self.path(pattern, rank);
        let inode = path.metadata().ok().filter(std::fs::Metadata::is_file)?.ino();
        Some(OwnOutputFile { stream, path, inode })
    }

    pub(super) fn destination(&self, rank: u32, stream: Stream) -> OutputTarget {
        match self.route(stream) {
            StreamRoute::File(pattern) => match self.path(pattern, rank) {
                // Opening these paths would empty the output file of the job.
                path if path.as_os_str() == "/dev/stdout" => OutputTarget::Stdout,
                path if path.as_os_str() == "/dev/stderr" => OutputTarget::Stderr,
                path => OutputTarget::File(path),
            },
            route if !includes(route, rank) => OutputTarget::File("/dev/null".into()),
            _ if stream == Stream::Stdout || self.has_one_stream => OutputTarget::Stdout,
            _ => OutputTarget::Stderr,
        }
    }

    /// Returns the input file that all tasks share. The client reads it, because other nodes may lack it.
    pub(super) fn shared_input(&self) -> Option<PathBuf> {
        let StreamRoute::File(pattern) = &self.request.input else { return None };
        let fields = [PatternField::Task, PatternField::Node, PatternField::Host];
        (!fields.into_iter().any(|field| pattern.contains(field))).then(|| self.path(pattern, 0))
    }

    fn task(&self, rank: u32) -> Result<TaskLaunch, StepError> {
        let command = self.request.task_commands.get(&rank).unwrap_or(&self.request.command);
        let (program, arguments) = command.split_first().ok_or(StepError::NoCommand(rank))?;
        let input = match &self.request.input {
            _ if self.request.pty && rank == 0 => TaskInput::Terminal(window_size()),
            route if self.request.pty || !includes(route, rank) => TaskInput::Empty,
            StreamRoute::File(pattern) if self.shared_input().is_none() => {
                TaskInput::File(self.path(pattern, rank))
            }
            _ => TaskInput::Forwarded,
        };
        let merges_streams = self.destination(rank, Stream::Stdout) == self.destination(rank, Stream::Stderr);
        Ok(TaskLaunch {
            rank,
            program: program.clone(),
            arguments: arguments.to_vec(),
            input,
            merges_streams,
            own_files: [Stream::Stdout, Stream::Stderr]
                .into_iter()
                .filter_map(|stream| self.own_file(rank, stream))
                .collect(),
        })
    }

    /// Returns the tasks of each node of the step.
    pub(super) fn shares(&self) -> Result<Vec<NodeShare>, StepError> {
        let layout = &self.grant.layout;
        let mut shares = Vec::new();
        for (part, ranks) in layout.ranks.ranks_by_part().into_iter().enumerate() {
            let tasks = ranks.into_iter().map(|rank| self.task(rank)).collect::<Result<_, _>>()?;
            let occupied = layout.parts[part].occupied.clone();
            shares.push(NodeShare {
                part,
                gpus: occupied.gpus,
                cpus: occupied.cpus,
                mem_limit_mb: self.request.shape.memory.map(|_| occupied.mem_mb),
                binding: self.request.binding,
                tasks,
            });
        }
        Ok(shares)
    }

    /// Returns the host of each node of the step.
    pub(super) fn hosts(&self) -> Vec<String> {
        self.grant.nodes.iter().map(|node| node.host.clone()).collect()
    }

    /// Returns the description of the step for all its nodes.
    #[allow(clippy::useless_conversion, reason = "a mode has 16 bits on macOS")]
    pub(super) fn launch(&self) -> Result<Launch, StepError> {
        let request = self.request;
        let mask = umask(Mode::all());
        umask(mask);
        let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()));
        let random = random.map_err(StepError::system("generate a random name"))?;
        let layout = &self.grant.layout;
        let mut environment = self.grant.variables.clone();
        environment.extend(request.environment.clone().unwrap_or_else(|| std::env::vars_os().collect()));
        Ok(Launch {
            step: layout.step,
            hosts: self.hosts(),
            ranks: layout.ranks.clone(),
            cpus_per_task: layout.cpus_per_task,
            gpus: layout.gpus,
            first: self.grant.nodes[0].clone(),
            origin: self.job.own.clone(),
            has_shared_host: self.grant.has_shared_host,
            sandbox: std::env::var_os(SANDBOX_VARIABLE).map(PathBuf::from),
            directory: self.directory.clone(),
            environment,
            umask: mask.bits().into(),
            limits: self.limits.clone(),
            buffers_lines: layout.ranks.tasks() > 1 && !request.unbuffered && !request.pty,
            mpi: request.mpi,
            namespace: format!("meseta-{random:016x}"),
            sets_torch_variables: request.sets_torch_variables,
        })
    }
}

fn includes(route: &StreamRoute, rank: u32) -> bool {
    match route {
        StreamRoute::All | StreamRoute::File(_) => true,
        StreamRoute::None => false,
        StreamRoute::Task(chosen) => *chosen == rank,
    }
}
