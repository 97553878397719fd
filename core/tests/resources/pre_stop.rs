//! Runs the preStop hook in a real shell to test when it exits and which binaries it needs in the image. The hook
//! delays shutdown until the operator *releases* the node, by setting its nodename to `released:<Pod UID>`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::PodSpec;
use valkey_cluster_core::model::{ClusterKey, Desired, Shard, Template};
use valkey_cluster_core::resources::{self, PodPlan, labels};

/// The hook's timeout in these tests, in seconds: the grace period minus 15 s.
const HOOK_TIMEOUT_SECONDS: i64 = 20;

const RESPONSIVE_CLI: &str = "echo PONG";
const HANGING_CLI: &str = "exec sleep 60";

/// The `nodes.conf` line of another primary.
const PEER_LINE: &str = "a1 10.0.0.2:6379@16379,,shard-id=s,nodename=b master - 0 0 1 connected 0-100\n";

/// Returns the node's own `nodes.conf` line, followed by the `vars` line.
fn myself_line(nodename: &str, slots: &str) -> String {
    format!(
        "a0 10.0.0.1:6379@16379,,shard-id=s,nodename={nodename} myself,master - 0 0 2 connected {slots}\nvars currentEpoch 2 lastVoteEpoch 0\n"
    )
}

/// Returns the Pod spec for this grace period.
fn pod(grace_seconds: i64) -> PodSpec {
    let desired = Desired {
        key: ClusterKey { namespace: "ns".into(), name: "c".into(), uid: "uid-1".into() },
        shards: 1,
        template: Template { termination_grace_period_seconds: grace_seconds, ..Template::default() },
        ..Desired::default()
    };
    let plan = PodPlan::anywhere(labels::pod_name("c", Shard(0), 0), Shard(0), 0);
    resources::build_pod(&desired, &resources::pod_revision(&desired), &plan).spec.unwrap()
}

/// Returns the preStop script and its timeout in seconds.
fn script(pod: PodSpec) -> (String, String) {
    let lifecycle = pod.containers.into_iter().next().unwrap().lifecycle;
    let command = lifecycle.unwrap().pre_stop.unwrap().exec.unwrap().command.unwrap();
    assert_eq!((command[0].as_str(), command[1].as_str()), ("sh", "-c"));
    (command[2].clone(), command[4].clone())
}

/// Like [`script`], with /dev/shm replaced by `dir`.
fn hook_script_in(dir: &Path) -> (String, String) {
    let (script, seconds) = script(pod(HOOK_TIMEOUT_SECONDS + 15));
    (script.replace("/dev/shm", dir.to_str().unwrap()), seconds)
}

fn write_script(dir: &Path, name: &str, body: &str) {
    let path = dir.join(name);
    fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Runs the hook with a fake `valkey-cli` script, and `nodes_conf` as `nodes.conf` (omitted if
/// empty). Returns how long it ran, or `None` if it was still running after `limit`.
fn hook_duration(name: &str, cli: &str, nodes_conf: &str, limit: Duration) -> Option<Duration> {
    run_modified_hook(name, cli, nodes_conf, limit, |script| script)
}

/// Like `hook_duration`, but first passes the script through `change`.
fn run_modified_hook(
    name: &str,
    cli: &str,
    nodes_conf: &str,
    limit: Duration,
    change: impl Fn(String) -> String,
) -> Option<Duration> {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("hold-{name}"));
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).unwrap();
    write_script(&dir, "valkey-cli", cli);
    if !nodes_conf.is_empty() {
        fs::write(dir.join("nodes.conf"), nodes_conf).unwrap();
    }
    let (script, seconds) = hook_script_in(&dir);
    let script = change(script);
    let path = format!("{}:{}", dir.display(), std::env::var("PATH").unwrap());
    let began = Instant::now();
    let mut child = Command::new("sh")
        .args(["-c", &script, "hold", &seconds])
        .env("PATH", path)
        .env("POD_UID", "u-1")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    wait_for_exit(&mut child, began, limit)
}

