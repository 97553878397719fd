//! Ordinary clients that overwrite random keys at a fixed total rate, without pipelining.
//!
//! Each is a thread with blocking sockets, which takes a fraction of the CPU time of an unoptimised async client.
//! They connect in plain text as the default user.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use ledger::resp::SLOTS;
use sandbox::Sandbox;
use tokio::runtime::Handle;

use crate::harness::load::bulk_data::{BulkData, random_text};
use crate::harness::load::pipelines::Pipelines;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// The number of clients.
const CLIENTS: u32 = 20;
/// The writes per second of all clients together.
const RATE: u32 = 10_000;
/// How far a delayed client catches up. Writes that it has missed beyond that are dropped.
const MAX_BACKLOG: Duration = Duration::from_millis(20);
/// Timeout for a reply.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The running clients, which stop on drop.
pub(crate) struct SteadyWriters {
    acknowledged: Arc<AtomicUsize>,
}

impl SteadyWriters {
    /// Starts the clients, which overwrite the strings of `data`, and waits until they have warmed up.
    pub(crate) async fn start(sandbox: &Sandbox, cluster: &Cluster, data: &BulkData) -> Result<Self> {
        let slot_map = Pipelines::new(cluster, TIMEOUT).await?;
        let owners: Option<Vec<SocketAddr>> = (0..SLOTS).map(|slot| slot_map.owner(slot)).collect();
        let (owners, acknowledged) = (owners.context("a slot has no owner")?, Arc::default());
        for _ in 0..CLIENTS {
            let writer = Writer {
                sandbox: sandbox.clone(),
                runtime: Handle::current(),
                data: data.clone(),
                owners: owners.clone(),
                connections: BTreeMap::new(),
            };
            let counter = Arc::downgrade(&acknowledged);
            std::thread::spawn(move || writer.run(&counter));
        }
        let this = Self { acknowledged };
        eventually("the first second of writes", TIMEOUT, async || {
            ensure!(
                this.acknowledged() >= usize::try_from(RATE)?,
                "{} are acknowledged",
                this.acknowledged()
            );
            Ok(())
        })
        .await?;
        Ok(this)
    }

    /// Returns the number of acknowledged writes so far.
    pub(crate) fn acknowledged(&self) -> usize {
        self.acknowledged.load(Relaxed)
    }
}

struct Writer {
    /// Opens connections inside the sandbox's network, on `runtime`.
    sandbox: Sandbox,
    runtime: Handle,
    data: BulkData,
    /// The owner of each slot.
    owners: Vec<SocketAddr>,
    connections: BTreeMap<SocketAddr, BufReader<TcpStream>>,
}

impl Writer {
    /// Writes until the counter is dropped.
    fn run(mut self, counter: &Weak<AtomicUsize>) {
        let (period, mut due) = (Duration::from_secs(1) * CLIENTS / RATE, Instant::now());
        while counter.strong_count() > 0 {
            // Errors are expected during a failover, and show as a lower rate.
            match self.write().map(|()| counter.upgrade()) {
                Ok(Some(counter)) => drop(counter.fetch_add(1, Relaxed)),
                Ok(None) => return,
                Err(_) => self.connections.clear(),
            }
            due += period;
            due += due.elapsed().saturating_sub(MAX_BACKLOG);
            sleep(due.saturating_duration_since(Instant::now()));
        }
    }

    /// Overwrites one key, and follows a redirect.
    fn write(&mut self) -> Result<()> {
        let (slot, key) = self.data.key(rand::random_range(0..self.data.count)).context("there is no key")?;
        let value = random_text(self.data.bytes_per_key());
        let command =
            format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n{value}\r\n", key.len(), value.len());
        let mut reply = self.send(slot, &command)?;
        if let Some((_, address)) = reply.strip_prefix("-MOVED ").and_then(|rest| rest.trim().split_once(' '))
        {
            *self.owners.get_mut(usize::from(slot)).context("the slot is out of range")? = address.parse()?;
            reply = self.send(slot, &command)?;
        }
        ensure!(reply.starts_with("+OK"), "SET failed: {reply}");
        Ok(())
    }

    /// Sends a command to the slot's owner, and returns its one-line reply.
    fn send(&mut self, slot: u16, command: &str) -> Result<String> {
        let owner = *self.owners.get(usize::from(slot)).context("the slot is out of range")?;
        let connection = match self.connections.entry(owner) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => {
                let stream = self.runtime.block_on(self.sandbox.connect(owner))?.into_std()?;
                stream.set_nonblocking(false)?;
                stream.set_read_timeout(Some(TIMEOUT))?;
                new.insert(BufReader::new(stream))
            }
        };
        connection.get_mut().write_all(command.as_bytes())?;
        let mut reply = String::new();
        connection.read_line(&mut reply)?;
        Ok(reply)
    }
}
