//! A real S3 server on loopback: SeaweedFS, with one bucket and static keys.

use crate::cluster::free_port;
use crate::process::{Process, tail};
use crate::{TIMEOUT, holds_within, http, skipped};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const VERSION: &str = "4.18";
const BUCKET: &str = "backup";
const ACCESS_KEY: &str = "archivist";
const SECRET_KEY: &str = "a/secret+key";

pub struct S3Server {
    pub process: Process,
    address: String,
    /// Where it serves TLS, if it has a certificate.
    tls_port: u16,
    filer_port: u16,
    /// SeaweedFS puts these into `/tmp`, whatever it is told.
    sockets: Vec<PathBuf>,
    // This is the last field, so the folder is removed after the process has ended.
    folder: TempDir,
}

impl S3Server {
    /// `None`, after a warning, if this machine cannot have the server.
    pub fn start() -> Option<S3Server> {
        S3Server::start_with(None)
    }

    /// Also serves TLS, with this certificate and key in PEM.
    pub fn start_with(identity: Option<[String; 2]>) -> Option<S3Server> {
        let server = S3Server::launch(&install()?, identity);
        server.wait_answering();
        server.create_bucket();
        Some(server)
    }

    fn launch(program: &Path, tls: Option<[String; 2]>) -> S3Server {
        let folder = tempfile::Builder::new().prefix("baton-s3-").tempdir().expect("temporary folder");
        let credentials = serde_json::json!([{ "accessKey": ACCESS_KEY, "secretKey": SECRET_KEY }]);
        let identity = serde_json::json!({ "name": ACCESS_KEY, "credentials": credentials, "actions": ["Admin"] });
        let identities = serde_json::json!({ "identities": [identity] });
        std::fs::write(folder.path().join("s3.json"), identities.to_string()).expect("the folder is ours");
        let [master, volume, filer, s3, tls_port] = [(); 5].map(|()| free_port());
        let mut command = Command::new(program);
        command.args(["server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-dir=.", "-master.telemetry=false"]);
        command.args(["-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=256", "-volume.max=64"]);
        command.args(["-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock", "-volume.minFreeSpace=0"]);
        if let Some([certificate, key]) = tls {
            std::fs::write(folder.path().join("certificate.pem"), certificate).expect("the folder is ours");
            std::fs::write(folder.path().join("key.pem"), key).expect("the folder is ours");
            command.args(["-s3.cert.file=certificate.pem", "-s3.key.file=key.pem"]);
            command.arg(format!("-s3.port.https={tls_port}"));
        }
        let mut sockets = Vec::new();
        for (service, port) in [("master", master), ("volume", volume), ("filer", filer), ("s3", s3)] {
            let grpc_port = free_port();
            command.args([format!("-{service}.port={port}"), format!("-{service}.port.grpc={grpc_port}")]);
            sockets.push(PathBuf::from(format!("/tmp/seaweedfs-{service}-grpc-{grpc_port}.sock")));
        }
        command.current_dir(folder.path()).env_clear().env("HOME", folder.path()).env("TMPDIR", folder.path());
        let process = Process::start("SeaweedFS", command, &folder.path().join("output.log"));
        S3Server { process, address: format!("127.0.0.1:{s3}"), tls_port, filer_port: filer, sockets, folder }
    }

    fn wait_answering(&self) {
        let answers = holds_within(TIMEOUT, || http::status(&self.address, "/status") == 200);
        assert!(answers, "SeaweedFS has not come up:\n{}", tail(&self.process.output(), 20));
    }

    /// For SeaweedFS a bucket is a folder of its filer.
    fn create_bucket(&self) {
        let filer = format!("127.0.0.1:{}", self.filer_port);
        assert_eq!(http::status_of(&filer, "POST", &format!("/buckets/{BUCKET}/")), 201);
    }

    /// The lines of a broker's file that name the bucket.
    pub fn broker_keys(&self) -> Vec<String> {
        vec![
            format!("objectStoreEndpoint=http://{}", self.address),
            format!("objectStoreBucket={BUCKET}"),
            format!("objectStoreAccessKey={ACCESS_KEY}"),
            format!("objectStoreSecretKey={SECRET_KEY}"),
        ]
    }

    /// The same with TLS. The brokers trust the server's own certificate.
    pub fn tls_keys(&self) -> Vec<String> {
        let mut keys = self.broker_keys();
        keys[0] = format!("objectStoreEndpoint=https://127.0.0.1:{}", self.tls_port);
        keys.push(format!("objectStoreTrustCertPath={}", self.folder.path().join("certificate.pem").display()));
        keys
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.process.kill();
        for socket in &self.sockets {
            let _missing_after_a_failed_start = std::fs::remove_file(socket);
        }
    }
}

fn install() -> Option<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/tool.sh");
    // Tests begin side by side, and only one may install.
    let lock = File::open(&script).expect("the script");
    lock.lock().expect("the script can be locked");
    let found = Command::new("sh").arg(&script).args(["weed", VERSION, "seaweedfs"]).output().expect("sh runs");
    if !found.status.success() {
        skipped("no archive was written to S3, because there is neither SeaweedFS nor micromamba");
        return None;
    }
    Some(String::from_utf8_lossy(&found.stdout).trim().into())
}
