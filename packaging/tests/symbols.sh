#!/usr/bin/env bash
# symbols.sh: a small program that is packaged like Meseta prints the names of functions, and with its symbols also their lines. Needs root.
set -euxo pipefail
packaging=$(dirname "$(realpath "$0")")/..
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >sample.rs <<'END'
fn main() {
    eprintln!("{}", std::backtrace::Backtrace::force_capture());
    println!("meseta 1.0.0");
}
END
rustc -C debuginfo=line-tables-only -C link-arg=-Wl,--build-id sample.rs
mkdir -p lib/debug
tar -xf "$("$packaging/build-symbols.sh" . sample)" -C lib/debug
strip -S sample
[[ $(./sample 2>&1) = *sample::main* && $(./sample 2>&1) != *sample.rs:2* ]]
unshare --mount sh -c 'mount -t overlay -o lowerdir=lib:/usr/lib symbols /usr/lib && ./sample' 2>&1 | grep sample.rs:2
