//! Compares the generated job files with the published schema.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::generator::urgent_job;
use crate::{HostNumber, Scenario};

const SCHEMA: &str = include_str!("../../../../docs/job.schema.json");

/// Fields that the generator never sets. A field of a table is written as `TYPE.FIELD`.
struct Omission {
    reason: &'static str,
    fields: &'static str,
}

const OMISSIONS: &[Omission] = &[
    Omission {
        reason: "it tunes a feature, and the comparison tests the defaults",
        fields: "replace_after retry_on signal BeforeUpdate.resources RestartPolicy.on RestartPolicy.window \
                 UpdatePolicy.auto_promote UpdatePolicy.auto_rollback UpdatePolicy.canaries \
                 Schedule.missed Schedule.paused Schedule.start_within \
                 Sidecar.main Sidecar.may_fail Sidecar.resources \
                 StepsSpec.cpus_per_task StepsSpec.gpus_per_task StepsSpec.signal_script StepsSpec.tasks \
                 StepsSpec.tasks_per_node",
    },
    Omission {
        reason: "it shapes the inside of a container, in the same way for each attempt",
        fields: "args cwd extra_networks hostname limits network_access read_only ready runtime scripts share_cgroups \
                 streams user \
                 CheckSpec.from_image CheckSpec.grpc CheckSpec.http CheckSpec.https CheckSpec.port \
                 CheckSpec.inherit CheckSpec.optional CheckSpec.program CheckSpec.statuses \
                 JobFileEntry.gid JobFileEntry.mode JobFileEntry.uid JobFileEntry.variables \
                 Sidecar.health Sidecar.limits Sidecar.ready Sidecar.user Sidecar.volumes \
                 VolumeSpec.host_path VolumeSpec.no_copy VolumeSpec.read_only VolumeSpec.scratch \
                 VolumeSpec.shared VolumeSpec.subpath VolumeSpec.tmpfs",
    },
    Omission {
        reason: "it is another way to write a secret, a file or a schedule",
        fields: "JobFileEntry.secret JobFileEntry.source Sidecar.secrets VolumeSpec.secret \
                 Schedule.cron Schedule.time_zone",
    },
    Omission {
        reason: "it only names or describes the job",
        fields: "application discovery PortSpec.labels PortSpec.name \
                 QueueOptions.submit_dir QueueOptions.submit_host",
    },
    Omission {
        reason: "it only chooses the time or the agent of a start",
        fields: "role QueueOptions.account QueueOptions.begin QueueOptions.partitions \
                 QueueOptions.qos TaskSize.custom",
    },
    Omission {
        reason: "a testbed has no registry, file server, uploads, Docker, CSI plugin or GPU",
        fields: "docker fetch force_pull image project pull_secret workplace Sidecar.fetch Sidecar.image \
                 TaskSize.gpu_mem TaskSize.gpu_type TaskSize.gpus \
                 VolumeSpec.local VolumeSpec.profile VolumeSpec.prune VolumeSpec.upload",
    },
    Omission { reason: "it only waives a check at the submission", fields: "VolumeSpec.multi_writer" },
    Omission { reason: "a testbed has no storage for copies of volumes", fields: "VolumeSpec.backup" },
    Omission {
        reason: "a testbed has no clients that connect to tasks",
        fields: "ingress session tty Sidecar.tty PortSpec.host_port PortSpec.loopback PortSpec.on_host \
                 PortSpec.protocol PortSpec.route PortSpec.service_port",
    },
    Omission {
        reason: "the invariants of the simulation check it under faults",
        fields: "autoscale notify team",
    },
];

/// The fields of the tables that the generator writes.
#[derive(Default)]
struct FieldCensus {
    existing: BTreeSet<String>,
    drawn: BTreeSet<String>,
}

impl FieldCensus {
    fn of(schema: &Value) -> Self {
        let mut census = Self::default();
        census.count(schema, None, &urgent_job(0, HostNumber(1)).fields);
        for seed in 0..200 {
            for job in Scenario::draw(seed).workload.jobs() {
                let mut fields = job.fields.clone();
                let after = job.file(|_| true).after;
                if !after.is_empty() {
                    fields["after"] = json!(after);
                }
                census.count(schema, None, &fields);
            }
        }
        census
    }

    fn count(&mut self, schema: &Value, table: Option<&str>, value: &Value) {
        if let Value::Array(items) = value {
            return items.iter().for_each(|item| self.count(schema, table, item));
        }
        let definition = table.map_or(schema, |name| &schema["$defs"][name]);
        for (field, property) in definition["properties"].as_object().into_iter().flatten() {
            let name = table.map_or(field.clone(), |table| format!("{table}.{field}"));
            self.existing.insert(name.clone());
            let Some(inner) = value.get(field) else { continue };
            self.drawn.insert(name);
            let reference =
                ["/$ref", "/items/$ref", "/anyOf/0/$ref"].iter().find_map(|path| property.pointer(path));
            if let Some(reference) = reference.and_then(Value::as_str) {
                self.count(schema, reference.rsplit('/').next(), inner);
            }
        }
    }

    fn unknown(&self) -> BTreeSet<String> {
        let mut unknown = &self.existing - &self.drawn;
        for Omission { reason, fields } in OMISSIONS {
            for field in fields.split_whitespace() {
                assert!(
                    unknown.remove(field),
                    "{field} is drawn or does not exist, but is left out because {reason}"
                );
            }
        }
        unknown
    }
}

#[test]
fn generator_knows_every_field_of_the_job_file() {
    let unknown = FieldCensus::of(&serde_json::from_str(SCHEMA).unwrap()).unknown();
    assert!(
        unknown.is_empty(),
        "draw {unknown:?} in generator.rs, or add the reason against that to OMISSIONS"
    );
}

#[test]
fn new_fields_of_the_job_and_of_its_tables_are_noticed() {
    let mut schema: Value = serde_json::from_str(SCHEMA).unwrap();
    schema["properties"]["novel"] = json!({});
    schema["$defs"]["VolumeSpec"]["properties"]["novel"] = json!({});
    let unknown = FieldCensus::of(&schema).unknown();
    assert!(unknown.contains("novel") && unknown.contains("VolumeSpec.novel"));
}
