"""Two equal sites, one with Slurm and one with Meseta. As a program, it runs scenarios on one of them.

Each site has its own mounts, network and processes. Both therefore use the same paths, ports and users, and leave nothing behind.
"""
import glob
import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import manual

HERE = Path(__file__).resolve().parent
ROOT = Path("/run/site")
NODES = ["n1", "n2", "n3"]
# The user's right in the team of each account.
ACCOUNTS = {"lab": "deploy", "project_4650": "charge"}
QOS = "debug priority=5 max_time=10m max_nodes=1 max_cpus=1 user_running_jobs=1 user_submitted_jobs=3; owners teams=project_4650 user_cpus=1"
USER_ID = 61001
SECOND_GROUP_ID = 61002
# Both sites number their jobs from here on, so that the numbers can be recognized in any text.
FIRST_JOB = 77000
PATIENCE_SECS = 240
ENVIRONMENT = {"PATH": f"{ROOT}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": str(ROOT)}


def run(script):
    subprocess.run(["bash", "-ec", script], env=ENVIRONMENT, check=True, stdout=subprocess.DEVNULL)


def wait_for(script):
    deadline = time.monotonic() + PATIENCE_SECS
    while subprocess.run(["bash", "-c", script], env=ENVIRONMENT, capture_output=True).returncode != 0:
        if time.monotonic() > deadline:
            logs = "".join(f"\n{log}:\n{log.read_text()[-1500:]}" for log in ROOT.glob("*.log"))
            raise TimeoutError(script + logs)
        time.sleep(0.1)


