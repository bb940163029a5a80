//! Tests of variables, and of projects with several files.

use super::*;

#[test]
fn variables_are_substituted() {
    for (written, value) in [
        ("$SET/${SET}x", "shell/shellx"),
        ("${EMPTY:-a}|${EMPTY-a}|${UNSET-a}", "a||a"),
        ("${SET:+a}|${EMPTY:+a}|${EMPTY+a}", "a||a"),
        ("${UNSET:-${EMPTY:-{é}}}", "{é}"),
        ("${SET:-${UNSET:?unused}}", "shell"),
        ("$$SET $1 $(date) $", "$SET $1 $(date) $"),
        ("$COMPOSE_PROJECT_NAME", "myshop"),
    ] {
        let found = &job(&format!("environment: {{A: '{written}'}}")).env["A"];
        assert_eq!(protocol::private_text::marked(found).unwrap_or(found), value);
    }
    assert_warned(&with_keys("user: '$U:$G'"), "the variable U is not set");
    assert_refused(&with_keys("user: '${U:?choose}'"), "U is required (choose)");
    assert_refused(&with_keys("user: '${U'"), "lacks its '}'");
}

#[test]
fn files_of_variables_follow_the_rules_of_compose() {
    let files = r#"=== .env
SET=file
DOT=dot
=== web.env
# A comment.
export A=two words # and a comment
B='$SET#'
C="${A:-x}\n\$
end"
D=file"#;
    let keys = "env_file: [web.env, {path: none, required: false}], environment: [D=1, SET, DOT, UNSET]";
    let env = r#"env = {A = '!two words', B = '!$SET#', C = "!two words\n$\nend", D = '1', SET = '!shell', DOT = '!dot'}"#;
    assert_eq!(jobs(&(with_keys(keys) + files))[0].env, expected(&env.replace('!', "meseta-private:")).env);
}

#[test]
fn texts_with_the_value_of_a_variable_are_private() {
    let keys = "environment: ['A=x$SET', 'B=${UNSET:-b}', 'NVIDIA_X=$SET'], command: 'serve --key \"a $SET\" $$V', \
                healthcheck: {test: [CMD, ping, '-p$SET']}, x-meseta: {env: {C: $SET}, labels: {command: $SET}}";
    let web = job(keys);
    let fields = "env = {A = '!xshell', B = 'b', C = '!shell', NVIDIA_X = '!shell'}\nlabels.command = 'shell'\n\
                  args = ['serve', '--key', '!a shell', '$V']\nreadiness.program = ['ping', '!-pshell']";
    let wanted = expected(&fields.replace('!', "meseta-private:"));
    assert_eq!((&web.env, &web.args, &web.labels), (&wanted.env, &wanted.args, &wanted.labels));
    assert_eq!(web.readiness.unwrap().program, wanted.readiness.unwrap().program);
    let text = with_keys("environment: {A: a}")
        + "=== compose.override.yaml\nservices: {web: {environment: {A: $SET}}}";
    assert_eq!(jobs(&text)[0].env["A"], "meseta-private:shell");
}

#[test]
fn an_override_file_merges_replaces_and_resets() {
    let text = "
x-base: &base {image: nginx, user: a, command: [a, b]}
services:
  web: {<<: *base, environment: [A=1, B=1], ports: ['80:80'], dns: 1.1.1.1, volumes: ['/a:/x:ro']}
=== compose.override.yml
services:
  web:
    environment: {B: 2}
    command: [
      c
    ]
    ports: ['80:80', '81:81']
    dns: !override [8.8.8.8]
    user: !reset
    volumes: ['/b:/x/:ro']";
    let keys =
        "environment: [A=1, B=2], command: c, ports: ['80:80', '81:81'], dns: 8.8.8.8, volumes: ['/b:/x:ro']";
    assert_eq!(jobs(text), [job(keys)]);
}

#[test]
fn extended_and_included_files_have_their_own_directories() {
    let text = "
include: [db/compose.yaml]
services:
  web: {extends: {file: base/all.yaml, service: b}}
=== base/all.yaml
services: {a: {image: nginx, env_file: a.env}, b: {extends: a}}
=== base/a.env
A=1
=== db/compose.yaml
services: {db: {image: 'postgres:$TAG'}}
=== db/.env
TAG=15";
    let jobs = jobs(text);
    assert_eq!(jobs[0].image.as_deref(), Some("postgres:15"));
    assert_eq!(jobs[1].env["A"], "meseta-private:1");
}

#[test]
fn profiles_select_services() {
    let text = "services: {a: {image: a}, b: {image: b, profiles: [debug]}}";
    assert_eq!(jobs(text).len(), 1);
    assert_eq!(jobs(&format!("{text}\n=== .env\nCOMPOSE_PROFILES=debug")).len(), 2);
}

#[test]
fn all_problems_are_reported_with_their_lines() {
    let text = "services:\n  a:\n    image: a\n    enviroment: []\n    deploy:\n      replicas: many\n      color: red";
    let problems = load(text).err().unwrap().problems;
    assert_eq!(problems.iter().map(|problem| problem.line).collect::<Vec<_>>(), [4, 6, 7]);
    assert!(problems[0].message.ends_with("did you mean 'environment'?"));
}

#[test]
fn cycles_and_explosive_files_are_refused() {
    assert_refused("include: [compose.yaml, compose.yaml]", "leads back to itself");
    assert_refused(&with_keys("extends: web"), "leads back to itself");
    assert_refused("a: &a [*a]", "invalid YAML");
    assert_refused(&"[".repeat(10_000), "invalid YAML");
    assert_refused(&with_keys("env_file: /dev/zero"), "too large");
    assert_refused(&format!("a: 1\n=== .env\nA=aaaa\n{}", "A=$A$A\n".repeat(60)), "too large");
    let mut aliases = format!("a0: &a0 {}\n", "a".repeat(10_000));
    for level in 1..25 {
        aliases += &format!("a{level}: &a{level} [*a{0}, *a{0}]\n", level - 1);
    }
    assert_refused(&aliases, "expands to more than");
}

#[test]
fn secrets_that_only_the_extension_uses_are_stored() {
    let service = super::with_keys(
        "x-meseta: {secrets: {A: key, B: of_team}, routes: {80: {hosts: [a.b], certificate: 'secret:tls'}}}",
    );
    let text = service + "secrets: {key: {content: a}, tls: {content: b}, unused: {content: c}}";
    let names: Vec<String> = load(&text).unwrap().application.secrets.into_keys().collect();
    assert_eq!(names, ["key", "tls"]);
}

#[test]
fn build_reads_no_file_or_variable_unnoticed() {
    let reads =
        load(&with_keys("build: {context: ., dockerfile: /a, ssh: ['default=', 'id=/b']}")).unwrap().reads;
    assert!(reads.variables.contains("SSH_AUTH_SOCK"));
    assert!(["/a", "/b"].iter().all(|path| reads.paths.contains(std::path::Path::new(path))), "{reads:?}");
    let of_image =
        load(&with_keys("build: {context: ., additional_contexts: {a: 'oci-layout:///c:1'}}")).unwrap();
    assert!(of_image.reads.paths.contains(std::path::Path::new("/c")));
    let with_option = with_keys("build: {context: ., secrets: [a]}") + "secrets: {a: {file: '/x,src=/key'}}";
    let contexts = ["file:///home/repository.git#main", "/tmp/a://../../home", "docker-image://../../home"];
    for text in
        contexts.map(|context| with_keys(&format!("build: '{context}'"))).into_iter().chain([with_option])
    {
        assert!(load(&text).is_err(), "{text}");
    }
}
