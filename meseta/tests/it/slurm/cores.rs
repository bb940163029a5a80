//! The CPUs of jobs and of their tasks.

use super::Site;

#[test]
#[ignore = "system test: needs root, cgroups and two CPUs"]
fn jobs_and_their_ranks_get_cores_of_their_own() {
    // On a host with two CPUs, the defaults suffice.
    let is_larger = std::thread::available_parallelism().unwrap().get() > 2;
    let site = Site::with_nodes(&["n1"], 2, is_larger.then_some("--cgroups_cpuset_cpus=0-1").as_slice());
    site.write("cpus", "#!/bin/sh\ngrep Cpus_allowed_list /proc/self/status | cut -f2");
    let together = "./cpus; until [ -s pair1 ] && [ -s pair2 ]; do sleep 0.05; done";
    site.run(&format!("sbatch -W --array=1-2 -o pair%a --wrap '{together}'"));
    assert_eq!(site.run("sort pair*"), "0\n1");

    // Each task takes the CPU of one that has just ended.
    site.run("sbatch -W --array=1-8 -o next%a --wrap nproc");
    assert_eq!(site.run("sort -u next*"), "1");

    let steps =
        "srun ./cpus | sort; srun -n1 nproc; srun -n1 --cpu-bind=cores nproc; srun --cpu-bind=none nproc";
    site.run(&format!("sbatch -W -n2 -o steps --wrap '{steps}'"));
    assert_eq!(site.run("cat steps"), "0\n1\n2\n1\n2\n2");
}
