//! Tests of application files.

use super::{Application, ApplicationError, ApplicationFiles, ApplicationText};
use crate::job_file::{CommandLine, JobKind};

const SHOP: &str = r#"
name = "shop"
variables = { count = 2, c = "unused", tag = { required = true } }
secrets.password = { env = "PASSWORD" }
[jobs.api]
image = "api:${var.tag}"
command = "serve $PORT ${HOME} $$ $${var.tag}"
instances = "${var.count}"
env = { COUNT = "${var.count}" }
secrets = { OWN = "password", OTHER = "mail" }
after = ["db", "ok:outside"]
ports = [{ name = "http" }]
files = [{ path = "a.conf", content = "{{ var.count }}", template = true }]
[jobs.db]
image = "postgres"
network = "host"
"#;

fn read(texts: &[&str], tag: Option<&str>) -> Result<Application, ApplicationError> {
    let files = texts.iter().map(|text| ApplicationText { path: "a.toml".into(), text: (*text).into() });
    let values = tag.map(|tag| ("tag".to_owned(), tag.to_owned())).into_iter().collect();
    ApplicationFiles::read(files.collect(), values)?.application()
}

#[test]
fn jobs_get_whole_names_variables_and_the_network() {
    let jobs = read(&[SHOP], Some("1.10")).unwrap().qualified_jobs().unwrap();
    assert_eq!(jobs[0].name, "shop/db");
    assert_eq!(jobs[0].network.as_deref(), Some("host"));
    let api = &jobs[1];
    assert_eq!(api.kind(), JobKind::Service);
    assert_eq!(api.image.as_deref(), Some("api:1.10"));
    assert_eq!(api.command, Some(CommandLine::Shell("serve $PORT ${HOME} $$ ${var.tag}".into())));
    assert_eq!(api.instances, Some(2));
    assert_eq!(api.env["COUNT"], "2");
    assert_eq!(Vec::from_iter(api.secrets.values()), ["mail", "shop/password"]);
    assert_eq!(Vec::from_iter(api.after.iter().map(ToString::to_string)), ["shop/db", "ok:outside"]);
    assert_eq!(api.network.as_deref(), Some("cluster"));
    assert_eq!(api.ports[0].container_port, Some(8080));
    assert_eq!(Vec::from_iter(api.files[0].variables.keys()), ["count"]);
}

#[test]
fn later_file_merges_tables_and_replaces_lists() {
    let later =
        "variables.tag = 'x'\nsecrets.password.file = 'p'\njobs.api = { env.MODE = 'test', after = [] }";
    let application = read(&[SHOP, later], None).unwrap();
    assert_eq!(application.jobs[0].env.len(), 2);
    assert!(application.jobs[0].after.is_empty());
}

#[test]
fn written_application_is_read_as_the_same() {
    let application = read(&[SHOP], Some("1")).unwrap();
    assert_eq!(read(&[&application.to_toml().unwrap()], None).unwrap(), application);
}

#[test]
fn mistakes_name_their_place_and_the_remedy() {
    for (text, tag, expected) in [
        ("variables.tag.required = true", None, "line 2: the variable 'tag' is required: set it with --var"),
        ("jobs.a.command = 'x'", Some("1"), "has no variable 'tag'"),
        ("[jobs.a]\ncommand = '${var.x}'", None, "line 3: the variable 'x' is not declared"),
        ("jobs.a.command = '${var.x'", None, "closing brace"),
        ("[jobs.a]\nreplicas = 3", None, "line 3: unknown field 'replicas': use 'instances'"),
        ("jobs.a.name = 'b'", None, "sets 'name' for its jobs"),
        ("jobs.a.instances = 1", None, "the job 'a' is invalid: 'command' is missing"),
        ("jobs.a.after = ['b']\njobs.b.after = ['a']", None, "a, b cannot start"),
        ("command = 'x'", None, "use 'meseta submit'"),
        ("secrets.a = 'x'", None, "write { file"),
        ("[jobs]", None, "needs 1 to"),
    ] {
        let result = read(&[&format!("name = 'shop'\n{text}")], tag).and_then(|one| one.qualified_jobs());
        let message = result.unwrap_err().to_string();
        assert!(message.contains(expected), "{text}: {message}");
    }
}

#[test]
fn private_variable_marks_the_texts_that_can_be_private() {
    let text = "name = 'shop'\nvariables.tag = ''\n[jobs.api]\nimage = 'api:${var.tag}'\nlabels.command = '${var.tag}'\n\
        command = ['serve', '--key=${var.tag}']\nenv.KEY = '${var.tag}'\n\
        files = [{ path = 'a', content = '{{ var.tag }}', template = true }]";
    let job = read(&[text], Some("meseta-private:7")).unwrap().qualified_jobs().unwrap().remove(0);
    assert_eq!((job.image.as_deref(), job.labels["command"].as_str()), (Some("api:7"), "7"));
    assert_eq!(
        Vec::from_iter(job.draft().private_places().filter(|text| text.contains('7'))),
        ["meseta-private:7", "meseta-private:--key=7", "meseta-private:7"]
    );
}
