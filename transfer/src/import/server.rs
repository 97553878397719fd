//! The server to import, and primary discovery through Sentinel.

use std::time::Duration;

use valkey_cluster_core::model::transfer::Server;

use crate::error::{Error, Result};
use crate::node::{Access, Connection, Login, Value};

/// Timeout for querying a server's state.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// `spec.restore.server`, with the contents of its Secrets.
#[derive(Clone, Debug, Default)]
pub struct ImportedServer {
    /// The settings from the spec.
    pub settings: Server,
    /// How to connect to the primaries.
    pub access: Access,
    /// Separate credentials for Sentinel, if configured.
    pub sentinel_login: Option<Login>,
}

/// A Sentinel, and the primary that it monitors.
pub(super) struct Sentinel<'a> {
    address: &'a str,
    access: Access,
    name: String,
}

impl<'a> Sentinel<'a> {
    /// Returns the Sentinel at the server's address, or `None` if the server is not a Sentinel.
    ///
    /// # Errors
    /// Fails if the primary to import is unknown or ambiguous.
    pub(super) fn at(server: &'a ImportedServer) -> Result<Option<Self>> {
        let address = server.settings.address.as_str();
        let preferred_login = server.sentinel_login.clone().or_else(|| server.access.login.clone());
        // Many Sentinels run without authentication even though their primaries require it.
        for login in [preferred_login, None] {
            let access = Access { login, tls: server.access.tls.clone() };
            let probe = Connection::open(address, &access).and_then(|mut connection| {
                let info = connection.info(&["server"])?;
                Ok((connection, info.get("redis_mode").or(info.get("server_mode")) == Some("sentinel")))
            });
            match probe {
                Ok((mut connection, true)) => {
                    let name = choose_name(&mut connection, server.settings.master_name.as_deref())?;
                    return Ok(Some(Self { address, access, name }));
                }
                Ok((_, false)) => return Ok(None),
                Err(error) if error.is_refusal() => {}
                Err(error) => return Err(error),
            }
        }
        // Both logins were rejected. Treat the server as a non-Sentinel, so that the caller's own
        // connection attempt reports the rejection.
        Ok(None)
    }

    /// Returns the address of the primary.
    ///
    /// # Errors
    /// If the Sentinel does not reply.
    pub(super) fn primary(&self) -> Result<String> {
        let mut connection = Connection::open_with_timeout(self.address, &self.access, QUERY_TIMEOUT)?;
        match connection.call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", &self.name])?.items() {
            [host, port] if host.text().contains(':') => Ok(format!("[{}]:{}", host.text(), port.text())),
            [host, port] => Ok(format!("{}:{}", host.text(), port.text())),
            _ => Err(connection.failure(Error::Refused(format!("it no longer monitors {:?}", self.name)))),
        }
    }
}

/// Returns the Sentinel's name for the primary to import: `requested`, or else the only one that it monitors.
fn choose_name(sentinel: &mut Connection, requested: Option<&str>) -> Result<String> {
    let masters = sentinel.call(&["SENTINEL", "MASTERS"])?;
    let names: Vec<String> =
        masters.items().iter().map(|master| master.field("name")).map(Value::text).collect();
    match (requested, names.as_slice()) {
        (Some(requested), _) if names.iter().any(|name| name == requested) => Ok(requested.to_owned()),
        (None, [only]) => Ok(only.clone()),
        (_, []) => Err(sentinel.failure(Error::Refused(
            "this Sentinel monitors no primary; correct spec.restore.server.address".to_owned(),
        ))),
        _ => Err(sentinel.failure(Error::Refused(format!(
            "set spec.restore.server.masterName to a primary that this Sentinel monitors: {}",
            names.join(", ")
        )))),
    }
}
