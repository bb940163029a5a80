//! Real MPI libraries, with two ranks on each of two nodes.

use super::Site;

const JOB: &str = "meseta run --nodes=2 --steps --tasks-per-node=2 --";

fn check_library(library: &str) {
    let site = Site::start();
    site.write("world.c", include_str!("world.c"));
    site.run(&format!("mpicc.{library} world.c -o world"));
    let expected: Vec<String> =
        (0..4).map(|rank| format!("rank {rank} of 4, sum 6, 2 on this node")).collect();
    for launcher in [&format!("mpirun.{library}"), "srun", "meseta job step --cyclic"] {
        let output = site.run(&format!("set -o pipefail; {JOB} {launcher} ./world 4 | sort"));
        assert_eq!(output, expected.join("\n"), "{launcher}");
    }
    assert_eq!(site.run(&format!("{JOB} srun -n1 ./world 1")), "rank 0 of 1, sum 0, 1 on this node");
    site.run(&format!("{JOB} srun -n1 --pty mpirun.{library} ./world 4"));
    for (ending, status) in [("abort", "7"), ("exit", "5")] {
        assert_eq!(site.run(&format!("{JOB} srun ./world 4 {ending} >&2 || echo $?")), status);
    }
    let in_plain_gang = site.run("meseta run --nodes=2 -- ./world 1 2>&1 || echo failed");
    assert!(in_plain_gang.contains("add --steps") && in_plain_gang.ends_with("failed"), "{in_plain_gang}");
    site.run("meseta run --nodes=2 --env=MESETA_MPI_ALONE=1 -- ./world 1");
}

#[test]
#[ignore = "nightly test: needs Open MPI"]
fn open_mpi_forms_one_world_with_each_launcher() {
    check_library("openmpi");
}

#[test]
#[ignore = "nightly test: needs MPICH"]
fn mpich_forms_one_world_with_each_launcher() {
    check_library("mpich");
}
