"""Histories of a project. Each runs once with Docker Compose and once with Meseta, and notes what a user can observe."""

from systems import until

SCENARIOS = {}
VOLUME = "volumes: {data: {}, other: {}}"
DATA = "volumes: ['data:/data']"
ALWAYS = "pull_policy: always"
MIGRATION = f"{DATA}, command: [sh, -c, 'echo $$BUILD >>/data/runs']"
MIGRATED = f"{DATA}, depends_on: {{migrate: {{condition: service_completed_successfully}}}}"
SECRET = "secrets: {key: {file: key}}"
# Meseta gives an update ten minutes by default.
SHORT_UPDATE = "x-meseta: {update: {deadline: 20s}}"


def scenario(function):
    SCENARIOS[function.__name__] = function
    return function


def check(command):
    return {"Test": ["CMD-SHELL", command], "Interval": 10**9}


@scenario
def changed_file(project):
    project.describe(db="", api="environment: {A: one}")
    project.up()
    project.note_runs("first")
    project.describe(api="environment: [A=one]", db="")
    project.up()
    project.note_runs("other notation")
    project.describe(db="", api="environment: {A: two}", cache="")
    project.up()
    project.note_runs("changed")
    project.down()
    project.note_runs("down")


@scenario
def changed_variables(project):
    project.describe(db="", api="env_file: api.env", web="environment: ['A=${A:-none}']")
    for value in ["one", "two"]:
        project.write(".env", f"A={value}")
        project.write("api.env", f"B='{value} $A'\nC=\"${{A}} x\" # comment")
        project.up()
        project.note_runs(value)
        project.note_shell(f"values {value}", "api", "echo $A/$B/$C")


@scenario
def override_file(project):
    project.describe(db="", api="environment: {A: one, B: one}")
    project.write("compose.override.yaml", "services: {api: {environment: {B: two}}}")
    for label, source in [("both", ""), ("base", "-f compose.yaml")]:
        project.up(source=source)
        project.note_runs(label)
        project.note_shell(f"values {label}", "api", "echo $A $B")


@scenario
def invalid_change(project):
    project.describe(db="")
    project.up()
    project.note_runs("first")
    project.describe(db="environment: {A: b}", api="depends_on: [missing]")
    project.note("succeeds", project.try_up().returncode == 0)
    project.note_runs("afterwards")


@scenario
def removed_service(project):
    project.describe(db="", api="")
    project.up()
    project.describe(db="")
    project.note("warns", "orphans" in project.try_up().stderr)
    project.note_runs("orphan")
    project.up("--remove-orphans")
    project.note_runs("removed")


@scenario
def second_file(project):
    project.describe(db="command: site")
    project.describe("tools.yaml", tool="")
    project.up()
    project.note_runs("first")
    project.up(source="-f tools.yaml")
    project.note_runs("both")
    project.note_shell("reaches", "tool", "wget -qO- db")
    project.down(source="-f tools.yaml")
    project.note_runs("tool down")
    project.down("--remove-orphans", "-f tools.yaml")
    project.note_runs("all down")


@scenario
def volumes_of_second_file(project):
    project.describe(top=VOLUME, db=DATA)
    project.describe("test.yaml", top="volumes: {other: {}}", db="volumes: ['other:/data']")
    project.up()
    project.shell("db", "echo kept >/data/file")
    project.down("-v", "-f test.yaml")
    project.up()
    project.note_shell("data", "db", "cat /data/file")


@scenario
def second_copy(project):
    project.describe(top=VOLUME, db=DATA)
    project.up()
    project.note_runs("first")
    project.shell("db", "echo kept >/data/file")
    project.up(source="-p staging")
    project.down("-v", "-p staging")
    project.note_runs("afterwards")
    project.note_shell("data", "db", "cat /data/file")


@scenario
def profiles(project):
    project.describe(db="", debug="profiles: [debug]")
    project.up(source="--profile=debug")
    project.note_runs("enabled")
    project.up("--remove-orphans")
    project.note_runs("disabled")
    project.down()
    project.note_runs("down")
    project.down(source="--profile=debug")
    project.note_runs("down with the profile")


