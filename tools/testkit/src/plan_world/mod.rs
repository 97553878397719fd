//! Builds snapshots from a compact text format. The first line selects a standard cluster, and the
//! other lines modify it. Members are written as `<shard>-<index>`, and the comments below list
//! alternative keywords.
//!
//! ```text
//! cluster 3x1 healthy            # new | pending | fresh | latched | healthy
//! spec replicas=2 paused=true    # shards, replicas, paused, purge, deleting, image, config.<key>
//! status whole=false             # formed, whole, served, shape, budget, slots=0:0-9,20/1:10-19
//! warned valkey:9.1.0/hexpire    # an ID in status.reported.knownFaults
//! member 0-2                     # an additional replica, in sync
//! pod 1-0 terminating            # by shard and index; absent, ip, worker, gate, revision,
//!                                # failures, trouble, age, asked, pinned, counted, mislabelled,
//!                                # prestarted, instead-of=<s>-<i>, memory=<bytes>: its limit
//! spread node.shard=Required     # node|zone . shard|primaries|pods; pinned=a,b
//! refused hz=abc no integer      # the reply of every node to CONFIG SET
//! worker w4 open zone=a          # closed, cordoned, shunned, karpenter, room=<n>, lost=<ms ago>,
//!                                # back=<ms ago>, out-of-service, removed, selector=<k>=<v>
//! node 1-0 silent=Timeout        # primary, replica, epoch, keys, link, isolated, admitted, state,
//!                                # loading, version, config.<key>, says=<id>: the id it reports
//! peer 0-0 1-0 failed            # how the first node lists the second: absent, handshake, failed,
//!                                # suspected, primary, slots, ip, epoch
//! tls wanted=b/m given=a+b/l before=a/l    # <ca>+<ca>/<certificate>; refused, auth=required
//! node 0-0 tls=a/l               # the certificates that a node uses
//! tls off                        # removed from the spec
//! pod 0-1 bare                   # created without certificates
//! node 0-0 speaks=plain          # tls, half
//! node 0-0 data=1000 used=2000 limit=4000  # bytes
//! node 0-0 policy=allkeys        # or volatile:<percentage of the keys with a TTL>
//! node 0-0 waiting=10.0.0.2      # for a full sync from it; forked, overflows=<n>, stale
//! node 0-0 job=1-0:0-99          # <s>-<i>:<slots>[:failed]; also incoming=, out=, in=
//! node 0-0 modules=json:io,search indexes=2 indexing  # and `pod 0-0 modules=/a.so`, `spec modules=/a.so`
//! dead 1-0 Refused               # the process has ended: all others have lost the connection
//! user app on nopass +get        # a user of the spec that every node has
//! user app missing               # the Secret with its passwords does not exist; generated
//! node 1-0 lacks=app has=eve     # users of a node; users=hidden
//! node 1-0 takes=old,new login=new         # passwords of the system users
//! passwords new                  # the current ones of the system users; former, asked
//! unpodded 1-0                   # the Pod object is gone, the process still replies
//! names used                     # asked, announced, used (by all nodes), off (not in the spec)
//! node 0-0 refers=addresses      # or names, announced: it has a name that the others do not know
//! external closed NodePort served used    # in this order. The user default: closed, opened (in the
//!                                # spec). The spec: SNI[=<port>], LoadBalancer, domain=, perNode,
//!                                # off. All Services: absent, served. All names: used, unused.
//!                                # observed[=open-file]: with what an exposed cluster keeps
//! external unlisted=app           # all nodes have this user with a password, and the spec does not
//! service 0-1 pending            # or external; absent, foreign, served, outdated, terminating,
//!                                # port=<node port>
//! pod 0-0 nameless               # created by an earlier release; unnamed: with stable host names
//! addresses Service used served  # in this order. The spec: Service, Pod, primary: with a Service
//!                                # of the primary, reachable=<ms>. used: all members announce the
//!                                # addresses of their names. Other Services: absent, served.
//!                                # unused=<ms>: no node has announced one for so long;
//!                                # unresolved=<ms>: the domain
//! address 0-1 of=0-2             # or primary; that member announces it. to=, holder=, deleted=ms,
//!                                # failing=<ms>, unresolved=<ms>, readiness=changed, withdrawn
//! clients 0-0 led=500            # it was a primary so many ms ago; redirected, closed, announced,
//!                                # unsettled, rejected, arrived, through=<Service>[:<ms>], refused
//! past name valkey-c-0-2 500     # a Pod had this name until so many ms ago
//! past lost                      # the operator has just started: the cluster memory is empty
//! past unowned 3000              # some slots have had no owner for so many ms
//! past home 1-0 w2               # the last known worker of a node
//! past unacknowledged 1-0        # its host acknowledges nothing to the operator
//! past cut-off 1-0 500           # the same, and this primary has been lost for so many ms
//! past armed 1-0                 # its fence was armed at the last contact
//! past epoch 3                   # the highest epoch when a primary was lost
//! past api 3000                  # the API server last answered so many ms ago; or `past standby`, `past expired`
//! spec safe=true give-up=20000   # spec.failoverPolicy; in ms; fencing=false
//! suspected 1-0                  # by all other nodes
//! unanswered 1-0                 # all other nodes wait for its reply to a ping
//! declared-dead n1-0                   # declared dead by annotation
//! podless dead ip=10.0.9.9 slots=0-99 seen=Refused by=0-0,1-0    # a podless node
//! backup refill schedule=@hourly # spec.backup; claim=<name>, request=<annotation>, off
//! restore backup                 # spec.restore; import, follow, off; rewind
//! closed new                     # the status has closed shards; or 1,2: lost ones
//! closed layout 0:0-9 2:10-19    # the slots that they are to have; or `closed failed <ms ago>`
//! transfer restore needs=0-9/10-19         # its Pod has asked for this layout
//! done users                     # these steps of the plan so far were executed; or transfers
//! transfer backup failed         # its Pod; stuck, terminating, absent, copying, succeeded, worker
//! balance by=Traffic             # spec.balance, with statistics on all nodes; mode=Report,
//!                                # tolerance=<percent>, window=<s>, cpu=<limit of the Pods>, off
//! load weights 0-99=10 7=500     # of each slot, in five looks at the present owners; bytes, keys
//! sizes bytes 0-99=10 7=500      # of each slot, also without spec.balance; keys, unknown <ms>
//! load looks 4                   # only so many looks; calm <n>: in so many the load was even
//! load unknown 5000              # no weights yet, so many ms after the first look
//! layout Load 0-9,20 10-19 ...   # status.balance, by shard; Scaling, reached=<ms ago>
//! ```

