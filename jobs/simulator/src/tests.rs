use std::time::Duration;

use protocol::JobClass;

use super::{RecordedJob, RecordedWorkload, ReplayReport, SimulatedCluster, TraceError};

fn cluster(agents: usize) -> SimulatedCluster {
    SimulatedCluster {
        agents: vec!["cpus:1;mem:1024".parse().unwrap(); agents],
        ..SimulatedCluster::default()
    }
}

fn job(team: &str, submitted_hours: u64, run_hours: u64) -> RecordedJob {
    let run_time = Duration::from_secs(3600 * run_hours);
    RecordedJob {
        submitted: Duration::from_secs(3600 * submitted_hours),
        run_time,
        time_limit: Some(run_time),
        nodes: 1,
        cpus: 1.0,
        mem: 32.0,
        team: team.to_owned(),
        user: team.to_owned(),
        ..RecordedJob::default()
    }
}

fn replay(cluster: &SimulatedCluster, jobs: Vec<RecordedJob>) -> ReplayReport {
    let report = cluster.replay(&RecordedWorkload { jobs, ..RecordedWorkload::default() }).unwrap();
    assert_eq!(report.not_run, 0, "{:?}", report.first_refusal);
    report
}

fn longest_wait(report: &ReplayReport, team: &str) -> f64 {
    report.teams.iter().find(|one| one.team == team).unwrap().waits.longest_wait
}

#[test]
fn trace_is_replayed_with_a_reservation_and_backfill() {
    let trace = "; MaxProcs: 4
        1  0 0 1000 2 -1 -1 2 1000 -1 1 1 1 -1 -1 -1 -1 -1
        2 10 0  500 4 -1 -1 4  500 -1 1 2 1 -1 -1 -1 -1 -1
        3 20 0 2000 1 -1 -1 1 2000 -1 1 3 1 -1 -1 -1 -1 -1
        4 30 0  100 2 -1 -1 2  200 -1 1 4 1 -1 -1 -1 -1 -1
        5 40 0   -1 2 -1 -1 2  200 -1 5 4 1 -1 -1 -1 -1 -1
        6 50 0  100 9 -1 -1 9  200 -1 1 4 1 -1 -1 -1 -1 -1";
    let workload = RecordedWorkload::from_swf(trace, 1).unwrap();
    assert_eq!(workload.processors, Some(4));
    let report = cluster(4).replay(&workload).unwrap();
    assert_eq!(
        ["user1", "user2", "user3", "user4"].map(|team| longest_wait(&report, team)),
        [0.0, 990.0, 1480.0, 0.0]
    );
    assert_eq!([report.skipped, report.not_run], [1, 1]);
    assert_eq!(report.total.cpu_utilisation, 6200.0 / 4.0 / 3500.0);
    assert!(report.first_refusal.unwrap().contains("the gang needs 9 hosts"));
}

