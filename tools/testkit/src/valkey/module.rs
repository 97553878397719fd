//! Compiles `note_module.c`, a Valkey test module with one data type. See that file for usage.

use std::path::Path;
use std::process::Command;

/// Compiles the module into a shared object at this path. Requires `gcc`.
pub fn compile_note_module(to: &Path) {
    let source = crate::root().join("tools/testkit/src/valkey/note_module.c");
    let mut gcc = Command::new("gcc");
    gcc.args(["-shared", "-fPIC", "-nostdlib", "-fno-stack-protector", "-Wall", "-o"]).arg(to).arg(source);
    let output = gcc.output().unwrap_or_else(|error| panic!("cannot run gcc: {error}"));
    assert!(output.status.success(), "gcc: {}", String::from_utf8_lossy(&output.stderr));
}
