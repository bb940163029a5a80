//! Tests of the translation from directives to jobs.

use super::*;

fn translate(directives: &str) -> Result<SlurmJob> {
    let job =
        SlurmJob::of_script(&format!("#!/bin/sh\n#SBATCH {directives}\n"), &["a/job.sh".to_owned()], None)?;
    job.to_spec().to_file().validate_new()?;
    Ok(job)
}

fn size(directives: &str) -> String {
    let job = translate(directives).unwrap();
    let size = &job.spec.task.resources;
    let cpus = if size.cpus.is_default() { "fair".to_owned() } else { size.cpus.to_string() };
    let mem = if size.mem.is_default() { "fair".to_owned() } else { size.mem.to_string() };
    let count = job
        .spread
        .map_or(format!("{} nodes", job.to_spec().members()), |spread| format!("{} tasks", spread.tasks));
    format!("{count}: cpus={cpus} mem={mem} gpus={}", size.gpus)
}

fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(T::to_string).collect::<Vec<_>>().join("; ")
}

#[test]
fn resources_are_converted_to_those_of_a_node() {
    for (directives, expected) in [
        ("--gres= --exclude=''", "1 nodes: cpus=1 mem=fair gpus=0"),
        ("-N2 -n5 -c2 --mem-per-cpu=1G", "2 nodes: cpus=6 mem=6144MB gpus=0"),
        ("-n8 --ntasks-per-node=4 --mem=1G", "2 nodes: cpus=4 mem=1024MB gpus=0"),
        ("-n10 --gres=gpu:2 --mem-per-cpu=2048", "10 tasks: cpus=1 mem=2048MB gpus=2"),
        ("--gres=gpu:h100-47:1", "1 nodes: cpus=fair mem=fair gpus=1"),
        ("--gres=gpu:0.25", "1 nodes: cpus=fair mem=fair gpus=0.25"),
        ("-N2 -G8 --cpus-per-gpu=3 --mem-per-gpu=10", "2 nodes: cpus=12 mem=40MB gpus=4"),
        ("-N2 --ntasks-per-node=4 --gpus-per-task=1", "2 nodes: cpus=fair mem=fair gpus=4"),
        ("-G16 --gpus-per-node=8", "2 nodes: cpus=fair mem=fair gpus=8"),
        ("-G16 --gpus-per-task=2 -c4", "8 tasks: cpus=4 mem=fair gpus=2"),
        ("-N4 -n1", "1 nodes: cpus=1 mem=fair gpus=0"),
        ("-w n[1-3]", "3 nodes: cpus=1 mem=fair gpus=0"),
        ("-n8 -O", "1 nodes: cpus=1 mem=fair gpus=0"),
    ] {
        assert_eq!(size(directives), expected, "{directives}");
    }
    assert!(translate("--mem=0").unwrap().spec.placement.queue.exclusive);
}

#[test]
fn dependencies_arrays_and_constraints_are_translated() {
    let job = translate("-d afterok:1:2_3,4,singleton -a [7,1-3,2]%2 -C '[a|b]' -x n[1-2] --signal=B:10@90")
        .unwrap();
    assert_eq!(joined(&job.spec.lifecycle.after), "afterok:#1; afterok:#2_3; afterok:#4");
    assert_eq!(joined(&job.spec.placement.constraints), "features HAS (a|b); hostname HAS !(n1|n2)");
    assert_eq!(joined(job.batch.array.as_slice()), "1-3,7%2");
    assert_eq!(joined(job.batch.signal.as_slice()), "SIGUSR1@90");
    assert!(job.spec.placement.queue.singleton && job.to_spec().steps().unwrap().signal_script);
    assert_eq!(job.to_spec().title_or_name(), "job.sh");
}

#[test]
fn mail_types_add_up_and_need_an_address() {
    let job =
        translate("--mail-type=BEGIN --mail-type=fail,TIME_LIMIT_90 --mail-user=a@example.com").unwrap();
    assert_eq!(job.spec.notify[0].on.len(), 2);
    assert_eq!(job.warnings.len(), 1);
    assert!(translate("--mail-type=ALL").unwrap().warnings[0].contains("--mail-user"));
}

