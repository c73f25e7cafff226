//! Keys, certificates and settings as RocketMQ's TLS guide (`docs/en/Configuration_TLS.md`) makes
//! them. Needs OpenSSL 3.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

pub const PASSWORD: &str = "testonly";

/// Runs `openssl` in a folder, and panics if it fails.
pub fn openssl(folder: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split_whitespace())
        .current_dir(folder)
        .stdin(Stdio::null())
        .output()
        .expect("openssl is installed");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments}: {stderr}");
}

/// Makes `NAME.key`, and `NAME.pem` with the signature of `ca.pem`.
pub fn issue(folder: &Path, name: &str) {
    let read = format!("-passin pass:{PASSWORD}");
    let write = format!("-passout pass:{PASSWORD}");
    for step in [
        format!("req -newkey rsa:2048 {write} -subj /CN={name} -keyout {name}_rsa.key -out csr"),
        format!(
            "x509 -req -days 365 -in csr -CA ca.pem -CAkey ca.key {read} -CAcreateserial \
             -out {name}.pem"
        ),
        format!(
            "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128 -provider legacy -provider default {read} {write} \
             -in {name}_rsa.key -out {name}.key"
        ),
    ] {
        openssl(folder, &step);
    }
}

/// Makes `ca.pem` and, for `server` and `client`, `NAME.pem` and `NAME.key`. Returns the path of
/// `tls.properties`. Unlike the guide's, it has both sides verify their peer.
pub fn follow(folder: &Path) -> PathBuf {
    openssl(
        folder,
        &format!(
            "req -newkey rsa:2048 -passout pass:{PASSWORD} -subj /CN=ca -keyout ca.key -x509 \
             -days 365 -out ca.pem"
        ),
    );
    // The blanks are the guide's. Those behind its `require` would stop the start.
    let mut text = String::from(
        "tls.test.mode.enable=false    \ntls.server.need.client.auth=require\n\
         tls.server.authClient=true\ntls.client.authServer=true\n",
    );
    for side in ["server", "client"] {
        issue(folder, side);
        text += &format!(
            "tls.{side}.keyPath={0}/{side}.key\ntls.{side}.keyPassword={PASSWORD}\n\
             tls.{side}.certPath={0}/{side}.pem\ntls.{side}.trustCertPath={0}/ca.pem\n",
            folder.display()
        );
    }
    let path = folder.join("tls.properties");
    fs::write(&path, text).unwrap();
    path
}