#[test]
fn malformed_line_is_named() {
    assert!(matches!(RecordedWorkload::from_swf("; comment\n1 2 three", 1), Err(TraceError::Swf(2))));
    let job = r#"{"submitted": 0, "run_time": 1, "cpus": 1, "team": "a""#;
    for (field, problem) in [(r#""gpu": 1"#, "at line 2"), (r#""time_limit": -1"#, "job 2 is invalid")] {
        let error = RecordedWorkload::from_json_lines(&format!("{job}}}\n{job}, {field}}}")).unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
    }
}

#[test]
fn workload_with_gpus_reports_their_use_while_jobs_wait() {
    let lines = r#"
        {"submitted": 0, "run_time": 400, "cpus": 1, "gpus": 8, "nodes": 2, "team": "web", "class": "scavenger"}
        {"submitted": 100, "run_time": 200, "cpus": 1, "gpus": 4, "team": "ml"}"#;
    let cluster = SimulatedCluster {
        agents: vec!["cpus:8;mem:1024;gpus:8".parse().unwrap(); 2],
        guarantees: [("ml".into(), [("gpus".to_owned(), protocol::Scalar::from_units(8))].into())].into(),
        ..SimulatedCluster::default()
    };
    let gpus = replay(&cluster, RecordedWorkload::from_json_lines(lines).unwrap().jobs).gpus.unwrap();
    assert_eq!(gpus.utilisation_while_waiting, Some(0.25));
    assert!((gpus.preempted - 1600.0 / 8800.0).abs() < 1e-9, "{gpus:?}");
    let waits: Vec<_> = gpus.sizes.iter().map(|size| (size.gpus, size.waits.mean_wait)).collect();
    assert_eq!(waits, [(4, 0.0), (16, 300.0)]);
}

#[test]
fn shares_converge_to_the_weights_whatever_the_lengths_of_the_jobs() {
    let cluster = SimulatedCluster { weights: [("a".to_owned(), 3000)].into(), ..cluster(8) };
    let report = replay(&cluster, [vec![job("a", 0, 1); 500], vec![job("b", 0, 4); 125]].concat());
    let contested = &report.periods[..14];
    let share = contested.iter().filter_map(|period| period.shares.get("a")).sum::<f64>() / 14.0;
    assert!((0.72..0.78).contains(&share), "{share}");
}

#[test]
fn job_that_has_waited_for_a_day_moves_ahead_of_fair_share() {
    let jobs = [vec![job("heavy", 0, 200), job("heavy", 201, 1)], vec![job("light", 200, 1); 90]].concat();
    assert_eq!(longest_wait(&replay(&cluster(1), jobs), "heavy"), 24.0 * 3600.0);
}

#[test]
fn flood_of_old_jobs_does_not_keep_a_newcomer_waiting() {
    let jobs = [vec![job("flood", 0, 2); 80], vec![job("new", 101, 1)]].concat();
    assert!(longest_wait(&replay(&cluster(1), jobs), "new") <= 3.0 * 3600.0);
}

#[test]
fn preempted_job_runs_again_after_a_service() {
    let scavenger = RecordedJob { class: JobClass::Scavenger, ..job("low", 0, 5) };
    let service = RecordedJob { class: JobClass::Service, time_limit: None, ..job("high", 1, 1) };
    let report = replay(&cluster(1), vec![scavenger, service]);
    assert_eq!(["high", "low"].map(|team| longest_wait(&report, team)), [0.0, 7200.0]);
}

#[test]
fn estimate_is_compared_with_the_real_start() {
    let early = RecordedJob { run_time: Duration::from_secs(2 * 3600), ..job("a", 0, 5) };
    let estimates = replay(&cluster(1), vec![early, job("b", 1, 1)]).estimates.unwrap();
    assert_eq!(estimates.jobs, 1);
    assert_eq!((estimates.median_error / 3600.0).round(), 3.0);
    assert_eq!(estimates.late, 0.0);
}

/// Returns a job of eight hours for every second hour, which keep four agents busy, and some jobs for all six agents.
fn small_and_large_jobs(large: usize) -> Vec<RecordedJob> {
    let small = (0..60).map(|number| job(&format!("small{}", number % 3), 2 * number, 8));
    small.chain(vec![RecordedJob { nodes: 6, ..job("large", 9, 1) }; large]).collect()
}

#[test]
fn large_jobs_share_one_emptying_of_the_cluster() {
    let report = replay(&cluster(6), small_and_large_jobs(12));
    assert_eq!(longest_wait(&report, "large"), (7.0 + 11.0) * 3600.0);
}

#[test]
fn handover_between_large_jobs_ends_for_the_small_ones() {
    let report = replay(&cluster(6), small_and_large_jobs(150));
    assert!(longest_wait(&report, "small0") < 60.0 * 3600.0, "{:?}", report.teams);
}

/// Returns 150 jobs of about half a day.
fn flood(team: &str, submitted_hours: u64) -> Vec<RecordedJob> {
    (0..150).map(|number| job(team, submitted_hours, 9 + number % 7)).collect()
}

#[test]
fn newcomer_starts_soon_among_several_old_floods() {
    let jobs = [flood("a", 0), flood("b", 1), flood("c", 2), flood("d", 3), vec![job("new", 240, 1)]];
    for (agents, hours) in [(1, 15.0), (4, 15.0), (12, 6.0)] {
        let wait = longest_wait(&replay(&cluster(agents), jobs.concat()), "new");
        assert!(wait <= hours * 3600.0, "with {agents} agents, it must get the next free one");
    }
}

#[test]
fn weights_hold_among_several_old_floods() {
    let cluster = SimulatedCluster { weights: [("d".to_owned(), 3000)].into(), ..cluster(16) };
    let jobs = [flood("a", 0), flood("b", 1), flood("c", 2), flood("d", 3), flood("d", 3), flood("d", 3)];
    let report = replay(&cluster, jobs.concat());
    let share = report.periods[..16].iter().filter_map(|period| period.shares.get("d")).sum::<f64>() / 16.0;
    assert!((0.45..0.55).contains(&share), "{share}");
}

#[test]
fn handovers_do_not_favor_the_team_with_the_largest_jobs() {
    let large = |team, nodes| vec![RecordedJob { nodes, ..job(team, 0, 2) }; 100];
    let report = replay(&cluster(8), [large("a", 7), large("b", 6)].concat());
    let share = report.periods[..18].iter().filter_map(|period| period.shares.get("a")).sum::<f64>() / 18.0;
    assert!((0.42..0.58).contains(&share), "{share}");
}

#[test]
fn new_member_starts_soon_beside_the_floods_of_the_own_and_other_teams() {
    let newcomer = RecordedJob { user: "new".to_owned(), ..job("a", 240, 1) };
    let jobs = [flood("a", 0), flood("b", 1), flood("c", 2), flood("d", 3), vec![newcomer]];
    let report = replay(&cluster(4), jobs.concat());
    let later = report.periods[1..].iter().find(|period| period.waits.jobs == 1).unwrap();
    assert!(later.waits.longest_wait <= 24.0 * 3600.0, "{later:?}");
}

#[test]
fn handover_skips_a_job_that_waits_for_a_task_without_a_time_limit() {
    let endless = RecordedJob { time_limit: None, ..job("small", 0, 500) };
    let large = |team, submitted, nodes| RecordedJob { nodes, ..job(team, submitted, 1) };
    let small = [job("small", 2, 9), job("small", 2, 9)];
    let jobs = [endless, job("small", 0, 5), large("a", 1, 7), large("small", 2, 8), large("a", 2, 7)];
    let report = replay(&cluster(8), [&jobs[..], &small].concat());
    assert_eq!(longest_wait(&report, "a"), 4.0 * 3600.0);
}
