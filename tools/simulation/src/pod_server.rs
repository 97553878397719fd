//! Runs a Pod's Valkey server as a kubelet would, with the Pod's own command, files and preStop hook.
//! The process's working directory stands in for the container's root filesystem.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use k8s_openapi::api::core::v1::{ConfigMap, Container, KeyToPath, Pod, Secret, Volume};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{Value, json};
use testkit::valkey::{Server, server_dir};
use valkey_cluster_operator::model::tls_mode::CLIENT_PORT;

use crate::api_server::ApiServer;

/// Container paths that are mapped into the server's directory. `/dev/shm` must come first: the server's
/// directory may itself be under `/dev/shm`, and paths that are already rewritten would match again.
const MOUNTS: [&str; 2] = ["/dev/shm", "/etc/valkey"];

/// A Pod's Valkey server.
pub struct PodServer {
    /// The process.
    pub process: Server,
    /// The preStop hook, once it has started.
    hook: Option<Child>,
    /// The monotonic start time.
    pub started: Instant,
    /// The wall-clock start time.
    pub since: Timestamp,
}

impl Drop for PodServer {
    fn drop(&mut self) {
        if let Some(hook) = &mut self.hook {
            let _ = hook.kill();
            let _ = hook.wait();
        }
    }
}

/// A mounted file, as its container path and contents.
pub type File = (String, Vec<u8>);

/// Rewrites the container paths in `text` to host paths under `dir`.
pub fn with_host_paths(dir: &Path, text: &str) -> String {
    MOUNTS
        .iter()
        .fold(text.to_owned(), |text, mount| text.replace(mount, &format!("{}{mount}", dir.display())))
}

impl PodServer {
    /// Starts a Pod's server on `ip`. `command` must run `valkey-server`.
    pub fn start(mut command: Command, pod: &Pod, files: &[File], ip: IpAddr) -> Self {
        let (addr, started, since) = (SocketAddr::new(ip, CLIENT_PORT), Instant::now(), Timestamp::now());
        command.args(server_arguments(pod, addr));
        let process = Server::spawn(command, addr, |dir| {
            fs::create_dir_all(with_host_paths(dir, "/dev/shm")).unwrap();
            write_files(dir, files);
        });
        Self { process, hook: None, started, since }
    }

    /// Updates the mounted files.
    pub fn update_files(&self, files: &[File]) {
        write_files(self.process.dir(), files);
    }

    /// Returns the container-style exit code (128 + N for signal N), if the process has exited.
    pub fn exit_code(&mut self) -> Option<i32> {
        let status = self.process.poll_exit()?;
        status.code().or_else(|| status.signal().map(|signal| 128 + signal))
    }

    /// Starts the preStop hook on the first call. Returns whether the hook has finished.
    pub fn run_pre_stop(&mut self, pod: &Pod) -> bool {
        let hook = self.hook.get_or_insert_with(|| spawn_pre_stop(self.process.dir(), pod));
        hook.try_wait().unwrap().is_some()
    }
}

/// Returns the status patch that a kubelet would send for this Pod phase and container state.
pub fn status_patch(phase: &str, state: &Value) -> Value {
    json!({ "status": { "phase": phase, "containerStatuses": [{
        "name": "server", "image": "", "imageID": "", "ready": phase == "Running", "restartCount": 0,
        "state": state }] } })
}

/// Returns the files in a Pod's volumes, or `None` while any volume is unavailable.
pub fn volume_files(api: &ApiServer, pod: &Pod) -> Option<Vec<File>> {
    let spec = pod.spec.as_ref()?;
    let mounts = spec.containers.first()?.volume_mounts.as_ref()?;
    let mut files = Vec::new();
    for mount in mounts {
        let volume = spec.volumes.iter().flatten().find(|v| v.name == mount.name)?;
        let data = volume_data(api, &pod.namespace()?, volume)?;
        files.extend(data.into_iter().map(|(name, bytes)| (format!("{}/{name}", mount.mount_path), bytes)));
    }
    Some(files)
}

fn volume_data(api: &ApiServer, namespace: &str, volume: &Volume) -> Option<Vec<File>> {
    let (data, items) = if let Some(source) = &volume.config_map {
        let found: ConfigMap = api.find(namespace, &source.name)?;
        let data: BTreeMap<String, Vec<u8>> =
            found.data?.into_iter().map(|(k, text)| (k, text.into_bytes())).collect();
        (data, &source.items)
    } else {
        let source = volume.secret.as_ref()?;
        let found: Secret = api.find(namespace, source.secret_name.as_ref()?)?;
        (found.data?.into_iter().map(|(k, bytes)| (k, bytes.0)).collect(), &source.items)
    };
    let select_items = |items: &Vec<KeyToPath>| {
        items.iter().map(|item| Some((item.path.clone(), data.get(&item.key)?.clone()))).collect()
    };
    items.as_ref().map_or_else(|| Some(data.clone().into_iter().collect()), select_items)
}

/// Returns the arguments after `valkey-server` in the Pod's command. Tests run the binary directly,
/// without the container's shell wrapper.
fn server_arguments(pod: &Pod, addr: SocketAddr) -> Vec<String> {
    let (dir, ip, name) = (server_dir(addr), addr.ip().to_string(), pod.name_any());
    let command = server_container(pod).command.iter().flatten();
    let arguments = command.skip_while(|arg| *arg != "valkey-server").skip(1);
    arguments
        .map(|arg| with_host_paths(&dir, &arg.replace("$(POD_IP)", &ip).replace("$(POD_NAME)", &name)))
        .collect()
}

/// Writes the files that have changed. As with a real kubelet, each update is atomic.
fn write_files(dir: &Path, files: &[File]) {
    for (path, bytes) in files {
        let path = PathBuf::from(with_host_paths(dir, path));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // Text files may contain paths; keys and certificates do not.
        let text = std::str::from_utf8(bytes).map(|text| with_host_paths(dir, text).into_bytes());
        let text = text.unwrap_or_else(|_| bytes.clone());
        if fs::read(&path).ok().as_ref() != Some(&text) {
            let temporary = path.with_extension("new");
            fs::write(&temporary, text).unwrap();
            fs::rename(temporary, path).unwrap();
        }
    }
}

fn server_container(pod: &Pod) -> &Container {
    &pod.spec.as_ref().unwrap().containers[0]
}

fn spawn_pre_stop(dir: &Path, pod: &Pod) -> Child {
    let lifecycle = server_container(pod).lifecycle.as_ref();
    let hook = lifecycle.and_then(|l| l.pre_stop.as_ref()?.exec.as_ref()?.command.clone());
    let args: Vec<String> = hook.into_iter().flatten().map(|arg| with_host_paths(dir, &arg)).collect();
    let (program, args) = args.split_first().map_or(("true", &[] as &[String]), |(p, w)| (p, w));
    Command::new(program)
        .args(args)
        .env("POD_UID", pod.uid().unwrap_or_default())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}