def start(host, command):
    with open(ROOT / f"{host}.log", "ab") as log:
        words = ["unshare", "--uts", "sh", "-c", f"hostname {host}; exec {command}"]
        return subprocess.Popen(words, cwd=ROOT, env=ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def prepare_host():
    os.umask(0o022)
    run(f"""mount -t tmpfs -o mode=755 tmpfs /run; mkdir -p {ROOT}/bin {ROOT}/home {ROOT}/small; hostname login
        mount -t tmpfs -o size=64k tmpfs {ROOT}/small
        ip link set lo up; ip link add lan type bridge; ip addr add 10.99.0.1/24 dev lan; ip link set lan up""")
    additions = {
        "passwd": f"ada:x:{USER_ID}:{USER_ID}::{ROOT}/home:/bin/bash\n",
        "group": f"ada:x:{USER_ID}:\nchemists:x:{SECOND_GROUP_ID}:ada\n",
        "hosts": "127.0.0.1 login\n" + "".join(f"127.0.1.{node[1:]} {node}\n" for node in NODES),
    }
    for name, lines in additions.items():
        (ROOT / name).write_text(lines + Path("/etc", name).read_text())
        run(f"mount --bind {ROOT}/{name} /etc/{name}")
    os.chown(ROOT / "home", USER_ID, USER_ID)
    manual.write_tables(ROOT)


class Site:
    def stop_controller(self):
        self.controller.terminate()
        self.controller.wait()

    def observe(self, name, script):
        """Returns the output of a scenario. A line such as `#! stop_controller` calls that method, and starts a new shell."""
        wait_for(f'[ -z "$(squeue -h)" ] && [ "$(sinfo -h -p main -t idle -o %D)" = {len(NODES)} ]')
        directory = ROOT / "home" / name
        run(f"install -d -o ada {directory}")
        environment = {"PATH": f"{ROOT}/bin:/usr/bin:/bin", "HOME": f"{ROOT}/home", "USER": "ada", "LOGNAME": "ada"}
        helpers = (HERE / "helpers.sh").read_text()
        transcript = ROOT / f"{name}.txt"
        with open(transcript, "ab") as output:
            for part in re.split(r"^(#! \w+)$", script, flags=re.MULTILINE):
                if part.startswith("#! "):
                    getattr(self, part[3:])()
                    continue
                subprocess.run(["timeout", "--verbose", str(PATIENCE_SECS), "bash", "-c", helpers + part], cwd=directory, env=environment,
                               user=USER_ID, group=USER_ID, extra_groups=[SECOND_GROUP_ID], start_new_session=True,
                               stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        run("scancel --user=ada")
        return transcript.read_text(errors="replace")


class SlurmSite(Site):
    def __init__(self):
        run(f"""mount -t tmpfs -o mode=755 tmpfs /etc/slurm; cp '{HERE}'/slurm/* /etc/slurm
            chmod 644 /etc/slurm/*; chmod 600 /etc/slurm/slurmdbd.conf; echo FirstJobId={FIRST_JOB} >>/etc/slurm/slurm.conf
            mkdir /run/munge /run/mysqld {ROOT}/database; mungekey --create --keyfile={ROOT}/key
            mariadb-install-db --no-defaults --datadir={ROOT}/database""")
        start("login", f"munged --foreground --force --key-file={ROOT}/key --seed-file={ROOT}/seed")
        start("login", f"mariadbd --no-defaults --user=root --datadir={ROOT}/database --skip-grant-tables")
        wait_for("munge -n && echo >/dev/tcp/127.0.0.1/3306")
        self.start_database()
        run(f"""sacctmgr -i add cluster meseta; sacctmgr -i add account ada,{','.join(ACCOUNTS)}
            sacctmgr -i add user ada account=ada,{','.join(ACCOUNTS)} defaultaccount=ada
            sacctmgr -i add qos debug Flags=DenyOnLimit Priority=5 MaxWall=10 MaxTRES=cpu=1,node=1 MaxJobsPU=1 MaxSubmitJobsPU=3
            sacctmgr -i add qos owners Flags=DenyOnLimit MaxTRESPU=cpu=1
            sacctmgr -i modify user ada set qos+=debug
            sacctmgr -i modify user ada where account=project_4650 set qos+=owners""")
        self.start_controller()
        for node in NODES:
            start(node, f"slurmd -D -N {node}")

    def start_database(self):
        self.database = start("login", "slurmdbd -D")
        wait_for("sacctmgr show cluster")

    def start_controller(self):
        if self.database.poll() is not None:
            self.start_database()
        self.controller = start("login", "slurmctld -D")
        wait_for("sinfo")

    def stop_controller(self):
        super().stop_controller()
        self.database.terminate()
        self.database.wait()


class MesetaSite(Site):
    def __init__(self, program):
        shutil.copy(program, ROOT / "bin/meseta")
        run(f"chmod 755 {ROOT}/bin/meseta; meseta slurm link {ROOT}/bin")
        self.start_controller()
        run("meseta auth user add ada 2>&1")
        for account, right in ACCOUNTS.items():
            run(f"meseta team create {account} --members=ada:{right} 2>&1")
        for number, node in enumerate(NODES, 1):
            start(node, f"meseta agent --master=127.0.0.1:5050 --ip=127.0.1.{number} --hostname={node} --work_dir={ROOT}/{node} "
                        f"--runtime_dir=/run/{node} --cgroups_root=slurm_comparison_{node} --attributes=partition:main "
                        f"'--resources=cpus:2;mem:4096;disk:1024;ports:[2{number}000-2{number}999]'")
        wait_for(f"scancel $(sbatch --parsable --hold --array=1-{FIRST_JOB} --wrap=true)")

    def start_controller(self):
        self.controller = start("login", f"meseta master --ip=127.0.0.1 --work_dir={ROOT}/master --workplace=shared --default_partition=main '--qos={QOS}'")
        wait_for("meseta job list")


def observe(scenarios, program=None):
    """Returns the output of each scenario on Meseta's program, or without one on Slurm."""
    # The shell is process 1, and reaps orphans.
    command = ["unshare", "--mount", "--net", "--uts", "--pid", "--kill-child", "--mount-proc", "bash", "-c", '"$@"; exit', "init"]
    request = json.dumps({"program": program, "scenarios": scenarios})
    try:
        return json.loads(subprocess.check_output([*command, sys.executable, "-B", __file__], input=request, text=True))
    finally:
        name = "slurm_comparison_n[1-3]" if program else "slurm_n[1-3]"
        for root in glob.glob(f"/sys/fs/cgroup/*/{name}"):
            for cgroup, _, _ in os.walk(root, topdown=False):
                os.rmdir(cgroup)


def main():
    request = json.load(sys.stdin)
    prepare_host()
    site = MesetaSite(request["program"]) if request["program"] else SlurmSite()
    outputs = {}
    for name, script in request["scenarios"].items():
        print(f"{type(site).__name__}: {name}", file=sys.stderr)
        outputs[name] = site.observe(name, script)
    json.dump(outputs, sys.stdout)


if __name__ == "__main__":
    main()
