//! A DNS server for clients outside Kubernetes. It serves only the records that a scenario publishes,
//! and is only reachable from those clients' network.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use sandbox::Outside;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use valkey_cluster_operator::util::mutex::lock;

/// DNS header length, in bytes.
const HEADER_BYTES: usize = 12;

/// Addresses by host name. A leading `*.` is a wildcard that matches one label.
pub(crate) type Records = BTreeMap<String, Vec<Ipv4Addr>>;

/// A DNS zone. All clones share its records.
#[derive(Clone, Default)]
pub(crate) struct Zone(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    records: Records,
    /// The number of lookups so far, which selects the next address in the round robin.
    lookup_count: usize,
}

impl Zone {
    /// Replaces all records.
    pub(crate) fn publish(&self, records: Records) {
        lock(&self.0).records = records;
    }

    /// Resolves a name, using round robin if it has several addresses.
    pub(crate) fn address(&self, name: &str) -> Option<Ipv4Addr> {
        let mut state = lock(&self.0);
        state.lookup_count += 1;
        let wildcard = || state.records.get(&format!("*.{}", name.split_once('.')?.1));
        let addresses = state.records.get(name).or_else(wildcard)?;
        addresses.get(state.lookup_count.checked_rem(addresses.len())?).copied()
    }

    /// Serves DNS queries from the external network until the returned task is dropped.
    ///
    /// # Errors
    /// If another DNS server is already listening.
    pub(crate) fn serve(&self, outside: &Outside) -> Result<JoinSet<()>> {
        let socket = outside.resolver_socket()?;
        socket.set_nonblocking(true)?;
        let (socket, zone) = (UdpSocket::from_std(socket)?, self.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                if let Some(answer) = query.get(..length).and_then(|query| zone.answer(query)) {
                    // Ignore send errors, since the client will retry.
                    let _ = socket.send_to(&answer, client).await;
                }
            }
        });
        Ok(task)
    }

    /// Returns the answer to a query with one question (RFC 1035).
    fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut offset) = (Vec::new(), HEADER_BYTES);
        while let length @ 1.. = usize::from(*query.get(offset)?) {
            labels.push(std::str::from_utf8(query.get(offset + 1..=offset + length)?).ok()?);
            offset += 1 + length;
        }
        // Five bytes remain: the name's terminator, the type and the class.
        let question = query.get(HEADER_BYTES..offset + 5)?;
        let known = self.address(&labels.join(".").to_lowercase());
        // Only a question of type A and class IN gets an address.
        let address = known.filter(|_| question.ends_with(&[0, 1, 0, 1]));
        // An authoritative answer, with response code NOERROR or NXDOMAIN.
        let flags = [0x85, if known.is_some() { 0x80 } else { 0x83 }];
        // The 16-bit section counts: one question, at most one answer, and no other records.
        let counts = [0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
        let mut answer = [query.get(..2)?, flags.as_slice(), counts.as_slice(), question].concat();
        if let Some(address) = address {
            // A pointer to the queried name, type A, class IN, a TTL of one second, and a data length
            // of four bytes.
            answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
            answer.extend(address.octets());
        }
        Some(answer)
    }
}