#[test]
fn image_of_pyxis_becomes_the_image_of_the_job() {
    let job =
        translate("--container-image='registry.example#ml/torch:2' --container-mounts=/a:/b:ro").unwrap();
    assert_eq!(job.spec.task.image.unwrap(), "registry.example/ml/torch:2");
    assert!(job.spec.task.volumes[0].read_only);
}

#[test]
fn impossible_requests_are_refused() {
    for directives in [
        "-d afterok:",
        "-d afterok:1?afterok:2",
        "-d after:1+5",
        "-N2 -C [a|b]",
        "-N3 -w a,b",
        "-N0",
        "-n0",
        "-N4294967295 -c4294967295",
        "-a 9,0-9000000",
        "--gres=gpu:a:1,gpu:b:1",
        "--container-image=a.sqsh",
    ] {
        assert!(translate(directives).is_err(), "{directives}");
    }
}

#[test]
fn qos_is_a_class_or_a_name_of_the_site() {
    assert_eq!(translate("--qos=Long").unwrap().spec.qos().as_str(), "long");
    assert!(translate("--qos=scavenger").unwrap().spec.placement.class.is_some());
}

#[test]
fn binding_of_gpus_reaches_the_steps_or_causes_a_warning() {
    assert_eq!(
        translate("--gpus-per-task=1 --gpu-bind=none").unwrap().spec.task.env["SLURM_GPU_BIND"],
        "none"
    );
    let job = translate("-G2 --ntasks-per-gpu=1").unwrap();
    assert_eq!(job.to_spec().steps().unwrap().gpus_per_task, Some(1));
    for directives in ["-G2 --gpu-bind=closest", "-G2 --ntasks-per-gpu=2"] {
        assert_eq!(translate(directives).unwrap().warnings.len(), 1, "{directives}");
    }
}

#[test]
fn tasks_with_their_own_gpus_get_enough_nodes() {
    let job = translate("-n16 --gpus-per-node=8 --gpus-per-task=1").unwrap();
    assert_eq!(job.spread.unwrap().min_nodes, Some(2));
    assert!(job.warnings.is_empty());
}

#[test]
fn contradicting_numbers_of_gpus_cause_a_warning() {
    for directives in
        ["-G8 --gres=gpu:4", "-N2 -G16 --gpus-per-node=4", "-N1 -n4 --gres=gpu:2 --gpus-per-task=1"]
    {
        assert_eq!(translate(directives).unwrap().warnings.len(), 1, "{directives}");
    }
    for directives in ["-N2 -G8 --gres=gpu:4", "-G16 --gpus-per-task=2"] {
        assert!(translate(directives).unwrap().warnings.is_empty(), "{directives}");
    }
}

#[test]
fn variables_for_the_container_add_to_the_exported_ones() {
    for directives in ["--export=ALL,LR=0.1 --container-env=FOO", "--container-env=FOO --export=ALL,LR=0.1"] {
        assert_eq!(translate(directives).unwrap().export, Some("ALL,LR=0.1,FOO".parse().unwrap()));
    }
    assert_eq!(
        translate("--container-image=alpine --export=ALL --container-env=FOO").unwrap().export,
        Some("FOO".parse().unwrap())
    );
}

#[test]
fn script_of_a_job_reads_no_hosts_from_files() {
    for option in ["--exclude", "--nodelist", "--nodefile"] {
        let error = translate(&format!("{option}=/proc/sys/kernel/ostype")).err().unwrap().to_string();
        assert!(error.contains("only sbatch reads hosts from files"), "{error}");
    }
}

#[test]
fn common_output_file_of_an_array_causes_a_warning() {
    assert!(translate("-a 1-2 -o out").unwrap().warnings[0].contains("not emptied"));
    for directives in ["-o out", "-a 1-2 -o %a -e /dev/null", "-a 1-2 -o out --open-mode=append"] {
        assert!(translate(directives).unwrap().warnings.is_empty(), "{directives}");
    }
}
