//! A server of the host that runs in the network of the control plane, where every Pod reaches it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;
use sandbox::Sandbox;

use crate::harness::wait::eventually;

/// Limit until a server listens.
const START: Duration = Duration::from_secs(30);

/// A running server. It ends on drop.
pub(crate) struct HostServer {
    child: Child,
    /// Where it listens.
    pub(crate) address: SocketAddr,
    /// Its working directory, with its log.
    pub(crate) folder: PathBuf,
}

impl HostServer {
    /// Starts a program in an empty directory, and waits until it listens on this port. `configure`
    /// gets its command, its address and its directory.
    pub(crate) async fn start(
        sandbox: &Sandbox,
        program: &Path,
        port: u16,
        configure: impl FnOnce(&mut Command, SocketAddr, &Path) -> Result<()>,
    ) -> Result<Self> {
        let address = SocketAddr::new(sandbox.shape().ip_family.primary().api().ip(), port);
        let folder = empty_folder(sandbox, &format!("server-{port}"))?;
        let log = std::fs::File::create(folder.join("log"))?;
        let mut command = sandbox.command_in_control(program);
        command.current_dir(&folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        configure(&mut command, address, &folder)?;
        let child = command.spawn().with_context(|| format!("start {}", program.display()))?;
        let server = Self { child, address, folder };
        let what = format!("the server in {} to listen", server.folder.display());
        eventually(&what, START, async || sandbox.connect(address).await).await?;
        Ok(server)
    }

    /// Returns the id of its process.
    pub(crate) fn process_id(&self) -> Result<Pid> {
        Ok(Pid::from_raw(self.child.id().try_into()?))
    }
}

impl Drop for HostServer {
    fn drop(&mut self) {
        // This fails if the process has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns a directory of the sandbox, emptied of what an earlier scenario has left.
pub(crate) fn empty_folder(sandbox: &Sandbox, name: &str) -> Result<PathBuf> {
    let folder = sandbox.instance().path(name);
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}
