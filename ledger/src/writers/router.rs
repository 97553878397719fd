//! Routes one writer's commands to its slot's owner, using redirects and hints (slot maps polled in the
//! background). Each call makes a single attempt. A router keeps at most two connections: one to the
//! owner, and one to the target of an ASK redirect.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::errors::{ErrorKind, UNCONFIRMED};
use crate::resp::{Access, Connection, Fault, Redirect, Reply};
use crate::topology::{Resolver, StallGuard, TopologyChannels};

/// How long an attempt runs before a hint about a new owner can abort it.
const HINT_DELAY: Duration = Duration::from_millis(3);
/// How many consecutive redirects are followed without a delay.
const MAX_REDIRECTS: u32 = 3;

/// Builds a command, given the number of the connection that will send it. Each connection increments its
/// own hash field, which is named after that number.
type Command<'a> = &'a (dyn Fn(u32) -> Vec<String> + Sync);

/// State shared by all of a write checker's routers.
#[derive(Clone)]
pub(crate) struct RoutingContext {
    pub access: Access,
    pub resolver: Resolver,
    pub hints: TopologyChannels,
    /// Connect and command timeout.
    pub limit: Duration,
}

/// A failed attempt.
#[derive(Debug)]
pub(crate) struct FailedAttempt {
    pub kind: ErrorKind,
    pub message: String,
    /// The connection number, if the command may have been executed despite the failure.
    pub sent: Option<u32>,
    /// Whether to retry without a delay.
    pub retry_immediately: bool,
}

impl FailedAttempt {
    /// Marks an unconfirmed write as executed on connection `number`: the primary applied it, although too
    /// few replicas confirmed it. Other failures are returned unchanged.
    fn mark_sent_if_unconfirmed(self, number: u32) -> Self {
        let sent = if self.kind == ErrorKind::Unconfirmed { Some(number) } else { self.sent };
        Self { sent, ..self }
    }
}

/// An open connection. Its number is the counter field that it writes to.
struct NumberedConnection {
    number: u32,
    addr: SocketAddr,
    connection: Connection,
}

/// Routes the commands for one slot.
pub(crate) struct Router {
    slot: u16,
    routes: RoutingContext,
    /// The slot owner's address, if known.
    owner: Option<SocketAddr>,
    /// The connection to the owner.
    owner_connection: Option<NumberedConnection>,
    /// The connection to the target of the last ASK redirect.
    ask_connection: Option<NumberedConnection>,
    /// The target of an ASK redirect for the next attempt.
    ask_target: Option<SocketAddr>,
    /// Failed attempts, including redirects, since the last successful one.
    failed_attempts: u32,
    /// The number of connections opened so far, used to number the next one.
    opened: u32,
    /// Held while commands are failing or slow. This makes the background task poll the slot map faster.
    stall_guard: Option<StallGuard>,
    /// How many replicas must confirm the current write.
    copies: u16,
}

impl Router {
    pub(crate) fn new(slot: u16, routes: RoutingContext) -> Self {
        Self {
            slot,
            routes,
            owner: None,
            owner_connection: None,
            ask_connection: None,
            ask_target: None,
            failed_attempts: 0,
            opened: 0,
            stall_guard: None,
            copies: 0,
        }
    }

    /// Attempts a write once. It succeeds only if `copies` replicas have it.
    pub(crate) async fn write(
        &mut self,
        command: Command<'_>,
        copies: u16,
    ) -> Result<(u32, Reply), FailedAttempt> {
        self.copies = copies;
        let result = self.call(command).await;
        self.copies = 0;
        result
    }

    /// Attempts a command once. Returns the number of the connection that sent it, and the reply.
    pub(crate) async fn call(&mut self, command: Command<'_>) -> Result<(u32, Reply), FailedAttempt> {
        let result = match self.ask_target.take() {
            Some(addr) => self.call_asking(addr, command).await,
            None => self.call_owner(command).await,
        };
        match result {
            Ok(answer) => {
                self.stall_guard = None;
                self.failed_attempts = 0;
                Ok(answer)
            }
            Err(failure) => {
                if !failure.kind.is_redirect() && self.stall_guard.is_none() {
                    self.stall_guard = Some(self.routes.hints.stalled.enter());
                }
                self.failed_attempts += 1;
                Err(FailedAttempt {
                    retry_immediately: failure.retry_immediately && self.failed_attempts <= MAX_REDIRECTS,
                    ..failure
                })
            }
        }
    }

    async fn call_owner(&mut self, command: Command<'_>) -> Result<(u32, Reply), FailedAttempt> {
        let mut conn = match self.owner_connection.take() {
            Some(conn) => conn,
            None => self.open_owner().await?,
        };
        let (number, addr, limit) = (conn.number, conn.addr, self.routes.limit);
        let args = command(number);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let commands = [args.as_slice()];
        let request = exchange(&mut conn.connection, &commands, self.copies, limit);
        // During a planned failover, the primary pauses writes and then replies MOVED. Abandoning the write
        // early would leave its outcome unknown, so wait for the full timeout, as any client would, unless the
        // router is already stalled.
        let result = if self.stall_guard.is_some() {
            self.unless_owner_changes(addr, request).await
        } else {
            request.await
        };
        match result {
            Ok(Reply::Error(text)) => {
                let failure = self.handle_error_reply(addr, text).await;
                if failure.kind != ErrorKind::Moved && !self.adopt_new_owner(addr) {
                    self.owner_connection = Some(conn);
                }
                Err(failure.mark_sent_if_unconfirmed(number))
            }
            Ok(reply) => {
                self.owner_connection = Some(conn);
                self.ask_connection = None;
                Ok((number, reply))
            }
            Err(fault) => {
                self.owner = None;
                Err(FailedAttempt { sent: Some(number), ..connection_failure(addr, &fault) })
            }
        }
    }

