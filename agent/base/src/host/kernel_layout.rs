//! Compares the structs that the agent passes to the kernel with the kernel's headers, through the C compiler.

use std::io::Write;
use std::process::{Command, Stdio};

/// Returns C's assertions that the fields of a struct have the offsets of their counterparts.
macro_rules! same_offsets {
    ($own:ty = $kernel:literal { $($field:ident: $other:literal),* $(,)? }) => {
        [$(format!(
            "_Static_assert(__builtin_offsetof({}, {}) == {}, \"{}\");\n",
            $kernel,
            $other,
            std::mem::offset_of!($own, $field),
            stringify!($field)
        )),*].concat()
    };
}
pub(crate) use same_offsets;

/// Returns C's assertion that an expression has a value.
pub(crate) fn has_value(expression: &str, value: impl std::fmt::Display) -> String {
    format!("_Static_assert(({expression}) == {value}, \"{expression}\");\n")
}

/// Asserts that assertions hold with these headers.
pub(crate) fn check(headers: &[&str], assertions: &[String]) {
    let includes = Vec::from_iter(headers.iter().map(|header| format!("#include <{header}>\n")));
    let mut compiler = Command::new("cc");
    compiler.args(["-fsyntax-only", "-xc", "-"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut compiler = compiler.spawn().unwrap();
    compiler.stdin.take().unwrap().write_all((includes.concat() + &assertions.concat()).as_bytes()).unwrap();
    let output = compiler.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
