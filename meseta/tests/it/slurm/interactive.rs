//! Shells, forwarded ports and SSH.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt as _;

use super::Site;
use crate::support::installed_client;

/// Starts the job `box` on both nodes, in a directory and with a variable that sessions must have too.
const START_BOX: &str = "mkdir work
    (cd work; umask 027; COLOR=red meseta run -d --name=box -N2 sleep 600 >&2)
    until meseta exec box true && meseta exec --rank=1 box true; do sleep 0.1; done";

#[test]
fn run_passes_its_input_and_loses_no_output_of_a_terminal() {
    let output = Site::start().run(
        "seq 200000 | meseta run -i wc -l
         yes | meseta run -i head -n1
         meseta run -t seq 50000 | wc -l
         meseta run -t echo short | tr -d '\\r'
         echo 'test -t 0 && exit 7' | meseta run -it sh >&2 || echo $?
         meseta run -it --array=1-2 sh || echo $?",
    );
    assert_eq!(output, "200000\ny\n50000\nshort\n7\n64");
}

/// The executor gets this signal when it passes input to a task that has stopped reading.
#[test]
fn executor_survives_sigpipe_and_its_task_does_not() {
    let output = Site::start().run(
        "meseta run sh -c 'kill -PIPE $PPID; echo alive'
         meseta run sh -c 'kill -PIPE $$' || echo $?",
    );
    assert_eq!(output, "alive\n141");
}

#[test]
fn ssh_starts_with_the_directory_and_the_variables_of_its_rank() {
    let site = Site::start();
    site.run(START_BOX);
    let output = site.run(
        "meseta job ssh 1 'echo ${PWD##*/} ${HOME##*/} $COLOR $RANK $(umask)'
         echo 'echo $RANK; exit 3' | meseta job ssh box.rank1.meseta || echo $?
         meseta job ssh --rank=2 box true || echo $?",
    );
    assert_eq!(output, "work home red 0 0027\n1\n3\n66");
}

/// Returns the user that owns the other end of a local connection.
fn owner_of_peer(stream: &TcpStream) -> u32 {
    let peer = stream.peer_addr().unwrap().port();
    let ends = format!(":{peer:04X} 0100007F:{:04X}", stream.local_addr().unwrap().port());
    // The kernel may skip a row while other connections close.
    let tables = (0..100).map(|_| std::fs::read_to_string("/proc/net/tcp").unwrap());
    let mut rows =
        tables.filter_map(|table| table.lines().find(|row| row.contains(&ends)).map(str::to_owned));
    rows.next().unwrap().split_whitespace().nth(7).unwrap().parse().unwrap()
}

/// Sends much data and closes that direction, which the receiver must notice.
fn transfer(mut sender: &TcpStream, mut receiver: &TcpStream) {
    let sent: Vec<u8> = (0..300_000_u32).flat_map(u32::to_le_bytes).collect();
    let mut received = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| receiver.read_to_end(&mut received).unwrap());
        sender.write_all(&sent).unwrap();
        sender.shutdown(Shutdown::Write).unwrap();
    });
    assert!(received == sent, "received {} bytes", received.len());
}

#[test]
fn forwarded_connection_belongs_to_the_user_and_closes_each_direction_alone() {
    let site = Site::start();
    site.run(START_BOX);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    for via in ["agent", "master"] {
        let mut forwarder = site.spawn(&format!("exec meseta job port-forward --via={via} box :{port}"));
        let address = forwarder.wait_for("Forwarding ");
        for server_starts in [false, true] {
            let near = TcpStream::connect(&address).unwrap();
            let far = server.accept().unwrap().0;
            assert_eq!(owner_of_peer(&far), site.home.metadata().unwrap().uid());
            let [first, second] = if server_starts { [far, near] } else { [near, far] };
            transfer(&first, &second);
            transfer(&second, &first);
        }
    }
    let token = site.administer("auth user add bob");
    let attempt = format!("MESETA_TOKEN={token} meseta job port-forward box :{port} || echo $?");
    assert_eq!(site.run(&attempt), "66");
}

#[test]
#[ignore = "system test: needs root and busybox"]
fn forwarded_port_is_closed_to_other_users_of_the_host() {
    let site = Site::start();
    site.run(START_BOX);
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = server.local_addr().unwrap().port();
    std::thread::spawn(move || server.incoming().try_for_each(|stream| stream?.write_all(b"private")));
    for (flags, expected) in [("", ""), ("--address=127.0.0.1", "private")] {
        let mut forwarder = site.spawn(&format!("exec meseta job port-forward {flags} box :{port}"));
        let address = forwarder.wait_for("Forwarding ");
        let mut client = std::process::Command::new("busybox");
        client.arg("nc").args(address.split(':')).uid(54_321);
        assert_eq!(String::from_utf8_lossy(&client.output().unwrap().stdout), expected, "{flags}");
    }
}

