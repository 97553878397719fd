//! Lets an ordinary thread use a [`Socket`] through `Read` and `Write`. Transfers need this, because they parse
//! snapshots and large values while these are still arriving.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::{Builder, Runtime};

use crate::Socket;

/// A [`Socket`] with its own single-threaded runtime, so that no connection waits for another's thread. It uses six
/// file descriptors.
///
/// An operation that exceeds its timeout fails with `TimedOut`. A read can then be repeated without losing data.
///
/// # Panics
/// If it is used or dropped in asynchronous code.
pub struct BlockingSocket {
    socket: Socket,
    handle: SocketHandle,
    read_timeout: Duration,
    write_timeout: Duration,
    last_read_filled_buffer: bool,
    runtime: Runtime,
}

impl BlockingSocket {
    /// Wraps a connected stream, and completes the TLS handshake if `tls` is set. The handshake and reads must finish
    /// within `read_timeout`.
    pub fn new(
        tcp: TcpStream,
        tls: Option<(&Arc<ClientConfig>, ServerName<'static>)>,
        read_timeout: Duration,
        write_timeout: Duration,
    ) -> io::Result<Self> {
        tcp.set_nonblocking(true)?;
        let handle = SocketHandle(Arc::new(tcp.try_clone()?));
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let socket = wait(&runtime, read_timeout, async {
            let tcp = tokio::net::TcpStream::from_std(tcp)?;
            match tls {
                None => Ok(Socket::new(tcp, usize::MAX)),
                Some((config, name)) => Socket::with_tls(tcp, config, name, usize::MAX).await,
            }
        })?;
        Ok(Self { socket, handle, read_timeout, write_timeout, last_read_filled_buffer: false, runtime })
    }

    /// Sets the timeout for later reads.
    pub fn set_read_timeout(&mut self, timeout: Duration) {
        self.read_timeout = timeout;
    }

    /// Returns a handle for other threads.
    pub fn handle(&self) -> SocketHandle {
        self.handle.clone()
    }

    /// Whether the TLS layer may hold decrypted data that did not fit into the last read.
    /// [`SocketHandle::wait_for_input`] cannot see such data.
    pub fn may_hold_input(&self) -> bool {
        self.last_read_filled_buffer
    }
}

impl Read for BlockingSocket {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let result = wait(&self.runtime, self.read_timeout, self.socket.stream.read(into));
        self.last_read_filled_buffer = result.as_ref().is_ok_and(|count| *count == into.len());
        result
    }
}

impl Write for BlockingSocket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(&self.runtime, self.write_timeout, self.socket.stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        wait(&self.runtime, self.write_timeout, self.socket.stream.flush())
    }
}

fn wait<T>(runtime: &Runtime, timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    runtime.block_on(async { tokio::time::timeout(timeout, work).await? })
}

/// Gives another thread access to the TCP connection of a [`BlockingSocket`], which stays open while a handle exists.
#[derive(Clone)]
pub struct SocketHandle(Arc<TcpStream>);

impl SocketHandle {
    /// Closes the connection, which ends any read or write in progress.
    pub fn shut_down(&self) {
        // This only fails if the connection is closed already.
        drop(self.0.shutdown(Shutdown::Both));
    }

    /// Waits until data arrives, the connection closes or a signal interrupts the wait. It reads nothing.
    ///
    /// # Errors
    /// `TimedOut` if none of these happens within `timeout`.
    pub fn wait_for_input(&self, timeout: Duration) -> io::Result<()> {
        let timeout = PollTimeout::try_from(timeout).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(0) => Err(ErrorKind::TimedOut.into()),
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    const SHORT: Duration = Duration::from_millis(1);
    const LONG: Duration = Duration::from_mins(1);

    fn pair() -> (BlockingSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (BlockingSocket::new(client, None, LONG, LONG).unwrap(), listener.accept().unwrap().0)
    }

    #[test]
    fn reads_continue_after_timeout() {
        let (mut socket, mut server) = pair();
        let mut bytes = [0; 2];
        socket.set_read_timeout(SHORT);
        assert_eq!(socket.read(&mut bytes).unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(socket.handle().wait_for_input(SHORT).unwrap_err().kind(), ErrorKind::TimedOut);
        server.write_all(b"ok").unwrap();
        socket.handle().wait_for_input(LONG).unwrap();
        socket.set_read_timeout(LONG);
        socket.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes, b"ok");
    }

    #[test]
    fn full_read_may_leave_input() {
        let (mut socket, mut server) = pair();
        server.write_all(b"abc").unwrap();
        assert_eq!((socket.read(&mut [0; 2]).unwrap(), socket.may_hold_input()), (2, true));
        assert_eq!((socket.read(&mut [0; 2]).unwrap(), socket.may_hold_input()), (1, false));
    }

    #[test]
    fn shutdown_ends_read() {
        let (mut socket, _server) = pair();
        let handle = socket.handle();
        let reader = std::thread::spawn(move || socket.read(&mut [0]).unwrap());
        handle.shut_down();
        assert_eq!(reader.join().unwrap(), 0);
    }
}