@scenario
def second_person(project):
    project.write("key", "secret")
    project.describe(top=f"{VOLUME}\n{SECRET}", db=f"{DATA}, secrets: [key]", api="user: app")
    project.up()
    project.note_runs("first")
    project.shell("db", "umask 77; echo ann >/data/file")
    project.hand_over()
    project.up()
    project.note_runs("unchanged")
    project.note("may enter", project.execute_as_person("db", "true").returncode == 0)
    project.describe(top=VOLUME, db=DATA, api="user: app")
    project.up()
    project.note_runs("changed")
    project.note_shell("data", "db", "echo ben >>/data/file; cat /data/file")


@scenario
def second_checkout(project):
    project.write("conf/file", "one")
    project.describe(db="", web="volumes: ['./conf:/conf:ro']")
    project.up()
    project.note_runs("first")
    project.hand_over(has_own_checkout=True)
    # Many systems let the group write to the files of a checkout.
    (project.directory / "conf/file").chmod(0o664)
    project.up()
    project.note_runs("second")


@scenario
def replicas(project):
    for step, count in enumerate([1, 3, 1]):
        project.describe(web=f"deploy: {{replicas: {count}}}")
        project.up()
        project.note(f"instances {step}", project.running())
        if count == 1:
            project.note_runs(f"run {step}")
        project.hand_over()


@scenario
def moved_tag(project):
    project.describe(app="")
    project.up()
    project.push("two")
    for label, flags in [("cached", ""), ("pulled", "--pull always"), ("again", "--pull always"), ("plain", "")]:
        project.up(flags)
        project.note_runs(label)
        project.note_shell(f"build {label}", "app", "echo $BUILD")
    project.down()
    project.up()
    project.note_shell("build after down", "app", "echo $BUILD")


@scenario
def pull_policy(project):
    project.describe(app=ALWAYS)
    for step, build in enumerate(["one", "one", "two", "one"]):
        project.push(build, omitted=["true"])
        project.up()
        project.note_runs(f"run {step}")
        project.note_shell(f"build {step}", "app", "echo $BUILD")
        project.hand_over()


@scenario
def shared_tag(project):
    project.describe(app=ALWAYS, worker="")
    for build in ["one", "two"]:
        project.push(build)
        project.up()
    project.note_shell("build", "worker", "echo $BUILD")


@scenario
def failed_pull(project):
    project.describe(app=ALWAYS)
    project.up()
    project.note_runs("first")
    project.registry.withdraw(project.name)
    project.note("succeeds", project.try_up().returncode == 0)
    project.note_runs("afterwards")


@scenario
def restart_after_push(project):
    project.describe(app=f"{ALWAYS}, restart: always")
    project.up()
    project.push("two")
    project.crash("app")
    project.note_shell("after a crash", "app", "echo $BUILD")
    project.control("restart", "app")
    project.note_shell("after a restart", "app", "echo $BUILD")


@scenario
def migration(project):
    project.describe(top=VOLUME, migrate=f"{MIGRATION}, {ALWAYS}", api=f"{MIGRATED}, {ALWAYS}")
    for label, build in [("first", "one"), ("new build", "two"), ("unchanged", "two")]:
        project.push(build)
        project.up()
        project.note_shell(label, "api", "xargs </data/runs")


@scenario
def failed_migration(project):
    project.describe(top=VOLUME, migrate="command: 'false'", api=MIGRATED)
    project.note("succeeds", project.try_up().returncode == 0)
    project.note_runs("failed")
    project.describe(top=VOLUME, migrate=MIGRATION, api=MIGRATED)
    project.up()
    project.note_runs("repaired")


