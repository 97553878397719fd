//! A connection to a single Valkey server, for ad hoc commands.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use ledger::cluster_check::info_fields;
use ledger::resp::{Access, Connection, Reply};

use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::DEFAULT_TIMEOUT;

/// A connection, which normally uses the application's credentials.
pub(crate) struct Server {
    address: SocketAddr,
    connection: Connection,
}

impl Server {
    /// Connects to the server at this address.
    pub(crate) async fn at(cluster: &Cluster, address: SocketAddr) -> Result<Self> {
        Self::with_access(&cluster.client_access(), address).await
    }

    /// Connects with other settings than the application's.
    pub(crate) async fn with_access(access: &Access, address: SocketAddr) -> Result<Self> {
        let connection = Connection::open(access, address, DEFAULT_TIMEOUT).await;
        Ok(Self { address, connection: connection.with_context(|| format!("connect to {address}"))? })
    }

    /// Connects to the server of a Pod that is not terminating.
    pub(crate) async fn of_pod(cluster: &Cluster, pod: &str) -> Result<Self> {
        Self::at(cluster, cluster.address(pod).await?).await
    }

    /// Connects to the primary of a shard.
    pub(crate) async fn primary(cluster: &Cluster, shard: u16) -> Result<Self> {
        Self::of_pod(cluster, &cluster.primary_of(shard).await?).await
    }

    /// Sends a command and returns its reply, which may be an error.
    pub(crate) async fn attempt(&mut self, args: &[&str]) -> Result<Reply> {
        let reply = self.connection.call(args, DEFAULT_TIMEOUT).await;
        reply.with_context(|| format!("{} on {}", command_name(args), self.address))
    }

    /// Sends a command that must succeed, and returns its reply.
    pub(crate) async fn call(&mut self, args: &[&str]) -> Result<Reply> {
        let reply = self.attempt(args).await?;
        ensure!(reply.error().is_none(), "{} answers {} with {reply:?}", self.address, command_name(args));
        Ok(reply)
    }

    /// Sends a command whose reply is a number.
    pub(crate) async fn number(&mut self, args: &[&str]) -> Result<u64> {
        let reply = self.call(args).await?;
        let number = reply.number().and_then(|number| u64::try_from(number).ok());
        number.with_context(|| format!("{} answers {} with {reply:?}", self.address, command_name(args)))
    }

    /// Returns the value of a setting.
    pub(crate) async fn setting(&mut self, name: &str) -> Result<String> {
        let reply = self.call(&["CONFIG", "GET", name]).await?;
        let value = reply.items().and_then(|pair| pair.get(1)?.text());
        value.map(str::to_owned).with_context(|| format!("{} has no setting {name}", self.address))
    }

    /// Returns how often a command, such as `client|kill`, has run without an error.
    pub(crate) async fn command_calls(&mut self, command: &str) -> Result<u64> {
        let reply = self.call(&["INFO", "commandstats"]).await?;
        let fields = info_fields(reply.text().unwrap_or_default());
        let line = fields.get(format!("cmdstat_{command}").as_str()).copied().unwrap_or_default();
        let count =
            |name| line.split(',').find_map(|part| part.strip_prefix(name)).unwrap_or("0").parse::<u64>();
        Ok(count("calls=")?.saturating_sub(count("failed_calls=")?))
    }

    /// Returns the named numeric fields from a single `INFO` call.
    pub(crate) async fn info<const N: usize>(&mut self, names: [&str; N]) -> Result<[u64; N]> {
        let reply = self.call(&["INFO"]).await?;
        let fields = info_fields(reply.text().unwrap_or_default());
        let mut numbers = [0; N];
        for (number, name) in numbers.iter_mut().zip(names) {
            let found = fields.get(name).and_then(|text| text.parse().ok());
            *number =
                found.with_context(|| format!("INFO from {} has no numeric field {name}", self.address))?;
        }
        Ok(numbers)
    }
}

fn command_name<'a>(args: &[&'a str]) -> &'a str {
    args.first().copied().unwrap_or_default()
}
