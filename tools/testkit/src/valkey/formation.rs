//! Forms a cluster from empty servers, for tests that should not depend on the operator.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// Timeout for a reply or handshake. Generous enough for a heavily loaded machine.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The polling interval while waiting for a handshake.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Assigns slots and roles, and introduces all nodes to each other. Does not wait for their views to
/// converge.
///
/// `ranges` holds the first and last slot of each shard. `nodes` lists the primaries first, and then
/// their replicas, shard by shard.
pub fn start_formation(nodes: &[SocketAddr], ranges: &[(u16, u16)]) {
    let (primaries, replicas) = nodes.split_at(ranges.len());
    for (primary, (first, last)) in primaries.iter().zip(ranges) {
        run(*primary, &format!("CLUSTER ADDSLOTSRANGE {first} {last}"));
    }
    for (index, node) in nodes.iter().enumerate() {
        run(*node, &format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1));
    }
    for (index, node) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            run(*node, &format!("CLUSTER MEET {} {}", other.ip(), other.port()));
        }
    }
    for (index, replica) in replicas.iter().enumerate() {
        replicate(*replica, primaries[index * primaries.len() / replicas.len()]);
    }
}

/// Makes a node a replica as soon as its handshake with the primary is complete.
fn replicate(replica: SocketAddr, primary: SocketAddr) {
    let command = format!("CLUSTER REPLICATE {}", one_line_reply(primary, "CLUSTER MYID"));
    let began = Instant::now();
    loop {
        let reply = one_line_reply(replica, &command);
        if reply == "+OK" {
            return;
        }
        assert!(reply.contains("Unknown node") && began.elapsed() < TIMEOUT, "{replica}: {command}: {reply}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn run(node: SocketAddr, command: &str) {
    assert_eq!(one_line_reply(node, command), "+OK", "{node}: {command}");
}

/// Sends a command and returns the first line of the reply, skipping any bulk string header.
fn one_line_reply(node: SocketAddr, command: &str) -> String {
    let mut stream = TcpStream::connect(node).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(format!("{command}\r\n").as_bytes()).unwrap();
    BufReader::new(stream).lines().map(Result::unwrap).find(|line| !line.starts_with('$')).unwrap()
}