    async fn call_asking(
        &mut self,
        addr: SocketAddr,
        command: Command<'_>,
    ) -> Result<(u32, Reply), FailedAttempt> {
        let mut conn = match self.ask_connection.take().filter(|conn| conn.addr == addr) {
            Some(conn) => conn,
            None => self.open(addr).await?,
        };
        let args = command(conn.number);
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let (number, limit) = (conn.number, self.routes.limit);
        match exchange(&mut conn.connection, &[&["ASKING"], &args], self.copies, limit).await {
            Ok(Reply::Error(text)) => {
                let failure = self.handle_error_reply(addr, text).await;
                self.ask_connection = Some(conn);
                Err(failure.mark_sent_if_unconfirmed(number))
            }
            Ok(reply) => {
                self.ask_connection = Some(conn);
                Ok((number, reply))
            }
            Err(fault) => Err(FailedAttempt { sent: Some(number), ..connection_failure(addr, &fault) }),
        }
    }

    async fn open_owner(&mut self) -> Result<NumberedConnection, FailedAttempt> {
        let hinted = self.routes.hints.current.borrow().owner(self.slot);
        let Some(addr) = self.owner.or(hinted) else {
            let message = format!("no reachable node reports an owner for slot {}", self.slot);
            return Err(FailedAttempt {
                kind: ErrorKind::Other,
                message,
                sent: None,
                retry_immediately: false,
            });
        };
        self.owner = Some(addr);
        let opened = self.open(addr).await;
        if opened.is_err() {
            self.owner = None;
        }
        opened
    }

    async fn open(&mut self, addr: SocketAddr) -> Result<NumberedConnection, FailedAttempt> {
        let (access, limit) = (self.routes.access.clone(), self.routes.limit);
        let connection = self.unless_owner_changes(addr, Connection::open(&access, addr, limit)).await;
        // The command has not been sent. Wait briefly before retrying a failed connect.
        let connection = connection.map_err(|fault| FailedAttempt {
            retry_immediately: false,
            ..connection_failure(addr, &fault)
        })?;
        self.opened += 1;
        Ok(NumberedConnection { number: self.opened, addr, connection })
    }

    /// Awaits `work`, but gives up on a slow node as soon as a hint reports a different slot owner.
    async fn unless_owner_changes<T>(
        &mut self,
        addr: SocketAddr,
        work: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let started_at = Instant::now();
        let mut work = pin!(work);
        tokio::select! {
            done = &mut work => return done,
            () = sleep(HINT_DELAY) => {}
        }
        if self.stall_guard.is_none() {
            self.stall_guard = Some(self.routes.hints.stalled.enter());
        }
        loop {
            if self.adopt_new_owner(addr) {
                return Err(Fault::Timeout(started_at.elapsed()));
            }
            tokio::select! {
                done = &mut work => return done,
                changed = self.routes.hints.current.changed() => if changed.is_err() { return work.await },
            }
        }
    }

    /// Switches to the owner in the newest hint if it is not `addr`, and returns whether it switched. Also
    /// marks the hint as seen.
    fn adopt_new_owner(&mut self, addr: SocketAddr) -> bool {
        let owner = self.routes.hints.current.borrow_and_update().owner(self.slot);
        let has_moved = owner.is_some_and(|owner| owner != addr);
        if has_moved {
            self.owner = owner;
        }
        has_moved
    }

    async fn handle_error_reply(&mut self, addr: SocketAddr, text: String) -> FailedAttempt {
        let kind = ErrorKind::from_reply(&text);
        let mut retry_immediately = false;
        match Redirect::read(&text, &addr.ip().to_string()) {
            Some(Redirect::Moved(endpoint)) => {
                self.owner = self.routes.resolver.locate(&endpoint).await;
                if let Some(owner) = self.owner {
                    // This only fails during shutdown.
                    let _ = self.routes.hints.redirects.send(owner);
                }
                retry_immediately = true;
            }
            Some(Redirect::Ask(endpoint)) => {
                self.ask_target = self.routes.resolver.locate(&endpoint).await;
                retry_immediately = true;
            }
            None => {}
        }
        FailedAttempt { kind, message: format!("{addr}: {text}"), sent: None, retry_immediately }
    }
}

/// Sends the commands and returns the last command's reply. If fewer than `copies` replicas confirm the
/// write in time, returns an error reply instead.
async fn exchange(
    connection: &mut Connection,
    commands: &[&[&str]],
    copies: u16,
    limit: Duration,
) -> Result<Reply, Fault> {
    let (required, wait_ms) = (copies.to_string(), (limit / 2).as_millis().to_string());
    let wait = ["WAIT", required.as_str(), wait_ms.as_str()];
    let mut batch = commands.to_vec();
    if copies > 0 {
        batch.push(&wait);
    }
    let replies = connection.pipeline(&batch, limit).await?;
    let mut last_replies = replies.into_iter().skip(commands.len() - 1);
    let command_reply = last_replies.next().ok_or(Fault::Reset)?;
    let confirmed = last_replies.next().and_then(|reply| reply.number()).unwrap_or(0);
    if matches!(command_reply, Reply::Error(_)) || confirmed >= i64::from(copies) {
        return Ok(command_reply);
    }
    Ok(Reply::Error(format!("{UNCONFIRMED} {confirmed} of {copies} replicas have it")))
}

fn connection_failure(addr: SocketAddr, fault: &Fault) -> FailedAttempt {
    // Retry immediately: a broken connection can simply be reopened, and a timeout has already caused a
    // delay.
    FailedAttempt {
        kind: ErrorKind::from_fault(fault),
        message: format!("{addr}: {fault}"),
        sent: None,
        retry_immediately: true,
    }
}
