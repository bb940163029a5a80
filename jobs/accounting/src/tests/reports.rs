//! Reports, pages and retention.

use access::{Level, Subject};
use api::usage::{EndedTask, MeasuredResource, MeasuredUse, UsageFilter, UsageGrouping, UsagePeriod};
use serde_json::json;

use super::{HOUR, MARCH, database, everything, task};
use crate::database::{Database, NumberedTask, RecordBatch};
use crate::http::RecordSelection;
use crate::job_rows::ArchivedRow;

fn jobs(selection: &RecordSelection, database: &Database) -> Vec<String> {
    selection.page(database, None).unwrap().tasks.iter().map(|task| task.job.to_string()).collect()
}

#[test]
fn pages_return_each_record_once_although_their_ends_are_equal() {
    let tasks: Vec<_> =
        (1000..3500).map(|number| EndedTask { ended_at: MARCH + 9000.1, ..task("a@ml", number) }).collect();
    let (_directory, database) = database(tasks.clone());
    let first = everything().page(&database, None).unwrap();
    let second = everything().page(&database, first.next.as_deref()).unwrap();
    assert_eq!(second.next, None);
    assert_eq!([first.tasks, second.tasks].concat(), tasks);
    assert!(everything().page(&database, Some("x")).is_err());
}

#[test]
fn viewers_of_an_account_see_its_hours_but_not_its_jobs() {
    let charged = EndedTask { charged_to: "grant".parse().ok(), ..task("a@bob", 0) };
    let (_directory, database) = database([charged, task("b@bob", 1)]);
    let by = |name| {
        let mut selection =
            RecordSelection { subject: Subject::new("framework", Some(name)), ..everything() };
        let teams = r#"{"teams": {"grant": {"members": {"ann": "view", "eve": "charge"}}}}"#;
        selection.policy.directory = serde_json::from_str(teams).unwrap();
        selection
    };
    let accounts = |name, by_job| -> Vec<String> {
        let grouping = UsageGrouping { by_account: true, by_job, ..UsageGrouping::default() };
        let rows = by(name).report(&database, grouping).unwrap().rows;
        rows.into_iter().filter_map(|row| row.group.account).collect()
    };
    assert_eq!(accounts("bob", true), ["bob", "grant"]);
    assert_eq!(accounts("ann", false), ["grant"]);
    assert!(accounts("ann", true).is_empty());
    assert!(accounts("eve", false).is_empty());
    assert!(jobs(&by("ann"), &database).is_empty());
}

#[test]
fn filters_and_teams_select_records() {
    let names = ["a", "a@bob", "a@bob:2", "ab@eve"];
    let (_directory, database) =
        database(names.into_iter().zip(0..).map(|(name, number)| task(name, number)));
    let select = |filter| jobs(&RecordSelection { filter, ..everything() }, &database);
    let all = UsageFilter::default;
    assert_eq!(select(UsageFilter { job: Some("a".into()), ..all() }), names[..3]);
    assert_eq!(select(UsageFilter { job: Some("a@default".into()), ..all() }), ["a"]);
    assert_eq!(select(UsageFilter { user: Some("nobody".into()), ..all() }), ["a"]);
    assert_eq!(select(UsageFilter { team: "eve".parse().ok(), ..all() }), ["ab@eve"]);
    assert_eq!(
        select(UsageFilter { since: Some(MARCH + HOUR + 1.0), until: Some(MARCH + 2.0), ..all() }),
        ["a@bob"]
    );
    let subject = Subject { level: Some(Level::Framework), principal: Some("bob".to_owned()) };
    let of_bob = RecordSelection { subject, ..everything() };
    assert_eq!(jobs(&of_bob, &database), names[1..3]);
    assert_eq!(of_bob.report(&database, UsageGrouping::default()).unwrap().rows[0].tasks, 2);
}

#[test]
fn hours_are_divided_among_periods_and_the_task_counts_once() {
    let (_directory, database) =
        database([EndedTask { launched_at: MARCH - HOUR, ended_at: MARCH + 26.0 * HOUR, ..task("a", 0) }]);
    let rows = |period, since, until| {
        let selection = RecordSelection {
            filter: UsageFilter { since, until, ..UsageFilter::default() },
            ..everything()
        };
        let grouping = UsageGrouping { period: Some(period), ..UsageGrouping::default() };
        let rows = selection.report(&database, grouping).unwrap().rows.into_iter();
        rows.map(|row| format!("{} {}h {}", row.group.period.unwrap(), row.gpu_hours, row.tasks))
            .collect::<Vec<_>>()
    };
    assert_eq!(
        rows(UsagePeriod::Day, None, None),
        ["2026-02-28 1h 0", "2026-03-01 24h 0", "2026-03-02 2h 1"]
    );
    assert_eq!(rows(UsagePeriod::Week, None, None), ["2026-02-23 25h 0", "2026-03-02 2h 1"]);
    assert_eq!(rows(UsagePeriod::Month, None, Some(MARCH)), ["2026-02-01 1h 0"]);
    assert_eq!(rows(UsagePeriod::Month, Some(MARCH + HOUR), None), ["2026-03-01 25h 1"]);
}

