//! The DNS of clients outside Kubernetes. It knows only the records that a scenario gives it, and
//! answers only in the network of these clients.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use sandbox::Outside;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;
use valkey_cluster_operator::util::mutex::lock;

/// The length of the header of a DNS message, in bytes.
const HEADER: usize = 12;

/// Addresses by host name. A name can begin with `*.`, which stands for one label.
pub(crate) type Records = BTreeMap<String, Vec<Ipv4Addr>>;

/// The records, shared by all clones.
#[derive(Clone, Default)]
pub(crate) struct Zone(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    records: Records,
    answers: usize,
}

impl Zone {
    /// Replaces all records.
    pub(crate) fn publish(&self, records: Records) {
        lock(&self.0).records = records;
    }

    /// Returns an address of a name. Several addresses take turns.
    pub(crate) fn address(&self, name: &str) -> Option<Ipv4Addr> {
        let mut state = lock(&self.0);
        state.answers += 1;
        let wildcard = || state.records.get(&format!("*.{}", name.split_once('.')?.1));
        let addresses = state.records.get(name).or_else(wildcard)?;
        addresses.get(state.answers.checked_rem(addresses.len())?).copied()
    }

    /// Answers the queries of programs outside, until the returned task is dropped.
    ///
    /// # Errors
    /// If another server does so.
    pub(crate) fn serve(&self, outside: &Outside) -> Result<JoinSet<()>> {
        let socket = outside.resolver_socket()?;
        socket.set_nonblocking(true)?;
        let (socket, zone) = (UdpSocket::from_std(socket)?, self.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut query = [0; 512];
            while let Ok((length, client)) = socket.recv_from(&mut query).await {
                if let Some(answer) = query.get(..length).and_then(|query| zone.answer(query)) {
                    // A client that gets no answer asks again.
                    let _ = socket.send_to(&answer, client).await;
                }
            }
        });
        Ok(task)
    }

    /// Returns the answer to a query with one question (RFC 1035).
    fn answer(&self, query: &[u8]) -> Option<Vec<u8>> {
        let (mut labels, mut at) = (Vec::new(), HEADER);
        while let length @ 1.. = usize::from(*query.get(at)?) {
            labels.push(std::str::from_utf8(query.get(at + 1..=at + length)?).ok()?);
            at += 1 + length;
        }
        // The end of the name, the type and the class.
        let question = query.get(HEADER..at + 5)?;
        let known = self.address(&labels.join(".").to_lowercase());
        let address = known.filter(|_| question.ends_with(&[0, 1, 0, 1]));
        // An authoritative answer, with the code for "no such name" or for "no error".
        let flags = [0x85, if known.is_some() { 0x80 } else { 0x83 }];
        let counts = [0, 1, 0, u8::from(address.is_some()), 0, 0, 0, 0];
        let mut answer = [query.get(..2)?, flags.as_slice(), counts.as_slice(), question].concat();
        if let Some(address) = address {
            // The name of the question, type A, class IN, one second to live, four bytes.
            answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4]);
            answer.extend(address.octets());
        }
        Some(answer)
    }
}
