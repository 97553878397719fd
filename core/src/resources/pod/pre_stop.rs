//! Builds the preStop hook, which keeps a terminating Pod serving until the operator releases it.
//!
//! The hook works with any image that has `sh` and `sleep`, and waits without a password or network. The
//! operator releases a node by setting `cluster-announce-human-nodename` to a marker. The hook polls
//! `nodes.conf` on /dev/shm for it, because Valkey 8.0 to 9.1 immediately write that setting there (measured).
//! Without `timeout` or `valkey-cli` it still works, but cannot fail over to a replica.
//!
//! The hook's requirements are checked before the node starts. Otherwise, a broken hook would go unnoticed
//! until data was lost.

use k8s_openapi::api::core::v1::{ExecAction, Lifecycle, LifecycleHandler};

use crate::model::node::RELEASED_PREFIX;
use crate::resources::tls::secret;
use crate::resources::valkey_conf::{ACCESS_DIR, CLIENT_PORT, PRIMARY_FILE, SOCKET};

/// How many seconds before the grace period expires the hook gives up. This leaves time for [`FAILOVER_SCRIPT`], and
/// for the node to shut down. If the hook used up the grace period, the node would get only 2 s (measured).
const RESERVED_SECONDS: i64 = 15;

/// The minimum Pod grace period, in seconds, regardless of the spec. Half is for a replacement to start and
/// sync a small node, and half is `RESERVED_SECONDS`. 30 s is the Kubernetes default.
const MIN_GRACE_SECONDS: i64 = 30;

/// A script that execs the binary `$0` with the remaining arguments, provided the hook can run in this
/// container. The container runtime reports a missing shell, and the shell reports a missing binary.
///
/// It first excludes the node's memory from core dumps. The kernel closes a crashed process's sockets only after the
/// dump, and ignores `ulimit -c` if the worker pipes dumps to a program (`man 5 core`).
const START_SCRIPT: &str = r#"echo 0 2> /dev/null > /proc/self/coredump_filter
if read -r _ < /proc/uptime && sleep 0; then exec "$0" "$@"; fi
echo "not started, since a deleted pod could lose its keys: its preStop hook needs sh and sleep in the image, and /proc/uptime" >&2
exit 1
"#;

/// The hook script. `$1` is the timeout in seconds. The hook exits in any of these cases:
///
/// - The operator has released the node.
/// - The node is alone and owns no slots, so nothing depends on it.
/// - The timeout has expired.
///
/// It also waits for a node that does not respond. Such a node may hold the last copy, and could not handle SIGTERM
/// before it responds again anyway.
///
/// The hook waits up to 30 s for a starting node to write `nodes.conf`, which shows that its signal
/// handlers are installed. Without a handler, the kernel drops a SIGTERM sent to a container's PID 1.
/// The signal is not resent, so the Pod would linger for its whole grace period. (On a busy machine,
/// this affected 9 of 129 Pods that were deleted within 2 s of being bound.)
///
/// `end` and `born` are uptimes in seconds: the timeout, and the deadline for
/// `nodes.conf`. `own` holds the node's slots. `pre_stop_lifecycle` replaces `MARK` with the release marker.
///
/// Notes on the shell:
///
/// - `BusyBox` without `FANCY_SLEEP` accepts only whole seconds.
/// - Reading /proc/uptime is the only way to get the time without forking.
const WAIT_SCRIPT: &str = r#"read -r now _ < /proc/uptime
end=$(( ${now%.*} + $1 ))
born=$(( ${now%.*} + 30 ))
while read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$end" ]; do
  nodes=0 own=
  while read -r id at flags primary ping pong epoch link slots; do
    [ "$id" = vars ] && continue
    nodes=$(( nodes + 1 ))
    case "$flags" in *myself*) own=$slots ;; *) continue ;; esac
    case "$at" in *"nodename=MARK$POD_UID"*) exit 0 ;; esac
  done < /dev/shm/nodes.conf
  [ "$nodes" -eq 1 ] && [ -z "$own" ] && exit 0
  [ "$nodes" -eq 0 ] && [ "${now%.*}" -ge "$born" ] && exit 0
  sleep 0.1 2> /dev/null || sleep 1
done
"#;

/// The rest of the hook, which runs if no operator has released the node in time. On a primary, the script sends
/// `CLUSTER FAILOVER` to one replica after another until one takes over, which loses no write. `shutdown-on-sigterm
/// failover` is no substitute, because the election it starts may need the vote of the exiting node.
///
/// `ROLE` lists the address, port and offset of each connected replica. The journal Pod also appears there, but
/// is skipped because it has no port. A Pod with certificates only sends the password over TLS.
const FAILOVER_SCRIPT: &str = r#"end=$(( end + 7 )) tls=
while read -r key value; do
  case $key in primaryuser) user=$value ;; primaryauth) export REDISCLI_AUTH="$value" ;; esac
done < CREDENTIALS
[ -e TLS_CONF ] && while read -r key value; do
  case $key in
    tls-ca-cert-file) tls="$tls --tls --cacert $value" ;;
    tls-cert-file) tls="$tls --cert $value" ;;
    tls-key-file) tls="$tls --key $value" ;;
  esac
done < TLS_CONF
cli() { timeout 2 valkey-cli --user "$user" "$@" 2> /dev/null; }
set -- $(cli -s SOCKET role)
[ "$1" = master ] || exit 0
shift 2
while [ $# -ge 3 ]; do
  if [ "$2" = PORT ] && [ "$(cli $tls -h "$1" -p "$2" cluster failover)" = OK ]; then
    for _ in 1 2 3 4 5; do
      sleep 1
      case $(cli -s SOCKET role) in slave*) exit 0 ;; esac
    done
  fi
  read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$end" ] || exit 0
  shift 3
done
"#;

/// Wraps a container command in a check that the preStop hook can run.
pub(crate) fn with_pre_stop_check(program_and_arguments: &[&str]) -> Vec<String> {
    ["sh", "-c", START_SCRIPT].iter().chain(program_and_arguments).map(|word| (*word).to_owned()).collect()
}

/// Returns a Pod's grace period in seconds, given the value in the spec.
pub(crate) fn grace_seconds(requested: i64) -> i64 {
    requested.max(MIN_GRACE_SECONDS)
}

/// Returns the maximum seconds that a terminating Pod keeps serving, given the spec's grace period.
pub(crate) fn serving_seconds(requested: i64) -> i64 {
    grace_seconds(requested) - RESERVED_SECONDS
}

/// Builds the preStop hook for the given grace period, in seconds.
pub(crate) fn pre_stop_lifecycle(grace_seconds: i64) -> Lifecycle {
    let script = [WAIT_SCRIPT, FAILOVER_SCRIPT]
        .concat()
        .replace("MARK", RELEASED_PREFIX)
        .replace("SOCKET", SOCKET)
        .replace("CREDENTIALS", &format!("{ACCESS_DIR}/{PRIMARY_FILE}"))
        .replace("TLS_CONF", &format!("{}/{}", secret::DIR, secret::CONF))
        .replace("PORT", &CLIENT_PORT.to_string());
    let seconds = (grace_seconds - RESERVED_SECONDS).max(0).to_string();
    let command = ["sh", "-c", &script, "hold", &seconds].map(str::to_owned).to_vec();
    Lifecycle {
        pre_stop: Some(LifecycleHandler {
            exec: Some(ExecAction { command: Some(command) }),
            ..Default::default()
        }),
        ..Default::default()
    }
}
