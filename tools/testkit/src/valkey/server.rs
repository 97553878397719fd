//! One `valkey-server` process: starts it, signals it, and removes it with its files.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use super::config::{CONFIG_FILE, Config};

/// Limit for the first reply of a server, which takes 10 ms on an idle machine.
const START: Duration = Duration::from_secs(10);
/// Limit for one `PING`.
const PING: Duration = Duration::from_millis(500);
/// Pause between two attempts to reach a server that starts.
const RETRY: Duration = Duration::from_millis(5);
/// The file in the directory of a server that gets its output.
const LOG: &str = "log";
/// How many lines of the log explain a failure.
const LOG_TAIL: usize = 30;

/// A real Valkey server. When it is dropped, the process is killed and its directory is removed.
/// After a panic the directory stays, for the log.
#[derive(Debug)]
pub struct Server {
    /// The address that it binds.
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

    /// Starts a command that has all its settings, in an empty directory that `prepare` fills.
    /// Without a network namespace, the server also has to bind its own address.
    pub fn spawn(mut command: Command, addr: SocketAddr, prepare: impl FnOnce(&Path)) -> Self {
        let dir = server_dir(addr);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        prepare(&dir);
        let ip = addr.ip().to_string();
        let log = File::create(dir.join(LOG)).unwrap();
        command.args(["--bind", &ip, "--bind-source-addr", &ip]).current_dir(&dir);
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        Self { ip: addr.ip(), port: addr.port(), dir, command, child, exit_status: None }
    }

    /// Returns the address for clients.
    pub fn addr(&self) -> SocketAddr {
        SocketAddr::new(self.ip, self.port)
    }

    /// Returns the directory with its files.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Whether it is known to have ended, by [`Server::kill`] or [`Server::poll_exit`].
    pub fn has_ended(&self) -> bool {
        self.exit_status.is_some()
    }

    /// Returns its exit status if it has ended.
    pub fn poll_exit(&mut self) -> Option<ExitStatus> {
        self.exit_status = self.child.try_wait().unwrap();
        self.exit_status
    }

    /// Kills it as a crash does, even if it is suspended, and waits for its end.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        self.exit_status = self.child.wait().ok();
    }

    /// Sends a signal, such as `STOP`, `CONT` or `TERM`, unless it has ended.
    pub fn signal(&self, name: &str) {
        if !self.has_ended() {
            let sent = Command::new("kill").args(["-s", name, &self.child.id().to_string()]).status();
            assert!(sent.unwrap().success(), "cannot send {name} to the server at {}", self.addr());
        }
    }

    /// Kills it and starts it again with its files, so that it keeps its id and loses its keys.
    pub fn restart_keeping_id(&mut self) {
        self.start_again();
        self.wait_for_reply();
    }

    /// The same, without waiting until it has loaded its files.
    pub fn start_again(&mut self) {
        self.kill();
        (self.child, self.exit_status) = (self.command.spawn().unwrap(), None);
    }

    /// Returns the last lines of its log.
    pub fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.dir.join(LOG)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
    }

    fn wait_for_reply(&mut self) {
        let began = Instant::now();
        while !replies_to_ping(self.addr()).unwrap_or(false) {
            let is_starting = self.poll_exit().is_none() && began.elapsed() < START;
            assert!(is_starting, "the server at {} has not started:\n{}", self.addr(), self.log_tail());
            std::thread::sleep(RETRY);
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

/// Whether a server replies to `PING`. A request to log in counts as well.
fn replies_to_ping(addr: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&addr, PING)?;
    stream.set_read_timeout(Some(PING))?;
    stream.write_all(b"PING\r\n")?;
    let mut reply = [0; 5];
    stream.read_exact(&mut reply)?;
    Ok(&reply == b"+PONG" || &reply == b"-NOAU")
}
