//! Compares the manual with the real program: see `docs/internals/testing.md`.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use manual::page::MarkdownPage;
use manual::reference;
use manual::walkthrough::Walkthrough;

use crate::support::{LocalCluster, Meseta, get, installed_client, wait_until};

const PROGRAM: &str = env!("CARGO_BIN_EXE_meseta");

fn follow(page: &str) {
    Walkthrough::new(&MarkdownPage::read(page).unwrap()).unwrap().run(Path::new(PROGRAM)).unwrap();
}

#[test]
#[ignore = "system test: needs root for its sandbox, and Python"]
fn readme_works_as_written() {
    follow("README.md");
}

#[test]
#[ignore = "system test: needs root for its sandbox, Python, curl and slirp4netns"]
fn developer_tutorial_works_as_written() {
    follow("docs/tutorials/developer.md");
}

#[test]
#[ignore = "system test: needs root, buildah, HAProxy, PostgreSQL and psycopg2"]
fn application_tutorial_works_as_written() {
    follow_after("docs/tutorials/application.md", "cd ../examples/shop".to_owned());
}

#[test]
#[ignore = "nightly test: needs root, buildah, HAProxy, PostgreSQL and psycopg2"]
fn shop_on_three_hosts_loses_no_request_to_drains_new_secrets_or_crashes() {
    run_drill("python3 /tmp/sandbox/shop_drill.py");
}

#[test]
#[ignore = "nightly test: needs root, nft, buildah, PostgreSQL and psycopg2"]
fn killed_agents_leave_nothing_in_the_network_and_delay_no_withdrawal() {
    run_drill("python3 /tmp/sandbox/crash_drill.py $RANDOM");
}

#[test]
#[ignore = "nightly test: needs root, HAProxy, PyTorch and a language model"]
fn served_model_streams_through_an_update_wakes_up_and_is_downloaded_once() {
    let model = installed_client("research").join("SmolLM2-135M-Instruct").canonicalize().unwrap();
    run_lab_drill(&format!("serve {}", model.display()));
}

#[test]
#[ignore = "nightly test: needs root and PyTorch"]
fn elastic_training_shrinks_for_other_work_and_grows_again() {
    run_lab_drill("elastic");
}

#[test]
#[ignore = "nightly test: needs root and PyTorch"]
fn gang_whose_rank_hangs_resumes_from_its_checkpoint() {
    run_lab_drill("hang");
}

fn run_lab_drill(arguments: &str) {
    let tools = installed_client("research").join("env/bin").canonicalize().unwrap();
    run_drill(&format!("PATH={}:$PATH python3 /tmp/sandbox/lab_drill.py {arguments}", tools.display()));
}

fn run_drill(script: &str) {
    let mut sandbox = Command::new(manual::root().join("xtask/manual/sandbox/run.sh"));
    sandbox.args([PROGRAM, script, "root"]);
    assert!(sandbox.status().unwrap().success());
}

#[test]
#[ignore = "system test: needs root for its sandbox, and Python"]
fn researcher_tutorial_works_as_written() {
    follow("docs/tutorials/researcher.md");
}

#[test]
#[ignore = "nightly test: needs PyTorch, and root for its sandbox"]
fn training_tutorial_works_as_written() {
    let tools = installed_client("research").join("env/bin").canonicalize().unwrap();
    let preparation = format!("PATH={}:$PATH; cp ../examples/training/train.py .", tools.display());
    follow_after("docs/tutorials/training.md", preparation);
}

#[test]
#[ignore = "system test: needs root, buildah and PostgreSQL for its sandbox, and Python"]
fn python_actors_tutorial_works_as_written() {
    let tools = installed_client("python").join("bin").canonicalize().unwrap();
    let package = manual::root().join("python/src");
    let variables = format!("PATH={}:$PATH PYTHONPATH={}", tools.display(), package.display());
    follow_after("docs/tutorials/python-actors.md", format!("export {variables} PYTHONDONTWRITEBYTECODE=1"));
}