@scenario
def crash(project):
    services = {"plain": "", "never": "restart: 'no'", "always": "restart: always", "once": "restart: 'on-failure:1'"}
    project.describe(**services)
    project.up()
    project.shell("always", "echo kept >/file")
    for service in services:
        project.note(f"{service} restarts", project.crash(service))
    project.note("once restarts again", project.crash("once"))
    project.note_shell("files", "always", "cat /file || echo lost")
    project.read_reports("always")
    project.up()
    project.note_runs("next up")


@scenario
def stop_and_start(project):
    project.describe(db="", api="depends_on: [db]")
    project.up()
    project.note_runs("first")
    project.shell("db", "echo kept >/file")
    project.control("stop", "db")
    project.note_runs("stopped")
    project.up()
    project.note_runs("started")
    project.note_shell("files", "db", "cat /file || echo lost")


@scenario
def stop_order(project):
    trap = "command: [sh, -c, 'trap \"echo {0} >>/data/stops; exit\" {1}; serve & wait']"
    api = f"{DATA}, depends_on: [db], stop_signal: SIGUSR1, {trap.format('api', 'USR1')}"
    project.describe(top=VOLUME, db=f"{DATA}, {trap.format('db', 'TERM')}", api=api)
    project.up()
    project.note_runs("first")
    project.down()
    project.up()
    project.note_shell("order", "db", "cat /data/stops")


@scenario
def changed_dependency(project):
    follower = "depends_on: {db: {condition: service_started, restart: true}}"
    for value in ["one", "two"]:
        project.describe(db=f"environment: [A={value}]", api="depends_on: [db]", worker=follower)
        project.up()
        project.note_runs(value)


@scenario
def healthy_dependency(project):
    project.push("one", Healthcheck=check("test -e /data/ready"))
    db = f"{DATA}, command: [sh, -c, 'sleep 2; touch /data/ready; exec serve'], healthcheck: {{retries: 100}}"
    api = f"{DATA}, command: [sh, -c, 'ls /data >/seen; exec serve'], depends_on: {{db: {{condition: service_healthy}}}}"
    project.describe(top=VOLUME, db=db, api=api)
    project.up()
    project.note_runs("first")
    project.note_shell("seen", "api", "cat /seen")


@scenario
def dependency_without_a_check(project):
    project.describe(db=SHORT_UPDATE, api="depends_on: {db: {condition: service_healthy}}")
    project.note("succeeds", project.try_up().returncode == 0)
    project.describe(db="healthcheck: {test: 'true', interval: 1s}", api="depends_on: {db: {condition: service_healthy}}")
    project.up()
    project.note_runs("repaired")


@scenario
def broken_release(project):
    project.describe(web=f"{ALWAYS}, ports: ['{project.port}:80'], {SHORT_UPDATE}")
    project.push("one", Cmd=["site"], Healthcheck=check("wget -qO- 127.0.0.1"))
    project.up()
    project.note("first page", until(project.fetch))
    project.push("two", Healthcheck=check("wget -qO- 127.0.0.1"))
    project.note("succeeds", project.try_up().returncode == 0)
    project.note("page", project.fetch())
    project.push("three", Cmd=["site"], Healthcheck=check("wget -qO- 127.0.0.1"))
    project.up()
    project.note("repaired page", until(project.fetch))


@scenario
def replaced_healthcheck(project):
    project.push("one", Healthcheck=check("false"))
    project.describe(a="healthcheck: {disable: true}", b="healthcheck: {test: [NONE]}", c="healthcheck: {test: 'true'}")
    project.note("succeeds", project.try_up().returncode == 0)


@scenario
def timing_of_healthcheck(project):
    project.push("one", Healthcheck=check("sleep 2") | {"Timeout": 10**8})
    for label, keys in [("of the file", "healthcheck: {timeout: 1m}"), ("of the image", SHORT_UPDATE)]:
        project.describe(web=keys)
        project.note(f"succeeds with the timeout {label}", project.try_up().returncode == 0)


