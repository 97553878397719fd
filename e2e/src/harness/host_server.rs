//! Runs a server binary from the host in the control plane's network, where every Pod can reach it.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;
use sandbox::Sandbox;

use crate::harness::wait::eventually;

/// Timeout for a server to start listening.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running server, which is killed on drop.
pub(crate) struct HostServer {
    child: Child,
    /// The listen address.
    pub(crate) address: SocketAddr,
    /// The working directory, which also holds the log.
    pub(crate) folder: PathBuf,
}

impl HostServer {
    /// Starts `program` in an empty directory and waits until it listens on `port`. `configure`
    /// receives the command, the listen address and the directory.
    pub(crate) async fn start(
        sandbox: &Sandbox,
        program: &Path,
        port: u16,
        configure: impl FnOnce(&mut Command, SocketAddr, &Path) -> Result<()>,
    ) -> Result<Self> {
        let address = SocketAddr::new(sandbox.configuration().ip_family.primary().api().ip(), port);
        let folder = empty_folder(sandbox, &format!("server-{port}"))?;
        let log = std::fs::File::create(folder.join("log"))?;
        let mut command = sandbox.command_in_control(program);
        command.current_dir(&folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        configure(&mut command, address, &folder)?;
        let child = command.spawn().with_context(|| format!("start {}", program.display()))?;
        let server = Self { child, address, folder };
        let what = format!("the server in {} to listen", server.folder.display());
        eventually(&what, START_TIMEOUT, async || sandbox.connect(address).await).await?;
        Ok(server)
    }

    /// Returns the server's PID.
    pub(crate) fn process_id(&self) -> Result<Pid> {
        Ok(Pid::from_raw(self.child.id().try_into()?))
    }
}

impl Drop for HostServer {
    fn drop(&mut self) {
        // This fails if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Creates an empty directory in the sandbox, deleting anything that an earlier scenario left there.
pub(crate) fn empty_folder(sandbox: &Sandbox, name: &str) -> Result<PathBuf> {
    let folder = sandbox.instance().path(name);
    if folder.exists() {
        std::fs::remove_dir_all(&folder)?;
    }
    std::fs::create_dir_all(&folder)?;
    Ok(folder)
}
