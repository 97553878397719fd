//! Starts, signals and cleans up a `valkey-server` process.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use super::config::{CONFIG_FILE, Config};

/// Timeout for a server's first reply, which takes 10 ms on an idle machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for one `PING`.
const PING_TIMEOUT: Duration = Duration::from_millis(500);
/// The polling interval while a server is starting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The name of the log file in a server's directory.
const LOG_FILE: &str = "log";
/// The number of log lines to include in a failure message.
const LOG_TAIL_LINES: usize = 30;

/// A real Valkey server. Dropping it kills the process and removes its directory. After a panic, the
/// directory is kept so that the log can be inspected.
#[derive(Debug)]
pub struct Server {
    /// The address that the server binds.
    pub ip: IpAddr,
    port: u16,
    dir: PathBuf,
    command: Command,
    child: Child,
    exit_status: Option<ExitStatus>,
}

/// Returns the directory of the server at this client address.
pub fn server_dir(addr: SocketAddr) -> PathBuf {
    crate::memory_dir().join(format!("valkey-{}-{}-{}", std::process::id(), addr.ip(), addr.port()))
}

impl Server {
    /// Starts an empty cluster node at this client address, and waits until it replies.
    pub fn start(mut program: Command, addr: SocketAddr, config: &Config) -> Self {
        program.arg(CONFIG_FILE).args(&config.arguments);
        let mut server = Self::spawn(program, addr, |dir| {
            for (name, bytes) in config.files_for(addr) {
                fs::write(dir.join(name), bytes).unwrap();
            }
        });
        server.wait_for_reply();
        server
    }

    /// Spawns a fully configured command in a fresh directory, which `prepare` populates. Servers share
    /// a network namespace, so this adds arguments that bind each server to its own address.
    pub fn spawn(mut command: Command, addr: SocketAddr, prepare: impl FnOnce(&Path)) -> Self {
        let dir = server_dir(addr);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        prepare(&dir);
        let ip = addr.ip().to_string();
        let log = File::create(dir.join(LOG_FILE)).unwrap();
        command.args(["--bind", &ip, "--bind-source-addr", &ip]).current_dir(&dir);
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        Self { ip: addr.ip(), port: addr.port(), dir, command, child, exit_status: None }
    }

    /// Returns the client address.
    pub fn addr(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Returns the server's working directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether [`Server::kill`] or [`Server::poll_exit`] has seen the process exit.
    pub fn has_ended(&self) -> bool {
        self.exit_status.is_some()
    }

    /// Returns the exit status, if the process has exited.
    pub fn poll_exit(&mut self) -> Option<ExitStatus> {
        self.exit_status = self.child.try_wait().unwrap();
        self.exit_status
    }

    /// Sends SIGKILL, which also works on a suspended process, and waits for the exit.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        self.exit_status = self.child.wait().ok();
    }

    /// Sends a signal, such as `STOP`, `CONT` or `TERM`, unless the process has exited.
    pub fn signal(&self, name: &str) {
        if !self.has_ended() {
            let sent = Command::new("kill").args(["-s", name, &self.child.id().to_string()]).status();
            assert!(sent.unwrap().success(), "cannot send {name} to the server at {}", self.addr());
        }
    }

    /// Kills the server and restarts it in the same directory, so it keeps its node ID but loses its
    /// keys.
    pub fn restart_keeping_id(&mut self) {
        self.start_again();
        self.wait_for_reply();
    }

    /// Like [`Server::restart_keeping_id`], but does not wait for the server to finish loading.
    pub fn start_again(&mut self) {
        self.kill();
        (self.child, self.exit_status) = (self.command.spawn().unwrap(), None);
    }

    /// Returns the last lines of the server's log.
    pub fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.dir.join(LOG_FILE)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
    }

    fn wait_for_reply(&mut self) {
        let began = Instant::now();
        while !replies_to_ping(self.addr()).unwrap_or(false) {
            let is_starting = self.poll_exit().is_none() && began.elapsed() < STARTUP_TIMEOUT;
            assert!(is_starting, "the server at {} has not started:\n{}", self.addr(), self.log_tail());
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("the log of a Valkey server is in {}", self.dir.display());
        } else {
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

/// Whether a server replies to `PING`. A `NOAUTH` error counts as a reply.
fn replies_to_ping(addr: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&addr, PING_TIMEOUT)?;
    stream.set_read_timeout(Some(PING_TIMEOUT))?;
    stream.write_all(b"PING\r\n")?;
    let mut reply = [0; 5];
    stream.read_exact(&mut reply)?;
    Ok(&reply == b"+PONG" || &reply == b"-NOAU")
}
