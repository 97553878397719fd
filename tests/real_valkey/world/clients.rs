//! Clients that continuously increment counters. They record each value that was acknowledged and
//! replicated, to detect lost writes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use simulation::sim::clients::written_slots;
use tokio::task::JoinSet;
use valkey_cluster_operator::model::SLOTS;
use valkey_cluster_operator::util::mutex::lock;
use valkey_cluster_operator::valkey::{
    CommandTimeouts, ConnectOptions, Connection, Connector, FredConnector, Tls, ValkeyError,
};

/// Pause between two writes to one counter.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for `WAIT`. A connected replica normally receives a write within a millisecond.
const WAIT_MS: &str = "200";

/// The state that the clients share with the test.
#[derive(Default)]
pub(crate) struct SharedState {
    /// Whether the clients have started writing.
    pub writing: bool,
    /// The addresses of all running nodes.
    pub seeds: Vec<SocketAddr>,
    /// The TLS settings for nodes with certificates.
    pub tls: Option<Tls>,
    /// Whether the cluster has no replicas, in which case writes are recorded without `WAIT`.
    pub without_replicas: bool,
    /// Each slot's latest confirmed counter value: one that reached a replica, or any if there are no replicas.
    confirmed_values: BTreeMap<u16, i64>,
    /// Slots whose counter fell below a confirmed value.
    pub regressed: BTreeSet<u16>,
    /// The number of successful increments, whether or not they were replicated.
    pub writes: u64,
}

impl SharedState {
    /// Records a lost write if `value` is below the slot's last confirmed value.
    fn check_value(&mut self, slot: u16, value: i64) {
        if self.confirmed_values.get(&slot).is_some_and(|confirmed| value < *confirmed) {
            self.regressed.insert(slot);
            self.confirmed_values.remove(&slot);
        }
    }
}

/// The clients of a run.
pub(crate) struct Clients {
    pub state: Arc<Mutex<SharedState>>,
    tasks: JoinSet<()>,
}

impl Clients {
    pub(crate) fn start() -> Self {
        let state: Arc<Mutex<SharedState>> = Arc::default();
        let mut tasks = JoinSet::new();
        for slot in written_slots() {
            tasks.spawn(write(slot, Arc::clone(&state)));
        }
        Self { state, tasks }
    }

    /// Stops the writes and reads every counter once more. Returns the slots that lost writes at
    /// any time.
    pub(crate) async fn stop_and_find_losses(mut self) -> Result<BTreeSet<u16>, String> {
        self.tasks.shutdown().await;
        let slots: Vec<u16> = lock(&self.state).confirmed_values.keys().copied().collect();
        for slot in slots {
            let value = self.read(slot).await.ok_or_else(|| format!("slot {slot} cannot be read"))?;
            lock(&self.state).check_value(slot, value);
        }
        Ok(lock(&self.state).regressed.clone())
    }

    async fn read(&self, slot: u16) -> Option<i64> {
        let mut connection = SlotConnection::default();
        for _ in 0..50 {
            if let Ok(reply) = connection.call(&["GET", key(slot)], &self.state).await {
                return Some(reply.int().unwrap_or(0));
            }
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        None
    }
}

async fn write(slot: u16, state: Arc<Mutex<SharedState>>) {
    let mut connection = SlotConnection::default();
    loop {
        tokio::time::sleep(WRITE_INTERVAL).await;
        if !lock(&state).writing {
            continue;
        }
        let Ok(Ok(value)) = connection.call(&["INCR", key(slot)], &state).await.map(|r| r.int()) else {
            continue;
        };
        {
            let mut state = lock(&state);
            state.writes += 1;
            state.check_value(slot, value - 1);
        }
        let has_no_replicas = lock(&state).without_replicas;
        if has_no_replicas || connection.is_replicated().await {
            lock(&state).confirmed_values.insert(slot, value);
        }
    }
}

/// A connection to a slot's last known owner.
#[derive(Default)]
struct SlotConnection {
    node: Option<Box<dyn Connection>>,
}

impl SlotConnection {
    async fn call(
        &mut self,
        argv: &[&str],
        state: &Mutex<SharedState>,
    ) -> Result<valkey_cluster_operator::valkey::Reply, ValkeyError> {
        if self.node.is_none() {
            let seeds = lock(state).seeds.clone();
            if seeds.is_empty() {
                return Err(ValkeyError::Unreachable);
            }
            let seed_index = rand::random_range(0..seeds.len());
            self.connect(seeds[seed_index], state).await?;
        }
        // Follow redirections: the slot may have moved, or may be moving.
        for _ in 0..3 {
            let Some(node) = &self.node else { break };
            match node.call(argv).await {
                Err(ValkeyError::Server(text)) if text.starts_with("MOVED ") => {
                    self.node = None;
                    self.connect(redirect_address(&text)?, state).await?;
                }
                Err(ValkeyError::Server(text)) if text.starts_with("ASK ") => {
                    self.node = None;
                    self.connect(redirect_address(&text)?, state).await?;
                    if let Some(node) = &self.node {
                        node.call(&["ASKING"]).await?;
                    }
                }
                Err(error) => {
                    self.node = None;
                    return Err(error);
                }
                reply => return reply,
            }
        }
        Err(ValkeyError::Timeout)
    }

    /// Tries a plaintext connection first, and falls back to TLS.
    async fn connect(&mut self, addr: SocketAddr, state: &Mutex<SharedState>) -> Result<(), ValkeyError> {
        let timeout = Duration::from_millis(500);
        let limits = CommandTimeouts { connect: timeout, reply: timeout, long_reply: timeout };
        let plain = ConnectOptions { limits, ..ConnectOptions::default() };
        let tls = lock(state).tls.clone();
        self.node = Some(match (FredConnector.connect(addr, &plain).await, tls) {
            (Err(_), Some(tls)) => {
                FredConnector.connect(addr, &ConnectOptions { tls: Some(tls), ..plain }).await?
            }
            (plain, _) => plain?,
        });
        Ok(())
    }

    /// Whether this connection's last write has reached a replica.
    async fn is_replicated(&self) -> bool {
        let Some(node) = &self.node else { return false };
        node.call(&["WAIT", "1", WAIT_MS]).await.and_then(|r| r.int()).is_ok_and(|n| n > 0)
    }
}

/// Returns the address in `MOVED 3300 127.0.0.1:6379`.
fn redirect_address(text: &str) -> Result<SocketAddr, ValkeyError> {
    let addr = text.split_whitespace().last().and_then(|addr| addr.parse().ok());
    addr.ok_or_else(|| ValkeyError::Protocol(text.to_owned()))
}

/// A key for each slot. Precomputed, because finding a key for a given slot takes about 16,000
/// attempts.
static KEYS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut keys = vec![String::new(); usize::from(SLOTS)];
    let mut left = keys.len();
    let mut numbers = (0_u32..).map(|n| n.to_string());
    while let Some(key) = numbers.next().filter(|_| left > 0) {
        let slot = &mut keys[usize::from(crc16(key.as_bytes()) % SLOTS)];
        if slot.is_empty() {
            *slot = key;
            left -= 1;
        }
    }
    keys
});

/// Returns a key in this slot.
fn key(slot: u16) -> &'static str {
    &KEYS[usize::from(slot)]
}

/// CRC-16/XMODEM, from which Valkey computes the slot of a key.
fn crc16(bytes: &[u8]) -> u16 {
    let bit = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), bit))
}

#[test]
fn computes_key_slots() {
    assert_eq!(crc16(b"123456789"), 0x31C3);
    assert_eq!(crc16(b"a") % SLOTS, 15495);
}
