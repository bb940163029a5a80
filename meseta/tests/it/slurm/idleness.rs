//! The end of idle sessions.

use super::Site;

#[test]
fn idle_session_is_warned_and_stopped_but_a_quiet_srun_continues() {
    let site = Site::start();
    site.administer("team set lab --max_session_idle=2s");
    let output = site.run(
        "mkfifo gate; srun -A lab cat gate & exec 3>gate
         salloc -A lab sh -c '! meseta wait $SLURM_JOB_ID' >&2
         exec 3>&-; wait $!; meseta job events",
    );
    assert!(output.contains("is idle, and will be stopped"), "{output}");
    assert!(output.contains("the session was idle for 2secs"), "{output}");
}
