//! Tests of the keys of a service.

use api::job_file::JobKind;

use super::*;

#[test]
fn a_plain_service_has_the_defaults_of_docker() {
    let fields = "name = 'web'\ntype = 'service'\nimage = 'nginx'\nnetwork = 'cluster'\nkill_grace = '10s'\n\
                  restart = {on = 'failure', attempts = 0}\n\
                  readiness = {from_image = true, optional = true, inherit = ['interval', 'timeout', 'retries'], \
                  interval = '30s', timeout = '30s', unready_interval = '2s', tolerated_failures = 2}\n\
                  runtime.docker_defaults = true";
    assert_eq!(job(""), expected(fields));
}

#[test]
fn commands_run_without_a_shell() {
    assert_eq!(job(r#"command: "serve 'a b' #c""#).args, ["serve", "a b", "#c"]);
    assert_eq!(
        job("entrypoint: sh -c, command: [a b]").command,
        expected("command = ['sh', '-c', 'a b']").command
    );
    assert_eq!(job("entrypoint: '', command: a").command, expected("command = ['a']").command);
}

#[test]
fn a_health_check_decides_readiness_and_never_kills() {
    let job = job("healthcheck: {test: [CMD, /probe, -q], interval: 1m30s, retries: 5}");
    let fields = "[readiness]\nprogram = ['/probe', '-q']\ninterval = '90s'\ntimeout = '30s'\n\
                  unready_interval = '2s'\ntolerated_failures = 4";
    assert_eq!(job.readiness, expected(fields).readiness);
    assert_eq!(job.health, None);
}

#[test]
fn dependencies_give_an_order_and_names() {
    let text = "
services:
  api: {image: a, links: ['db:sql'], depends_on: {migrate: {condition: service_completed_successfully}}}
  db: {image: a, container_name: shop_db, healthcheck: {test: 'true'}}
  migrate: {image: a, depends_on: {db: {condition: service_healthy}}}";
    let jobs = jobs(text);
    assert_eq!(jobs[0].after, expected("after = ['started:db', 'ok:migrate']").after);
    assert_eq!(jobs[1].discovery.aliases, ["shop_db", "sql"]);
    assert_eq!(jobs[2].kind(), JobKind::Batch);
}

#[test]
fn ports_are_published_no_wider_than_written() {
    for (written, port) in [
        ("'8080:80'", "{container_port = 80, service_port = 8080}"),
        ("'127.0.0.1:81:80'", "{container_port = 80, service_port = 81, loopback = true}"),
        (
            "{host_ip: '::1', published: 81, target: 80}",
            "{container_port = 80, service_port = 81, loopback = true}",
        ),
        ("'127.0.0.1::80'", ""),
        ("80", "{container_port = 80, on_host = true}"),
        ("'53:53', '53:53/udp'", "{container_port = 53, service_port = 53, protocol = 'udp,tcp'}"),
        ("'1-2:3-4'", "{container_port = 3, service_port = 1}, {container_port = 4, service_port = 2}"),
    ] {
        assert_eq!(job(&format!("ports: [{written}]")).ports, expected(&format!("ports = [{port}]")).ports);
    }
}

#[test]
fn resources_and_placement_are_translated() {
    let job =
        job("mem_limit: 67108864, deploy: {placement: {constraints: [node.labels.disk==ssd]}, resources: \
                   {limits: {cpus: '1.5'}, reservations: {devices: [{capabilities: [gpu], count: 2}]}}}");
    let wanted = expected(
        "resources = {mem = 64, gpus = 2}\nlimits = {mem = 64, cpus = 1.5}\nconstraints = ['disk == ssd']",
    );
    assert_eq!(job.resources, wanted.resources);
    assert_eq!(job.limits, wanted.limits);
    assert_eq!(job.constraints, wanted.constraints);
}

#[test]
fn the_extension_adds_fields_of_job_files() {
    let web = job("environment: [A=1], x-meseta: {env: {B: 2}, priority: 3, routes: {80: shop.example/api}}");
    let wanted = expected(
        "env = {A = '1', B = '2'}\nports = [{container_port = 80, route = {hosts = ['shop.example'], paths = ['/api']}}]",
    );
    assert_eq!(web.env, wanted.env);
    assert_eq!(web.ports, wanted.ports);
    assert_eq!(web.priority, 3);
    assert!(web.readiness.is_some());
    assert_eq!(job("restart: always, x-meseta: {schedule: '0 3 * * *'}").kind(), JobKind::Scheduled);
}

#[test]
fn services_share_a_built_image() {
    let text = "services: {a: {image: shop, build: {target: last, args: [SET]}}, b: {image: 'shop:latest'}}";
    let builds = load(text).unwrap().builds;
    assert_eq!(builds["b"].options, ["--target=last", "--build-arg=SET=shell"]);
}

#[test]
fn keys_that_are_not_honored_are_named() {
    assert_warned(&with_keys("logging: {driver: syslog}"), "'services.web.logging' has no effect");
    for (keys, problem) in [
        ("ports: ['10.0.0.1:80:80']", "ports' cannot be published only on 10.0.0.1"),
        ("ports: ['1-65535:1-65535']", "ports' has more than"),
        ("network_mode: 'service:vpn'", "network_mode' cannot be"),
        ("post_start: [{command: a}]", "post_start' is not supported"),
        ("depends_on: [db]", "depends_on.db' needs the service"),
        ("volumes: ['data:/data']", "volumes' uses 'data', which is not defined"),
        ("sysctls: [vm.swappiness=1]", "sysctls"),
        ("x-meseta: {shedule: {}}", "x-meseta.shedule' is invalid"),
        ("deploy: {x-meseta: {}}", "x-meseta' is in the wrong place"),
    ] {
        assert_refused(&with_keys(keys), problem);
    }
}

#[test]
fn a_service_without_a_network_has_no_ports_and_no_names() {
    let job = job("network_mode: none, ports: ['81:80'], container_name: other");
    assert_eq!(job.network.as_deref(), Some("none"));
    assert!(job.ports.is_empty() && job.discovery.aliases.is_empty());
}

#[test]
fn waiting_for_health_is_not_reduced_to_waiting_for_the_start() {
    let text = with_keys("depends_on: {db: {condition: service_healthy}}") + "  db: {image: a}";
    let checked: Vec<_> =
        jobs(&text).into_iter().filter(|job| !job.readiness.as_ref().unwrap().optional).collect();
    assert_eq!(checked.len(), 1);
    assert!(checked[0].name.as_str().ends_with("db"));
    assert!(checked[0].readiness.as_ref().unwrap().from_image);
    for disabled in ["disable: true", "test: [NONE]"] {
        let text = text.replace("image: a", &format!("image: a, healthcheck: {{{disabled}}}"));
        assert_refused(&text, "'services.web.depends_on.db.condition' needs the disabled 'healthcheck'");
    }
}

#[test]
fn healthcheck_of_the_image_applies_with_the_settings_that_the_file_leaves_open() {
    use api::job_file::ImageCheckSetting::{Retries, Timeout};
    let check = job("healthcheck: {interval: 5s}").readiness.unwrap();
    assert!(check.from_image && check.optional);
    assert_eq!(Vec::from_iter(check.inherit), [Timeout, Retries]);
    assert_eq!(job("healthcheck: {disable: true}").readiness, None);
}

#[test]
fn service_restarts_only_on_request() {
    assert_eq!(job("init: true").restart.attempts, Some(0));
    for keys in
        ["restart: on-failure", "deploy: {restart_policy: {delay: 1s}}", "x-meseta: {health: {command: a}}"]
    {
        assert_eq!(job(keys).restart.attempts, None, "{keys}");
    }
}

#[test]
fn images_that_cannot_start_are_named() {
    assert_refused("services: {a: {image: 'shop:$EMPTY'}}", "image' has the incomplete name 'shop:'");
}

#[test]
fn capabilities_for_the_network_of_the_host_get_a_remedy_of_compose() {
    assert_refused(&with_keys("network_mode: host, cap_add: [NET_RAW]"), "add 'privileged: true'");
}

#[test]
fn a_refusal_of_the_cluster_leads_back_to_the_keys() {
    let keys = "ports: ['80:80', '5050:81'], cap_add: [CHOWN, NET_ADMIN], \
                volumes: ['/srv/a:/a', '/etc/localtime:/etc/localtime:ro']";
    let hints = load(&with_keys(keys)).unwrap().hints;
    let grants = hints.explain("an administrator can allow it with 'meseta team add TEAM --ports=...'");
    assert_eq!(grants.len(), 3, "{grants:?}");
    assert!(grants[0].contains("'services.web.cap_add' needs the grant --capabilities=NET_ADMIN"));
    assert!(grants[1].contains("'services.web.ports' needs the grant --ports=80"));
    assert!(grants[2].contains("'services.web.volumes' needs the grant --host_paths=/srv/a"));
    assert_eq!(hints.explain("the service port 5050 belongs to 'a'").len(), 1);
    assert!(hints.explain("no master leads").is_empty());
}

#[test]
fn a_high_limit_of_processes_needs_no_grant() {
    assert!(job("ulimits: {nproc: 65535}").runtime.ulimits.is_empty());
    assert_warned(&with_keys("ulimits: {nproc: -1}"), "--cgroups_pids_limit");
    assert_eq!(job("ulimits: {nproc: 100}").runtime.ulimits["nproc"].hard, 100);
}

#[test]
fn global_mode_of_a_batch_job_is_refused() {
    assert_refused(&with_keys("deploy: {mode: global}, x-meseta: {type: batch}"), "cannot be 'global'");
}

#[test]
fn networks_become_segments() {
    let definitions =
        "networks: {front: , back: {internal: true}, proxy: {external: true}, bus: {name: events}}";
    for (networks, fields) in [
        ("[default]", ""),
        ("[back]", "segments = ['back'], internal = true"),
        ("[back, front]", "segments = ['back', 'front']"),
        ("[bus, default, proxy]", "segments = ['/events', 'default', '/proxy']"),
    ] {
        let job = jobs(&(with_keys(&format!("networks: {networks}")) + definitions)).remove(0);
        assert_eq!(job.network_access, expected(&format!("network_access = {{ {fields} }}")).network_access);
    }
    assert!(jobs(&(with_keys("") + "networks: {default: {internal: true}}"))[0].network_access.internal);
    assert_refused(&with_keys("networks: [typo]"), "uses 'typo', which is not defined");
}

#[test]
fn pull_policy_applies_to_all_services_with_that_image() {
    let all = jobs("services: {a: {image: x, pull_policy: always}, b: {image: 'x:latest'}, c: {image: z}}");
    assert_eq!(Vec::from_iter(all.iter().map(|job| job.force_pull)), [true, true, false]);
}
