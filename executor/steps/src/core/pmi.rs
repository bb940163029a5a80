//! Answers the requests of PMI-1 and PMI-2 for the ranks of one node: a table of strings, and a barrier.
//!
//! A request of PMI-1 is a line of `key=value` words. If the first line asks for version 2, each later message is a
//! length of six characters, followed by `key=value;` pairs.

use std::collections::BTreeMap;

use super::ranks::RankMap;
use crate::limits::MAX_PMI_STORE_BYTES;
use crate::messages::{Fence, StepProgress};

/// The key whose value tells the ranks which of them share a node.
const MAPPING_KEY: &str = "PMI_process_mapping";
/// Maximum length of a value, in bytes. Source: MPICH.
const MAX_VALUE_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PmiVersion {
    One,
    Two,
}

#[derive(Clone, Debug)]
pub(crate) struct PmiRequest {
    rank: u32,
    version: PmiVersion,
    fields: BTreeMap<String, String>,
}

impl PmiRequest {
    pub(crate) fn parse(rank: u32, version: PmiVersion, text: &str) -> Self {
        let pairs: Vec<String> = match version {
            PmiVersion::One => {
                let line = text.trim_end_matches('\n');
                // A value is the last field, and may contain spaces.
                let (words, value) = line.split_at(line.find(" value=").unwrap_or(line.len()));
                words.split(' ').chain([value.trim_start()]).map(str::to_owned).collect()
            }
            // A semicolon within a value is doubled.
            PmiVersion::Two => {
                text.replace(";;", "\0").split(';').map(|pair| pair.replace('\0', ";")).collect()
            }
        };
        let fields = pairs.iter().filter_map(|pair| pair.split_once('='));
        Self {
            rank,
            version,
            fields: fields.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        }
    }

    /// Returns the version of the next request. A task may run one MPI program after another.
    pub(crate) fn next_version(&self) -> PmiVersion {
        match self.field("cmd") {
            "init" if self.field("pmi_version") == "2" => PmiVersion::Two,
            "finalize" => PmiVersion::One,
            _ => self.version,
        }
    }

    fn field(&self, key: &str) -> &str {
        self.fields.get(key).map_or("", String::as_str)
    }

    /// Returns the reply with these fields. In PMI-1, the fields start with the name of the reply.
    fn reply(&self, fields: &str) -> PmiOutput {
        let text = match self.version {
            PmiVersion::One => format!("cmd={fields}\n"),
            PmiVersion::Two => {
                let thread = self.fields.get("thrid").map(|id| format!("thrid={id};")).unwrap_or_default();
                let body = format!("cmd={}-response;{thread}{fields}rc=0;", self.field("cmd"));
                format!("{:<6}{body}", body.len())
            }
        };
        PmiOutput::Reply { rank: self.rank, text }
    }

    /// Returns a reply without data, which has this name in PMI-1.
    fn acknowledge(&self, name: &str) -> PmiOutput {
        match self.version {
            PmiVersion::One => self.reply(&format!("{name} rc=0")),
            PmiVersion::Two => self.reply(""),
        }
    }

    fn look_up(&self, table: &BTreeMap<String, String>) -> PmiOutput {
        match (self.version, table.get(self.field("key"))) {
            (PmiVersion::One, Some(value)) => self.reply(&format!("get_result rc=0 value={value}")),
            (PmiVersion::One, None) => self.reply("get_result rc=-1 msg=unknown_key"),
            (PmiVersion::Two, Some(value)) => {
                self.reply(&format!("found=TRUE;value={};", value.replace(';', ";;")))
            }
            (PmiVersion::Two, None) => self.reply("found=FALSE;"),
        }
    }