#[test]
#[ignore = "nightly test: needs root, Docker, iptables, dpkg, systemd-analyze and nginx"]
fn usual_setups_of_mesos_work_as_written() {
    // The sandbox shows the program's directory as /tmp/built.
    let packages = tempfile::tempdir_in(Path::new(PROGRAM).parent().unwrap()).unwrap();
    for kind in ["deb", "image"] {
        let mut build = Command::new(manual::root().join(format!("packaging/build-{kind}.sh")));
        assert!(
            build
                .arg(packages.path())
                .arg(PROGRAM)
                .env("MESETA_COMPRESSION", "1")
                .status()
                .unwrap()
                .success()
        );
    }
    let name = packages.path().file_name().unwrap().display();
    follow_after("docs/mesos/setups.md", format!(". /tmp/sandbox/docker_host.sh /tmp/built/{name}"));
}

/// Runs the commands of a page after further ones, which replace the reader's downloads.
#[expect(clippy::print_stdout, reason = "the transcript helps to update the page")]
fn follow_after(path: &str, preparation: String) {
    let page = MarkdownPage::read(path).unwrap();
    println!("{}", Walkthrough::new(&page).unwrap().after(preparation).run(Path::new(PROGRAM)).unwrap());
}

#[test]
#[ignore = "system test: needs root for its sandbox, and curl"]
fn operator_tutorial_works_as_written() {
    follow("docs/tutorials/operator.md");
}

#[test]
#[ignore = "system test: needs root for its sandbox, and the built examples"]
fn framework_tutorial_works_as_written() {
    follow("docs/tutorials/framework.md");
}

#[test]
#[ignore = "system test: needs root for its sandbox, and the built examples"]
fn tutorial_for_rust_actors_works_as_written() {
    follow("docs/tutorials/actors.md");
}

#[test]
#[ignore = "system test: needs root for its sandbox, and the built examples"]
fn tutorial_for_a_bank_works_as_written() {
    follow("docs/tutorials/bank.md");
}

