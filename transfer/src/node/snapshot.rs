//! Requests a server's snapshot and replication stream, as a replica does.

use std::io::{BufReader, Read as _, Write};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::protocol::rdb::{KNOWN_RELEASE, Reader};
use valkey_cluster_core::protocol::resp::{not_resp, parse_number, read_line};
use valkey_cluster_socket::BlockingSocket;

use super::connection::Connection;
use crate::error::{Error, Result};

/// The default name of the replication command. A server may have renamed it.
pub(crate) const PSYNC: &str = "PSYNC";

/// Announces this client's replication capabilities.
///
/// Without `capa eof`, a node would write the snapshot to disk. Without `version`, Valkey 9 would use the
/// old RDB format and abort at the first expiring hash field. Older servers reject `version`, so its reply
/// is ignored. With `only_snapshot`, the server does not buffer later writes for this client.
pub(crate) fn replica_handshake(server: &mut Connection, only_snapshot: bool) -> Result<()> {
    server.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    if only_snapshot {
        server.call(&["REPLCONF", "rdb-only", "1"])?;
    }
    server.send(&["REPLCONF", "version", &KNOWN_RELEASE.to_string()])?;
    server.receive().map(drop)
}

/// Requests a full sync. Read the reply with [`read_full_resync`].
pub(crate) fn request_snapshot(server: &mut Connection, psync: &str) -> Result<()> {
    server.send(&[psync, "?", "-1"])
}

/// Waits up to about `timeout` for the server to fork, and returns the snapshot's replication position.
pub(crate) fn read_full_resync(server: &mut Connection, timeout: Duration) -> Result<StreamPosition> {
    let line = next_line(server, timeout)?;
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["+FULLRESYNC", id, offset] => {
            Ok(StreamPosition { id: id.to_owned(), offset: parse_number(offset.as_bytes())? })
        }
        _ => Err(server.failure(not_resp())),
    }
}

/// Requests a partial resync from the position `after`. Returns whether the server accepted it, and updates
/// `after.id` if the server reports a new replication ID. `psync` is the server's name for `PSYNC`.
pub(crate) fn continue_stream(
    server: &mut Connection,
    psync: &str,
    after: &mut StreamPosition,
) -> Result<bool> {
    server.send(&[psync, &after.id, &(after.offset + 1).to_string()])?;
    // Do not skip empty lines here. A server only sends them while it prepares a full sync, which means
    // that it has rejected the partial resync.
    let line = read_reply_line(server)?;
    let Some(rest) = line.strip_prefix("+CONTINUE") else { return Ok(false) };
    if !rest.is_empty() {
        rest.trim().clone_into(&mut after.id);
    }
    Ok(true)
}

/// Passes the snapshot to `read`, which must consume it, and tees its bytes to `copy`. Leaves the
/// connection at the start of the replication stream.
pub(crate) fn read_snapshot<W: Write, T>(
    server: &mut Connection,
    copy: W,
    read: impl FnOnce(&mut Reader<&mut BufReader<BlockingSocket>, W>) -> Result<T>,
) -> Result<T> {
    /// Timeout for the snapshot to start. A server that saves it to disk first takes about a minute per 5 GB.
    const SAVE_TIMEOUT: Duration = Duration::from_hours(1);
    let header = next_line(server, SAVE_TIMEOUT)?;
    let eof_marker = header.strip_prefix("$EOF:").unwrap_or_default();
    let result = read(&mut Reader::new(server.stream(), copy)?)?;
    let mut trailer = vec![0; eof_marker.len()];
    server.stream().read_exact(&mut trailer).map_err(|error| server.failure(error))?;
    if trailer == eof_marker.as_bytes() { Ok(result) } else { Err(server.failure(not_resp())) }
}

/// Returns the next line that is not empty. A server sends an empty one each second while it
/// prepares a snapshot.
fn next_line(server: &mut Connection, timeout: Duration) -> Result<String> {
    let began = Instant::now();
    while began.elapsed() < timeout {
        let line = read_reply_line(server)?;
        if !line.is_empty() {
            return Ok(line);
        }
    }
    Err(server.failure(Error::Interrupted(format!("the snapshot did not start within {timeout:?}"))))
}

/// Returns the next line, unless it is an error.
fn read_reply_line(server: &mut Connection) -> Result<String> {
    let line = read_line(server.stream()).map_err(|error| server.failure(error))?;
    let line = String::from_utf8_lossy(&line).into_owned();
    line.strip_prefix('-').map(|message| server.refusal(message)).map_or(Ok(line), Err)
}
