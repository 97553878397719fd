//! Tests that the journal finds the primaries while a stable address moves from node to node.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use testkit::valkey::{PORT, Server, Subnet};
use valkey_cluster_core::model::transfer::Task;

use super::confirmations::durable_increment;
use crate::support::journal::JournalPod;
use crate::support::{BackupFolder, Cluster, call, connect, valkey, wait_until, when_ready};

/// Acts as a Kubernetes Service: a change of its target only affects new connections.
struct Service {
    address: SocketAddr,
    target: Arc<Mutex<SocketAddr>>,
}

impl Service {
    fn start(address: SocketAddr, target: &Server) -> Self {
        let (listener, target) = (TcpListener::bind(address).unwrap(), Arc::new(Mutex::new(target.addr())));
        let current_target = Arc::clone(&target);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect(*current_target.lock().unwrap()) else { continue };
                forward(client.try_clone().unwrap(), server.try_clone().unwrap());
                forward(server, client);
            }
        });
        Self { address, target }
    }

    fn route_to(&self, server: &Server) {
        *self.target.lock().unwrap() = server.addr();
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    to.set_nodelay(true).unwrap();
    std::thread::spawn(move || {
        drop(io::copy(&mut from, &mut to));
        drop(to.shutdown(Shutdown::Both));
    });
}

/// Makes `server` announce `address` to clients, and waits until every node lists it.
fn announce(cluster: &Cluster, server: &Server, address: SocketAddr) {
    call(server, &format!("CONFIG SET cluster-announce-client-ipv4 {}", address.ip()));
    let line = format!("{} {address}@", call(server, "CLUSTER MYID").text());
    wait_until("the address is listed", || {
        cluster.servers().all(|viewer| call(viewer, "CLUSTER NODES").text().contains(&line))
    });
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn confirms_writes_after_stable_address_moves() {
    let [mut cluster] = when_ready([Cluster::start(&valkey("9."), (2, 1), "")]);
    let mut service_ips = Subnet::claim(PORT);
    let spare = Service::start((service_ips.next_ip(), PORT).into(), &cluster.replicas[0]);
    let unrouted = (service_ips.next_ip(), PORT).into();
    announce(&cluster, &cluster.replicas[0], spare.address);
    announce(&cluster, &cluster.replicas[1], unrouted);
    let task = Task { seeds: cluster.primaries.iter().map(Server::addr).collect(), ..cluster.task() };
    let folder = BackupFolder::new();
    let pod = JournalPod::from_task(task, folder.plain(), Duration::from_secs(1));
    pod.back_up_on_request();
    wait_until("the journal polls the replica", || {
        call(&cluster.replicas[0], "CLIENT LIST").text().contains("user=_journal")
    });
    let increment = |primary: &Server, key| durable_increment(&mut connect(primary.addr()), key, "30000");

    // The replica leaves the address, which then leads to the node that becomes its replica.
    announce(&cluster, &cluster.replicas[0], cluster.replicas[0].addr());
    spare.route_to(&cluster.primaries[0]);
    cluster.hand_over(0);
    assert_eq!(increment(&cluster.primaries[0], "{b}count"), Some(1), "the previous holder");

    // The next holder has no other address, and the journal's connection to this one still ends at the previous holder.
    spare.route_to(&cluster.replicas[1]);
    announce(&cluster, &cluster.replicas[1], spare.address);
    cluster.hand_over(1);
    assert_eq!(increment(&cluster.primaries[1], "{a}count"), Some(1), "the next holder");
}