mod accounts;
mod addresses;
mod apply;
mod base;
mod certificates;
mod external;
mod functions;
mod host_names;
mod in_sync;
mod load;
mod memory;
mod modules;
mod nodes;
mod places;
mod transfers;
mod words;

use valkey_cluster_core::model::{Observed, Snapshot};
use valkey_cluster_core::resources::system_users::{HAND_OVER_PERMISSION, REPLICATION_USER};

use self::base::parse_cluster_line;
pub use self::transfers::execute;

/// Builds a snapshot from a test case's lines.
///
/// # Errors
/// If a line has an unknown word, or refers to a member that does not exist.
pub fn parse_world(lines: &[&str]) -> Result<Snapshot, String> {
    let (first, rest) =
        lines.split_first().ok_or("a world begins with: cluster <shards>x<replicas> <state>")?;
    let mut s = parse_cluster_line(first)?;
    change_world(&mut s, rest)?;
    Ok(s)
}

/// Applies more lines to a cluster.
///
/// # Errors
/// See [`parse_world`].
pub fn change_world(s: &mut Snapshot, lines: &[&str]) -> Result<(), String> {
    lines.iter().try_for_each(|line| apply::apply_line(s, line).map_err(|why| format!("{line:?}: {why}")))?;
    if s.desired.failover.is_safe {
        withhold_hand_overs(s);
    }
    Ok(())
}

/// Removes the replication user's failover permission on every node, as `Safe` does.
fn withhold_hand_overs(s: &mut Snapshot) {
    for seen in s.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = seen
            && node.replication_enabled
            && let Some(rules) = node.users.as_mut().and_then(|users| users.get_mut(REPLICATION_USER))
        {
            *rules = rules.replace(&format!(" {HAND_OVER_PERMISSION}"), "");
        }
    }
}