@scenario
def unhealthy_service(project):
    project.push("one", Cmd=["site"], Healthcheck=check("false"))
    project.describe(web=f"ports: ['{project.port}:80'], {SHORT_UPDATE}")
    project.note("succeeds", project.try_up().returncode == 0)
    project.note_runs("afterwards")
    project.note("page", project.fetch())


def follow_data(project, keys, top=VOLUME):
    """Notes whether a file in /data survives an update, `down`, and `down -v`."""
    project.describe(top=top, db=keys)
    project.up()
    project.describe(top=top, db=f"environment: [A=b], {keys}")
    for label, flags in [("update", None), ("down", ""), ("down -v", "-v")]:
        project.shell("db", "mkdir -p /data; echo kept >/data/file")
        if flags is not None:
            project.down(flags)
        project.up()
        project.note_shell(label, "db", "cat /data/file || echo lost")


@scenario
def named_volume(project):
    follow_data(project, DATA)


@scenario
def volume_with_a_name(project):
    follow_data(project, DATA, "volumes: {data: {name: common}}")


@scenario
def anonymous_volume(project):
    follow_data(project, "volumes: [/data]")


@scenario
def volume_of_the_image(project):
    project.push("one", Volumes={"/data": {}})
    follow_data(project, "")
    project.read_reports("db")


@scenario
def mounted_directory(project):
    follow_data(project, "volumes: ['./data:/data']")
    project.note("is local", (project.directory / "data/file").exists())


@scenario
def renamed_service(project):
    keys = f"command: site, volumes: ['data:/seeded'], ports: ['{project.port}:80']"
    project.describe(top=VOLUME, old=keys)
    project.up()
    project.shell("old", "echo kept >>/seeded/file")
    project.describe(top=VOLUME, new=keys)
    project.note("succeeds", project.try_up().returncode == 0)
    project.up("--remove-orphans")
    project.note_runs("afterwards")
    project.note_shell("data", "new", "cat /seeded/file")


@scenario
def edited_files(project):
    project.describe(top=SECRET, web="volumes: ['./conf:/conf:ro']", api="secrets: [key]")
    for value in ["one", "two"]:
        project.write("conf/file", value)
        project.write("key", value)
        project.up()
        project.note_runs(value)
        project.note_shell(f"file {value}", "web", "cat /conf/file")
        project.note_shell(f"secret {value}", "api", "cat /run/secrets/key")


@scenario
def networks(project):
    db = "command: site, networks: {back: {aliases: [store]}}"
    project.describe(top="networks: {back: {}}", db=db, api="networks: [back, default]", web="")
    project.up()
    project.note_runs("first")
    for name in ["db", "store", "networks-db-1"]:
        project.note_shell(name, "api", f"timeout 20 wget -qO- {name} || echo none")
    project.note_shell("other network", "web", "timeout 5 wget -qO- db || echo none")


@scenario
def process(project):
    limits = "ulimits: {nofile: {soft: 100, hard: 200}}, read_only: true, tmpfs: /scratch"
    project.describe(root="", app=f"user: app, group_add: ['77'], working_dir: /work, hostname: box, {limits}")
    project.up()
    project.note_runs("first")
    for service in ["root", "app"]:
        project.note_shell(f"{service} identity", service, "grep -E '^(Uid|Gid|Umask)' /proc/1/status; id -G | xargs -n1 | sort")
        project.note_shell(f"{service} place", service, "readlink /proc/1/cwd; xargs -0n1 </proc/1/environ | grep ^HOME=")
        project.note_shell(f"{service} writes", service, "touch /tmp/a /scratch/a; ls /tmp/a /scratch/a | xargs")
    project.note_shell("settings", "app", "hostname; grep 'open files' /proc/1/limits")
    project.note_shell("capabilities", "root", "awk '/CapEff/ {print $2}' /proc/1/status")
    project.note_shell("no new privileges", "root", "awk '/NoNewPrivs/ {print $2}' /proc/1/status")
    project.note_shell("variables", "root", "xargs -0n1 </proc/1/environ | sed 's/[=_].*//' | sort -u | xargs")