#[test]
#[ignore = "nightly test: needs tmux"]
fn shell_has_job_control_and_ends_with_its_terminal() {
    let site = Site::start();
    for command in ["meseta run -it", "meseta run -it -N2 --steps", "srun --pty", "salloc srun --pty"] {
        site.run(&format!(
            r#"t() {{ SHELL=/bin/sh tmux -S socket$$ "$@"; }}
            see() {{
                for _ in $(seq 300); do t capture-pane -p | grep -q "$1" && return; sleep 0.1; done
                t capture-pane -p; t kill-server; false
            }}
            t new -d -x 91 -y 33 'exec {command} env PS1=ready: bash --norc'
            see ready:; t send 'stty size' Enter; see '33 91'
            t resize-window -x 70 -y 30
            t send 'sh -c "while sleep 0.2; do stty size; done"' Enter; see '30 70'
            t send C-z; see Stopped
            t send 'clear; sh -c "echo \$((6*7)); exec cat"' Enter; see '^42'
            t send C-c; see '^ready:$'; t send 'echo status $?' Enter; see 'status 130'
            t kill-server
            while squeue -h | grep -q .; do sleep 0.1; done"#
        ));
    }
    assert!(!site.run("meseta job events").contains("lease"));
}

#[test]
#[ignore = "nightly test: needs OpenSSH and rsync"]
fn openssh_and_rsync_reach_a_job_without_a_daemon() {
    let site = Site::start();
    site.run(START_BOX);
    let output = site.run(
        "export SHELL=/bin/sh
         meseta job ssh --print_config >config
         echo in | ssh -F config box.rank1.meseta 'cat; echo $RANK; exit 5' || echo $?
         for check in accept-new yes; do
             ssh -tt -o 'ProxyCommand meseta job ssh box' -o UserKnownHostsFile=known -o StrictHostKeyChecking=$check any test -t 0
         done
         mkdir -p data/below; head -c 5000000 /dev/urandom >data/below/big; touch data/{1..3}; chmod 444 data/1
         rsync -a -e 'ssh -F config' data/ box.meseta:synced; diff -r data work/synced
         # Packets that wait for a slow reader are joined, and exceed the agent's limit for one record.
         ssh -F config box.meseta 'sleep 1; cat >late' <data/below/big; cmp data/below/big work/late
         scp -F config -rp data box.meseta:copied; scp -F config -r box.meseta:copied back; diff -r data back
         printf 'mkdir a\\nrename a b\\nln -s b c\\nrmdir b\\n' | sftp -F config -b - box.meseta >&2; readlink work/c
         printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >request
         mkfifo open; exec 3<>open; cat request >&3
         ssh -F config -W $MESOS_MASTER box.meseta <open 3>&- >response &
         until test -s response; do sleep 0.1; done; exec 3>&-; wait $!; head -n1 response | cut -d' ' -f2",
    );
    assert_eq!(output, "in\n1\n5\nb\n200");
}

#[test]
#[ignore = "nightly test: needs Jupyter"]
fn jupyter_runs_a_terminal_through_a_forwarded_websocket() {
    let site = Site::start();
    let programs = installed_client("research").join("env/bin").canonicalize().unwrap();
    let programs = programs.display();
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let server = format!(
        "JUPYTER_TOKEN=t SHELL=/bin/sh exec meseta run --name=lab {programs}/jupyter-server --port={port}"
    );
    let mut server = site.spawn(&server).slow();
    server.wait_for("is running at");
    let mut forwarder = site.spawn(&format!("exec meseta job port-forward lab :{port}"));
    let address = forwarder.wait_for("Forwarding ");
    site.write(
        "client.py",
        r#"import json, sys, urllib.request, websocket
urllib.request.urlopen(f"http://{sys.argv[1]}/api/terminals?token=t", b"{}")
terminal = websocket.create_connection(f"ws://{sys.argv[1]}/terminals/websocket/1?token=t", 60)
terminal.send(json.dumps(["stdin", "echo answer $((6*7))\n"]))
while "answer 42" not in terminal.recv(): pass
"#,
    );
    site.run(&format!("{programs}/python client.py {address}; meseta stop lab"));
    assert_eq!(forwarder.wait().0.code(), Some(66));
}
