//! PyTorch, Lightning and Ray on two nodes.

use super::Site;
use crate::support::installed_client;

const FABRIC: &str = r#"
import torch
from lightning_fabric import Fabric

fabric = Fabric(accelerator="cpu", strategy="ddp", devices=2, num_nodes=2)
fabric.launch()
total = fabric.all_reduce(torch.tensor(fabric.global_rank), reduce_op="sum")
fabric.print(f"{fabric.world_size} ranks add up to {int(total)}", flush=True)
fabric.barrier()
"#;

/// Runs a script with PyTorch on its PATH, and returns its output together with that of its jobs.
fn train(program: &str, script: &str) -> String {
    let site = Site::with_hosts(["127.0.0.1", "127.0.0.2"]);
    site.write("train.py", program);
    let tools = installed_client("research").join("env/bin").canonicalize().unwrap();
    site.run(&format!(
        "trap 'cat *.out' EXIT; export PATH={}:$PATH OMP_NUM_THREADS=1\n{script}",
        tools.display()
    ))
}

#[test]
#[ignore = "nightly test: needs PyTorch"]
fn torchrun_finds_its_peers_without_flags() {
    let output = train(
        include_str!("../../../../examples/training/train.py"),
        "EPOCHS=1 meseta submit --nodes=2 --wait -- torchrun --nproc-per-node=2 train.py; test -s checkpoint.pt",
    );
    assert!(output.contains("starting with 4 processes"), "{output}");
}

#[test]
#[ignore = "nightly test: needs PyTorch"]
fn torchrun_lets_a_checkpoint_take_the_whole_grace_period() {
    let program = r#"
import pathlib, signal, time

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
pathlib.Path("started").touch()
signal.sigwait([signal.SIGTERM])
time.sleep(35)
print("the checkpoint is complete", flush=True)
"#;
    let script = "meseta submit --name=train --nodes=1 --mem=2GB --kill_grace_period=1m -- torchrun train.py
        until test -e started; do sleep 0.1; done
        meseta stop train --wait";
    let output = train(program, script);
    assert!(output.contains("the checkpoint is complete"), "{output}");
}

#[test]
#[ignore = "nightly test: needs Lightning"]
fn lightning_starts_its_own_processes_in_a_gang() {
    let output = train(FABRIC, "meseta submit --nodes=2 --wait -- python train.py");
    assert!(output.contains("4 ranks add up to 6"), "{output}");
}

#[test]
#[ignore = "nightly test: needs Lightning"]
fn lightning_uses_the_tasks_of_srun() {
    let output = train(FABRIC, "sbatch --wait --nodes=2 --ntasks-per-node=2 --wrap='srun python train.py'");
    assert!(output.contains("4 ranks add up to 6"), "{output}");
}

#[test]
#[ignore = "nightly test: needs Ray"]
fn ray_uses_both_nodes_and_its_worker_ends_with_the_script() {
    let program = r#"
import os
import ray
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy as InBundle

ray.init()
group = ray.util.placement_group([{"CPU": 1}] * 2, strategy="STRICT_SPREAD")
node = ray.remote(lambda: os.environ["SLURMD_NODENAME"])
print(*sorted(ray.get([node.options(scheduling_strategy=InBundle(group, bundle)).remote() for bundle in range(2)])))
"#;
    let script = r#"sbatch --wait --nodes=2 --cpus-per-task=2 <<'END'
#!/bin/bash -e
export RAY_AUTH_MODE=token RAY_AUTH_TOKEN=$RANDOM$RANDOM RAY_TMPDIR=$HOME
port=$(python -c 'import socket; print(socket.create_server(("", 0)).getsockname()[1])')
set -- --num-cpus=1 --object-store-memory=100000000 --min-worker-port=0 --max-worker-port=0 --dashboard-agent-listen-port=0
ray start "$@" --head --port=$port --include-dashboard=false --disable-usage-stats
export RAY_ADDRESS=127.0.0.1:$port
srun -N1 -n1 -w "$(scontrol show hostnames | tail -1)" ray start "$@" --address=$RAY_ADDRESS --block &
python train.py
END"#;
    let output = train(program, script);
    assert!(output.contains("127.0.0.1 127.0.0.2"), "{output}");
}
