//! Completion and full-screen views in a real terminal, and the manual.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{PROGRAM, Workplace, assert_installed};
use crate::drivers::start_foreign_task;
use crate::support::{TIMEOUT, get, wait_until};

/// A tmux server with one window.
struct TmuxWindow<'a> {
    place: &'a Workplace,
    socket: String,
}

impl<'a> TmuxWindow<'a> {
    fn open(place: &'a Workplace, shell: &str) -> Self {
        let words: Vec<&str> = shell.split(' ').collect();
        assert_installed("tmux");
        assert_installed(words[0]);
        let window = Self { place, socket: place.path(&format!("{}.socket", words[0])) };
        window.tmux(&[&["-f/dev/null", "new-session", "-d", "-x100", "-y30"], &words[..]].concat());
        window
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let path =
            format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), std::env::var("PATH").unwrap());
        let home = self.place.path("");
        let mut tmux = Command::new("tmux");
        tmux.env_clear().envs([("PATH", &path), ("HOME", &home), ("XDG_CONFIG_HOME", &home)]);
        String::from_utf8(tmux.args(["-S", &self.socket]).args(arguments).output().unwrap().stdout).unwrap()
    }

    /// Types keys, and waits until the screen shows a text.
    #[track_caller]
    fn press(&self, keys: &str, expected: &str) {
        self.tmux(&["send-keys", "-l", "--", keys]);
        let start = Instant::now();
        loop {
            let screen = self.tmux(&["capture-pane", "-p"]);
            if screen.contains(expected) {
                return;
            }
            assert!(start.elapsed() < TIMEOUT, "no '{expected}' after {keys:?}:\n{screen}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

impl Drop for TmuxWindow<'_> {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

#[test]
#[ignore = "system test: needs tmux, bash, zsh and fish"]
fn shells_complete_commands_flags_and_live_ids() {
    let place = Workplace::start();
    let _frameworks = ["nightly", "x;reboot"].map(|id| start_foreign_task(&place.address, id));
    // A task that is still staging has no files to complete.
    wait_until("both tasks run", || !get(&place.address, "/tasks").contains("TASK_STAGING"));
    for (shell, setup) in [
        ("bash --norc", "source <(meseta completion bash)"),
        ("zsh -f", "autoload compinit; compinit -u; source <(meseta completion zsh)"),
        ("fish --no-config", "meseta completion fish | source"),
    ] {
        let window = TmuxWindow::open(&place, shell);
        window.press(&format!("{setup}; echo rea''dy\r"), "ready");
        window.press("meseta tas\tsh\tni\t--outp\tya\t\r", "id: nightly");
        window.press("meseta task cp ni\tstdo\t", "meseta task cp nightly:stdout");
        let agent = place.succeed("host list -o name");
        window.press(&format!("\x15meseta host dr\t{}\t", &agent[..8]), &format!("host drain {agent}"));
        window.press("\x15meseta task kill x\t", r"meseta task kill x\;reboot");
    }
}

#[test]
#[ignore = "system test: needs tmux and bash"]
fn full_screen_view_browses_reads_kills_and_drains() {
    let place = Workplace::start();
    let _jobs = [place.task("web", "seq 100; echo oops >&2; sleep 1000"), place.task("db", "sleep 1000")];
    let window = TmuxWindow::open(&place, "bash --norc");
    window.press("meseta cluster top; meseta cluster tui; echo status $?\r", "0.2/4");
    window.press("q", "Tasks: 2");
    window.press("/id=web*\r", "Tasks: 1, matching");
    window.press("\r", "99\n100\n");
    window.press("e", "oops");
    window.press("qs", "echo status");
    window.press("cat stderr\r", "oops");
    window.press("exit\r", "Tasks: 1");
    window.press("x", "Kill task web.0.");
    window.press("y", " is killed");
    window.press("2", "Hosts: 1");
    window.press("dy", "drained");
    place.succeed("submit --name=later -- true");
    window.press("3", "Jobs: 3");
    window.press("/later\r", "Jobs: 1, matching");
    window.press("xy", "job later is being stopped");
    window.press("q", "status 0");
}

#[test]
#[ignore = "system test: needs groff"]
fn manual_pages_are_formatted_without_warnings() {
    let directory = tempfile::tempdir().unwrap();
    assert!(
        Command::new(PROGRAM).args(["man", "--directory"]).arg(directory.path()).status().unwrap().success()
    );
    let pages = std::fs::read_dir(directory.path()).unwrap().map(|page| page.unwrap().path());
    let output =
        Command::new("groff").args(["-man", "-ww", "-Tascii", "-P-cbu"]).args(pages).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert!(String::from_utf8_lossy(&output.stdout).contains("-f, --follow"));
}
