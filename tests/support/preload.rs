//! Libraries in C that plant a fault in a program, through `LD_PRELOAD`.

use std::path::Path;
use std::process::Command;

/// Compiles one file into `library`. `macros` are options such as `-DNAME=1`.
pub fn compile(source: &Path, macros: &[&str], library: &Path) {
    let mut cc = Command::new("cc");
    cc.args(["-std=gnu23", "-shared", "-fPIC"]).args(macros);
    let output = cc.arg(source).arg("-o").arg(library).output().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{complaint}");
}
