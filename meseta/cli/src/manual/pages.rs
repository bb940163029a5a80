//! Order of the commands in the help, and their examples.

/// Name of a command, and two examples without the name of the program.
type Examples = (&'static str, [&'static str; 2]);

/// Titles with their commands.
#[rustfmt::skip]
pub const SECTIONS: &[(&str, &[Examples])] = &[
    ("Run and inspect tasks", &[
        ("run", ["run --cpus=2 --mem=1GB -- make test", "run --gpus=1 --file=train.py --timeout=2h python3 train.py"]),
        ("ps", ["ps --filter state=failed -o wide", "ps --agent=S7 --sort-by=-mem --watch"]),
        ("logs", ["logs -f web db", "logs --stderr -n 20 nightly"]),
        ("exec", ["exec -it web -- sh", "exec db -- pg_dump shop"]),
        ("attach", ["attach console", "attach --no-stdin web"]),
        ("cp", ["cp build:out/report.html .", "cp train:checkpoints backup/"]),
        ("kill", ["kill web-3", "kill --all --grace-period=30s worker"]),
        ("why", ["why nightly", "why marathon --resources='cpus:4;gpus:1'"]),
        ("top", ["top", "top tasks --sort-by=-rss"]),
        ("tui", ["tui", "tui --context=prod"]),
        ("ui", ["ui", "ui --context=prod"]),
        ("task", ["task show nightly", "task files nightly out"]),
    ]),
    ("Run services and jobs", &[
        ("submit", ["submit web.toml --wait", "submit --array=0-499%50 -- ./sim.sh"]),
        ("plan", ["plan web.toml", "plan --nodes=4 --gpus=8 -- torchrun train.py"]),
        ("job", ["status web", "scale web 5 --wait"]),
        ("lb", ["lb", "lb --group=external --bind=10.0.0.9"]),
        ("dns", ["dns --port=8053", "dns --bind=10.0.0.1 --resolvers=10.0.0.53"]),
    ]),
    ("Manage a cluster", &[
        ("agents", ["agent list --filter state!=active", "drain S7 --wait"]),
        ("masters", ["master list", "master add 4=10.0.0.4:5050"]),
        ("framework", ["framework list --sort-by=-running", "framework teardown spark-old"]),
        ("role", ["role list -o wide", "role weight web 2"]),
        ("quota", ["quota set batch --limit='cpus:40;gpus:2'", "quota rm batch"]),
        ("image", ["image list --sort-by=-size", "image prune node7"]),
        ("offer", ["offer list", "offer list --filter framework=spark --watch"]),
        ("maintenance", ["maintenance schedule node7 --in=2h --duration=30m", "maintenance start node7"]),
    ]),
    ("Log in and protect", &[
        ("context", ["context add prod master1.example.com --token=-", "context use prod"]),
        ("token", ["token create --principal=alice --role=operator --expires=30d", "token revoke k3j9x2ab"]),
        ("secret", ["secret set db-password --principals=web < password.txt", "secret list -o name"]),
        ("node", ["node revoke node7", "node revoke node7 node8 --context=prod"]),
        ("auth", ["auth can-i drain_agents", "auth can-i run_tasks root --as=alice"]),
    ]),
    ("Start a cluster", &[
        ("local", ["local --agents=3", "local --run 'echo hello'"]),
        ("master", ["master --work_dir=/var/lib/meseta/master", "master --config=master.toml --ip=10.0.0.1"]),
        ("agent", ["agent --master=10.0.0.1:5050 --work_dir=/var/lib/meseta/agent", "agent --config=agent.toml --attributes=rack:r1"]),
        ("jobs", ["jobs --master=10.0.0.1:5050", "jobs --port=4400 --credentials=/etc/meseta/passwords"]),
        ("config", ["config check agent new.toml", "config show master"]),
        ("migrate", ["migrate /etc", "migrate mesos-agent"]),
    ]),
    ("Other commands", &[
        ("completion", ["completion bash > /etc/bash_completion.d/meseta", "completion fish > ~/.config/fish/completions/meseta.fish"]),
        ("man", ["man logs | man -l -", "man --directory=/usr/local/share/man/man1"]),
        ("bench", ["bench", "bench B7"]),
        ("version", ["version", "--version"]),
        ("help", ["help logs", "help agent drain"]),
    ]),
];

/// Returns the examples of a command.
pub fn examples(name: &str) -> Vec<String> {
    let pages = SECTIONS.iter().flat_map(|(_, pages)| *pages).filter(|(command, _)| *command == name);
    pages.flat_map(|(_, examples)| examples).map(|example| format!("meseta {example}")).collect()
}