#[test]
fn unmeasured_tasks_do_not_lower_the_percentages() {
    let (_directory, database) =
        database([task("a", 0), EndedTask { used: MeasuredUse::default(), ..task("a", 1) }]);
    let row = everything().report(&database, UsageGrouping::default()).unwrap().rows.remove(0);
    assert_eq!([row.cpu_hours, row.mem_gb_hours, row.gpu_hours], [8.0, 4.0, 2.0]);
    assert_eq!([row.cpu_percent, row.mem_percent, row.gpu_percent], [Some(50.0); 3]);
}

#[test]
fn job_is_oversized_only_if_no_task_needs_its_present_request() {
    let used = MeasuredUse { peak_mem_bytes: Some(100 << 20), ..MeasuredUse::default() };
    let idle = |job| EndedTask { used, ..task(job, 0) };
    let mut corrected = EndedTask { used, ..task("corrected", 1) };
    corrected.resources.mem = 128.0;
    let crashed = EndedTask { failed: true, ..idle("crashed") };
    let (_directory, database) =
        database([idle("idle"), idle("mixed"), task("mixed", 1), idle("corrected"), corrected, crashed]);
    let oversized = everything().report(&database, UsageGrouping::default()).unwrap().oversized;
    let found: Vec<_> = oversized.iter().map(|job| (job.job.as_str(), job.resource, job.used)).collect();
    assert_eq!(found, [("idle", MeasuredResource::Mem, 100.0)]);
}

#[test]
fn wrong_clock_expires_only_one_day_of_records() {
    let (_directory, database) = database([task("a", 0), task("b", 10), task("c", 100_000)]);
    database.expire(MARCH + HOUR + 5.0).unwrap();
    assert_eq!(jobs(&everything(), &database), ["b", "c"]);
    database.expire(2.0 * MARCH).unwrap();
    assert_eq!(jobs(&everything(), &database), ["c"]);
}

#[test]
fn size_limit_removes_the_oldest_records_with_a_warning() {
    let (_directory, mut database) = database((0..3000).map(|number| task("a", number)));
    let limit = database.bytes().unwrap() / 2;
    database.trim(limit).unwrap();
    assert!(database.bytes().unwrap() <= limit);
    let page = everything().page(&database, None).unwrap();
    assert_eq!(page.tasks.last().unwrap().index, 2999);
    assert!(page.warnings[0].contains("--accounting_max_size"));
    let filter = UsageFilter { since: Some(page.tasks[0].ended_at), ..UsageFilter::default() };
    assert!(RecordSelection { filter, ..everything() }.page(&database, None).unwrap().warnings.is_empty());
}

#[test]
fn flood_of_records_costs_no_other_team_its_history() {
    let (_directory, mut flooded) = database((10..6000).map(|number| task("a@eve", number)));
    let row = |number: u32, team: &str| {
        let row = json!({ "number": number, "job_number": number, "team": team, "ended_at": MARCH });
        ArchivedRow { revision: 1, document: row.to_string() }
    };
    let mut batch = RecordBatch { rows: vec![row(1, "bob"), row(2, "eve")], ..RecordBatch::default() };
    batch.coverage.complete = 1;
    // A record that arrives repeatedly counts once.
    batch.records = vec![NumberedTask { revision: 1, task: task("a@bob", 0) }; 8000];
    flooded.insert(&batch).unwrap();
    let limit = flooded.bytes().unwrap() / 2;
    flooded.trim(limit).unwrap();
    assert!(flooded.bytes().unwrap() <= limit);
    let (_other, mut follower) = database([]);
    follower.insert(&flooded.batch_after(0).unwrap()).unwrap();
    for database in [&flooded, &follower] {
        assert_eq!(database.rows_between(0, 1).unwrap(), [row(1, "bob")]);
        let page = |name: &str| {
            let subject = Subject { level: Some(Level::Framework), principal: Some(name.to_owned()) };
            RecordSelection { subject, ..everything() }.page(database, None).unwrap()
        };
        assert_eq!([page("bob").tasks.len(), page("bob").warnings.len()], [1, 0]);
        assert!(page("eve").warnings[0].contains("'eve'"));
    }
}