fn wait_for_exit(child: &mut Child, began: Instant, limit: Duration) -> Option<Duration> {
    while began.elapsed() < limit {
        if let Some(status) = child.try_wait().unwrap() {
            assert!(status.success(), "the hook should succeed, to avoid a Warning event: {status}");
            return Some(began.elapsed());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    None
}

#[test]
fn waits_until_released() {
    let serving = format!("{}{PEER_LINE}", myself_line("valkey-c-0-0", "101-200"));
    let limit = Duration::from_secs(5);
    assert_eq!(hook_duration("serving", RESPONSIVE_CLI, &serving, limit), None);
    let other_pod_released = format!("{}{PEER_LINE}", myself_line("released:u-2", "101-200"));
    assert_eq!(
        hook_duration("another", RESPONSIVE_CLI, &other_pod_released, limit),
        None,
        "the hook should ignore another Pod's release marker"
    );
    let released = format!("{}{PEER_LINE}", myself_line("released:u-1", ""));
    assert!(hook_duration("released", RESPONSIVE_CLI, &released, limit).is_some());
}

#[test]
fn exits_for_lone_node_without_slots() {
    let limit = Duration::from_secs(5);
    assert!(hook_duration("alone", RESPONSIVE_CLI, &myself_line("valkey-c-0-0", ""), limit).is_some());
    assert_eq!(
        hook_duration("sole", RESPONSIVE_CLI, &myself_line("valkey-c-0-0", "0-16383"), limit),
        None,
        "the hook should wait for a lone node that owns slots"
    );
}

#[test]
fn waits_for_starting_server() {
    let limit = Duration::from_secs(5);
    let partial_file = "vars currentEpoch 0 lastVoteEpoch 0\n";
    for (name, nodes_conf) in [("no-file", ""), ("partial-file", partial_file)] {
        assert_eq!(
            hook_duration(name, "exit 1", nodes_conf, limit),
            None,
            "{name}: the hook should wait until the server can handle SIGTERM"
        );
    }
}

/// The hook gives up on a server that never writes `nodes.conf` after 30 s, shortened to 3 s here.
#[test]
fn startup_wait_times_out() {
    let shorten_timeout = |script: String| {
        assert_eq!(script.matches("+ 30 ))").count(), 1, "expected one startup timeout: {script}");
        script.replace("+ 30 ))", "+ 3 ))")
    };
    let partial_file = "vars currentEpoch 0 lastVoteEpoch 0\n";
    for (name, nodes_conf) in [("stuck-no-file", ""), ("stuck-partial-file", partial_file)] {
        let took =
            run_modified_hook(name, "exit 1", nodes_conf, Duration::from_secs(15), shorten_timeout).unwrap();
        assert!(took >= Duration::from_secs(2), "{name}: gave up too early, after {took:?}");
    }
}

/// A server that is blocked by a slow command may hold the last copy.
#[test]
fn keeps_waiting_for_unresponsive_server() {
    let serving = format!("{}{PEER_LINE}", myself_line("valkey-c-0-0", "101-200"));
    assert_eq!(hook_duration("hung", HANGING_CLI, &serving, Duration::from_secs(12)), None);
}

#[test]
fn exits_before_grace_period_expires() {
    let serving = format!("{}{PEER_LINE}", myself_line("valkey-c-0-0", "101-200"));
    let took = hook_duration("end", RESPONSIVE_CLI, &serving, Duration::from_mins(1)).unwrap();
    assert!(
        (HOOK_TIMEOUT_SECONDS - 2..=HOOK_TIMEOUT_SECONDS + 3)
            .contains(&i64::try_from(took.as_secs()).unwrap()),
        "{took:?}"
    );
}

/// Creates a directory of fake binaries that stands in for a container image.
fn image(name: &str, programs: &[(&str, &str)]) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("image-{name}"));
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).unwrap();
    for (name, body) in programs {
        write_script(&dir, name, body);
    }
    dir
}

/// A fake `sleep` that rejects fractions, like `BusyBox` without `FANCY_SLEEP`. Each call adds a line to `sleep.calls`.
const INTEGER_ONLY_SLEEP: &str = r#"echo >> "$0.calls"
case "$1" in *.*) echo "sleep: invalid number '$1'" >&2; exit 1 ;; esac
exec /bin/sleep "$1""#;

#[test]
fn works_in_minimal_image() {
    let dir = image("small", &[("sleep", INTEGER_ONLY_SLEEP)]);
    fs::write(dir.join("nodes.conf"), format!("{}{PEER_LINE}", myself_line("valkey-c-0-0", "101-200")))
        .unwrap();
    let (script, seconds) = hook_script_in(&dir);
    let began = Instant::now();
    let mut child = Command::new("/bin/sh")
        .args(["-c", &script, "hold", &seconds])
        .env("PATH", &dir)
        .env("POD_UID", "u-1")
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    assert_eq!(wait_for_exit(&mut child, began, Duration::from_secs(5)), None);
    let calls = fs::read_to_string(dir.join("sleep.calls")).unwrap().lines().count();
    assert!((2..=12).contains(&calls), "{calls} sleep calls in 5 s, expected two per second");
}

/// Runs the container's command in a fake image. Returns its PID and output.
fn start(image: &Path) -> (u32, Output) {
    let command = pod(300).containers.remove(0).command.unwrap();
    assert_eq!(command[0], "sh");
    let mut start = Command::new("/bin/sh");
    start.args(&command[1..]).env("PATH", image).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = start.spawn().unwrap();
    (child.id(), child.wait_with_output().unwrap())
}

#[test]
fn wrapper_execs_server_with_arguments() {
    let fake_script = r#"echo "$$"; for word in "$@"; do echo "$word"; done"#;
    let (pid, output) = start(&image("whole", &[("sleep", "exit 0"), ("valkey-server", fake_script)]));
    let text = String::from_utf8(output.stdout).unwrap();
    let expected = format!(
        "{pid}\n/etc/valkey/valkey.conf\n--cluster-announce-ip\n$(POD_IP)\n--cluster-announce-human-nodename\n$(POD_NAME)\n"
    );
    assert_eq!(text, expected);
}

#[test]
fn startup_fails_without_required_binaries() {
    let server = ("valkey-server", "echo started");
    for (name, programs, expected) in [
        ("no-sleep", vec![server], "needs sh and sleep"),
        ("no-server", vec![("sleep", "exit 0")], "valkey-server"),
    ] {
        let (_, output) = start(&image(name, &programs));
        let error_output = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && output.stdout.is_empty(), "{name}: {error_output}");
        assert!(
            error_output.lines().last().unwrap().contains(expected),
            "{name}: the last line should name the cause: {error_output}"
        );
    }
}

#[test]
fn enforces_minimum_grace_period() {
    for (requested, effective, hook_duration) in
        [(1, 30, "15"), (10, 30, "15"), (30, 30, "15"), (31, 31, "16"), (300, 300, "285")]
    {
        let pod = pod(requested);
        assert_eq!(pod.termination_grace_period_seconds, Some(effective), "spec: {requested} s");
        assert_eq!(script(pod).1, hook_duration, "spec: {requested} s");
    }
}