    fn refuse(&self, problem: &str) -> PmiOutput {
        let message = format!("task {} {problem}; start the program with mpirun instead", self.rank);
        PmiOutput::Report(StepProgress::Failed { message, status: 1 })
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PmiOutput {
    Reply { rank: u32, text: String },
    Report(StepProgress),
}

#[derive(Debug, Default)]
pub(crate) struct PmiServer {
    name: String,
    size: u32,
    local_size: usize,
    entries: BTreeMap<String, String>,
    /// The entries that the other nodes get at the next barrier.
    unshared: BTreeMap<String, String>,
    node_entries: BTreeMap<String, String>,
    stored_bytes: usize,
    at_barrier: BTreeMap<u32, PmiRequest>,
    awaiting_node_entry: BTreeMap<u32, PmiRequest>,
}

impl PmiServer {
    pub(crate) fn new(name: String, ranks: &RankMap, part: usize) -> Self {
        let size = ranks.tasks();
        let mut entries = BTreeMap::from([("universeSize".to_owned(), size.to_string())]);
        // Without the mapping, the ranks compare their host names.
        let mapping = process_mapping(ranks);
        if mapping.len() < MAX_VALUE_BYTES {
            entries.insert(MAPPING_KEY.to_owned(), mapping);
        }
        Self { name, size, local_size: ranks.counts[part] as usize, entries, ..Self::default() }
    }

    pub(crate) fn handle(&mut self, request: &PmiRequest) -> Vec<PmiOutput> {
        let rank = request.rank;
        let output = match request.field("cmd") {
            "init" => {
                let reply = request.reply(match request.next_version() {
                    PmiVersion::One => "response_to_init rc=0 pmi_version=1 pmi_subversion=1",
                    PmiVersion::Two => "response_to_init rc=0 pmi_version=2 pmi_subversion=0",
                });
                return vec![PmiOutput::Report(StepProgress::Joined(rank)), reply];
            }
            "fullinit" => request.reply(&format!(
                "pmi-version=2;pmi-subversion=0;rank={rank};size={};appnum=0;debugged=FALSE;pmiverbose=FALSE;",
                self.size
            )),
            "get_maxes" => {
                request.reply(&format!("maxes rc=0 kvsname_max=256 keylen_max=64 vallen_max={MAX_VALUE_BYTES}"))
            }
            "get_appnum" => request.reply("appnum rc=0 appnum=0"),
            "get_universe_size" => request.reply(&format!("universe_size rc=0 size={}", self.size)),
            "get_my_kvsname" => request.reply(&format!("my_kvsname rc=0 kvsname={}", self.name)),
            "job-getid" => request.reply(&format!("jobid={};", self.name)),
            "put" | "kvs-put" | "info-putnodeattr" => return self.put(request),
            "get" | "kvs-get" | "info-getjobattr" => request.look_up(&self.entries),
            "info-getnodeattr" => {
                let waits = request.field("wait").eq_ignore_ascii_case("true");
                if waits && !self.node_entries.contains_key(request.field("key")) {
                    self.awaiting_node_entry.insert(rank, request.clone());
                    return Vec::new();
                }
                request.look_up(&self.node_entries)
            }
            "barrier_in" | "kvs-fence" => {
                let is_repeated = self.at_barrier.insert(rank, request.clone()).is_some();
                if is_repeated || self.at_barrier.len() < self.local_size {
                    return Vec::new();
                }
                let entries = std::mem::take(&mut self.unshared);
                PmiOutput::Report(StepProgress::Fence(Fence { entries, ..Fence::default() }))
            }
            "finalize" => return vec![PmiOutput::Report(StepProgress::Left(rank)), request.acknowledge("finalize_ack")],
            "abort" => {
                PmiOutput::Report(StepProgress::Aborted { rank, status: request.field("exitcode").parse().unwrap_or(1) })
            }
            other => {
                request.refuse(&format!("has sent the unsupported PMI request '{other:.40}{:.40}'", request.field("mcmd")))
            }
        };
        vec![output]
    }

    /// Releases the ranks from the barrier, with the entries of all nodes.
    pub(crate) fn complete(&mut self, fence: Fence) -> Vec<PmiOutput> {
        self.entries.extend(fence.entries);
        std::mem::take(&mut self.at_barrier)
            .values()
            .map(|request| request.acknowledge("barrier_out"))
            .collect()
    }

    fn put(&mut self, request: &PmiRequest) -> Vec<PmiOutput> {
        let key = request.field("key");
        let value = request.field("value");
        self.stored_bytes += key.len() + value.len();
        if self.stored_bytes > MAX_PMI_STORE_BYTES {
            return vec![request.refuse("has stored too much data through PMI")];
        }
        let mut outputs = vec![request.acknowledge("put_result")];
        if request.field("cmd") == "info-putnodeattr" {
            self.node_entries.insert(key.to_owned(), value.to_owned());
            for waiting in std::mem::take(&mut self.awaiting_node_entry).values() {
                outputs.extend(self.handle(waiting));
            }
        } else {
            self.entries.insert(key.to_owned(), value.to_owned());
            self.unshared.insert(key.to_owned(), value.to_owned());
        }
        outputs
    }
}

/// Describes the nodes of all ranks as blocks of the form `(FIRST_NODE,NODES,RANKS_PER_NODE)`.
fn process_mapping(ranks: &RankMap) -> String {
    let parts = ranks.parts_by_rank();
    let runs: Vec<&[usize]> = parts.chunk_by(usize::eq).collect();
    let blocks = runs.chunk_by(|run, next| next[0] == run[0] + 1 && next.len() == run.len());
    let blocks: Vec<String> =
        blocks.map(|block| format!("({},{},{})", block[0][0], block.len(), block[0].len())).collect();
    format!("(vector,{})", blocks.join(","))
}