#[test]
#[ignore = "system test: needs mdBook"]
fn site_builds_without_warnings_or_broken_links() {
    let directory = tempfile::tempdir().unwrap();
    let site = manual::site::build(&installed_client("mdbook").join("mdbook"), directory.path()).unwrap();
    assert!(site.join("repository/CONTRIBUTING.html").exists());
    let mut pages = manual::files(&site).unwrap();
    pages.retain(|path| path.extension().is_some_and(|extension| extension == "html"));
    for page in pages {
        let html = manual::read(&page).unwrap();
        let starts = html.split("<a href=\"").skip(1).chain(html.split("<img src=\"").skip(1));
        for address in
            starts.map(|rest| rest.split('"').next().unwrap()).filter(|address| !address.contains(':'))
        {
            let (file, anchor) = address.split_once('#').unwrap_or((address, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            assert!(target.is_file(), "{page:?} links to {address}");
            let has_anchor =
                anchor.is_empty() || manual::read(target).unwrap().contains(&format!("id=\"{anchor}\""));
            assert!(has_anchor, "{page:?} links to {address}");
        }
    }
}

/// Reports whether users can see a line of the program's sources. The comments of flags are checked in the reference.
fn is_shown_to_users(path: &str, line: &str) -> bool {
    let is_tool = ["bench/", "fuzz/", "integration/", "xtask/"].iter().any(|start| path.starts_with(start));
    let is_program =
        (path.contains("/src/") || path.starts_with("web/")) && !is_tool && !path.contains("tests");
    let is_message = path.ends_with(".rs") || path.ends_with(".js") || path.ends_with(".toml");
    let is_code = !line.trim_start().starts_with("//") && !line.contains("include_str!");
    (is_program && is_message && is_code) || path == "docs/reference/commands.md"
}

#[test]
fn messages_name_only_pages_that_the_program_can_show() {
    let mut topics = BTreeSet::new();
    for file in manual::files("").unwrap() {
        let path = file.to_str().unwrap();
        if ![".rs", ".js", ".md", ".toml"].iter().any(|end| path.ends_with(end)) {
            continue;
        }
        let is_page = path.ends_with(".md");
        let text = manual::read(&file).unwrap();
        for line in text.lines().filter(|line| line.contains("docs/") || line.contains("meseta help ")) {
            let is_shown = is_shown_to_users(path, line);
            let names_file = line.split("docs/").skip(1).any(|rest| rest.starts_with(char::is_alphabetic));
            assert!(
                !(is_shown && names_file),
                "{path}: write 'meseta help PAGE', because users have no docs/: {line}"
            );
            for rest in line.split("meseta help ").skip(1).filter(|_| is_shown || is_page) {
                let words = rest.split(['\'', '`']).next().unwrap().split(' ');
                let topic = words.take_while(|word| word.starts_with(char::is_lowercase));
                topics.insert(Vec::from_iter(topic.map(str::to_owned)));
            }
        }
    }
    assert!(topics.len() > 10, "{topics:?}");
    for topic in topics {
        let output = Command::new(PROGRAM).arg("help").args(&topic).current_dir("/").output().unwrap();
        assert!(output.status.success() && !output.stdout.is_empty(), "{topic:?}: {output:?}");
    }
}

#[test]
fn reference_of_commands_is_current() {
    let output = Command::new(PROGRAM).args(["man", "--markdown"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    reference::check("commands.md", &String::from_utf8(output.stdout).unwrap()).unwrap();
}

#[test]
fn reference_of_job_file_and_api_is_current() {
    reference::check("job-file.md", &reference::job_file().unwrap()).unwrap();
    reference::check("api.md", &reference::api().unwrap()).unwrap();
}

/// A name in the reference of metrics, in which one `*` stands for any text.
struct DocumentedMetric<'a> {
    pattern: &'a str,
    kind: &'a str,
}

impl DocumentedMetric<'_> {
    /// Whether this describes a line of `/metrics` such as `# TYPE master_elected gauge`.
    fn describes(&self, line: &str) -> bool {
        let expected = format!("# TYPE {} {}", self.pattern, self.kind);
        expected
            .split_once('*')
            .map_or(line == expected, |(start, end)| line.starts_with(start) && line.ends_with(end))
    }
}

fn documented_metrics(text: &str) -> Vec<DocumentedMetric<'_>> {
    let mut metrics = Vec::new();
    for row in text.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split(" | ").collect();
        let patterns = cells[0].split('`').skip(1).step_by(2);
        metrics.extend(patterns.map(|pattern| DocumentedMetric { pattern, kind: cells[1] }));
    }
    metrics
}

#[test]
fn reference_of_metrics_is_current() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = LocalCluster::start(directory.path());
    let agents = get(&cluster.address, "/slaves");
    let agent = agents.split_once("slave(1)@").unwrap().1.split('"').next().unwrap();
    let succeed = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(
            Meseta::start_with(&words, &[("MESOS_MASTER", &cluster.address)]).wait().0.success(),
            "{line}"
        );
    };
    succeed("submit --name=web --instances=1 -- sleep 600");
    succeed("submit --name=batch -- sleep 600");
    succeed("submit --name=report --cron=@yearly -- true");
    succeed("team notify add chat secret:url");
    let scrape = || get(&cluster.address, "/metrics") + &get(agent, "/metrics");

    let page = manual::read("docs/reference/metrics.md").unwrap();
    let usual = page.split_once("## Metrics that only some clusters report").unwrap().0;
    let mut served = scrape();
    for metric in documented_metrics(usual) {
        if !served.lines().any(|line| metric.describes(line)) {
            wait_until(metric.pattern, || scrape().lines().any(|line| metric.describes(line)));
            served = scrape();
        }
    }
    succeed("stop web --wait");
    succeed("stop batch --wait");

    served += &scrape();
    let documented = documented_metrics(&page);
    let mut missing: Vec<&str> = served.lines().filter(|line| line.starts_with("# TYPE ")).collect();
    missing.retain(|line| !documented.iter().any(|metric| metric.describes(line)));
    assert!(missing.is_empty(), "add these to docs/reference/metrics.md: {missing:#?}");
}
