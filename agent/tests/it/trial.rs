//! The trial container at the start of an agent.

use std::fs;
use std::os::unix::fs::symlink;

use containerizer::{ContainerEvent, Containerizer, LauncherKind};

use crate::containers::TestContainerizer;

async fn next_result(test: &mut TestContainerizer) -> Option<String> {
    match test.events.recv().await.unwrap() {
        ContainerEvent::Tried(problem) => problem,
        other => panic!("{other:?}"),
    }
}

#[libactor::test]
async fn failed_trial_precedes_the_recovery_and_is_repeated_until_it_succeeds() {
    let programs = tempfile::tempdir().unwrap();
    let launcher = programs.path().join("launcher");
    let mut work_dir = Default::default();
    let mut test = TestContainerizer::with(LauncherKind::Posix, |config| {
        config.isolation = "posix/cpu,posix/mem".into();
        config.launcher = vec![launcher.clone().into()];
        config.tries_container = true;
        // Such an agent refuses all other containers without an image.
        config.provisioner.docker_only = true;
        work_dir = config.work_dir.clone();
    });
    test.containerizer.recover(Vec::new(), false);
    let problem = next_result(&mut test).await.unwrap();
    assert!(
        problem.starts_with("a trial container has failed: ") && problem.contains("launcher"),
        "{problem}"
    );
    assert!(matches!(test.events.recv().await, Some(ContainerEvent::Recovered { .. })));

    symlink(env!("CARGO_BIN_EXE_agent-launch"), &launcher).unwrap();
    while next_result(&mut test).await.is_some() {}
    let names: Vec<_> = fs::read_dir(work_dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(!names.contains(&"trial".into()), "{names:?}");
}
