//! A client outside Kubernetes. It connects only by host name, resolves names through the external DNS
//! zone, and verifies each name against the node's certificate.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use ledger::resp::{Access, Connection, Connector, Credentials, Endpoint, Socket, plain_socket};
use ledger::{Options, WriteChecker, WriteCheckerHandle, client_lanes};
use sandbox::Outside;
use valkey_cluster_operator::util::mutex::lock;

use crate::harness::certificates::Pki;
use crate::harness::external::zone::Zone;

/// A placeholder IP that is never connected to. The write checker identifies nodes by socket address,
/// but all nodes behind a gateway share the same address. Each endpoint is therefore represented by
/// this IP with a port number of its own, which `ExternalClient::connect` maps back to the endpoint.
const PLACEHOLDER_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 200, 0, 1));
/// Connection and reply timeout for operations that are retried. It leaves time for a TLS handshake and for
/// a gateway to look up the node.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// The external client. Clones share the known endpoints and the verification failures.
#[derive(Clone)]
pub(crate) struct ExternalClient {
    network: Outside,
    zone: Zone,
    /// `None` for plain text.
    pki: Option<Arc<Pki>>,
    login: Credentials,
    /// The endpoints seen so far. An endpoint's placeholder port is its position, counting from 1.
    endpoints: Arc<Mutex<Vec<Endpoint>>>,
    /// The certificate verification errors so far, each with its host name.
    failed_verifications: Arc<Mutex<Vec<String>>>,
}

impl ExternalClient {
    pub(crate) fn new(network: Outside, zone: Zone, pki: Option<Arc<Pki>>, login: Credentials) -> Self {
        Self { network, zone, pki, login, endpoints: Arc::default(), failed_verifications: Arc::default() }
    }

    /// Checks that the client's network has no route to `address`.
    pub(crate) async fn ensure_no_route(&self, address: SocketAddr) -> Result<()> {
        let Err(error) = self.network.connect(address).await else {
            bail!("the external client should not be able to reach {address}");
        };
        let kind = error.downcast_ref::<io::Error>().map(io::Error::kind);
        ensure!(
            kind == Some(io::ErrorKind::NetworkUnreachable),
            "the external client should have no route to {address}: {error:#}"
        );
        Ok(())
    }

    /// Checks that every node presented a certificate that is valid for its host name.
    pub(crate) fn ensure_all_verified(&self) -> Result<()> {
        let failed = lock(&self.failed_verifications);
        ensure!(failed.is_empty(), "{} verifications failed, first {:?}", failed.len(), failed.first());
        Ok(())
    }

    /// Connects to an endpoint and authenticates, within `limit`.
    pub(crate) async fn open(
        &self,
        endpoint: &Endpoint,
        login: Credentials,
        limit: Duration,
    ) -> Result<Connection> {
        let placeholder = self.placeholder_for(endpoint).context("there are too many endpoints")?;
        let access = Access::through(self.connector()).with_login(login);
        Connection::open(&access, placeholder, limit).await.with_context(|| format!("connect to {endpoint}"))
    }

    /// Starts a write checker with `seed_node` as its only seed, at `rate` writes per second per
    /// connection.
    pub(crate) async fn start_writing(&self, seed_node: &Endpoint, rate: f64) -> Result<WriteCheckerHandle> {
        let seed = self.placeholder_for(seed_node).context("there are too many endpoints")?;
        let client = self.clone();
        let options = Options {
            access: Access::through(self.connector()).with_login(self.login.clone()),
            address_map: Some(Arc::new(move |endpoint| client.placeholder_for(endpoint))),
            client_lanes: client_lanes(0),
            rate,
            timeout: ATTEMPT_TIMEOUT,
            counts_startup_gap: false,
            ..Options::new(vec![seed.to_string()])
        };
        let checker = WriteChecker::start(options).await.with_context(|| format!("write to {seed_node}"))?;
        checker.wait_started().await?;
        Ok(checker)
    }

    /// Returns the placeholder address that stands for `endpoint`, assigning one if needed. `None` if no port is left.
    fn placeholder_for(&self, endpoint: &Endpoint) -> Option<SocketAddr> {
        if endpoint.host.parse() == Ok(PLACEHOLDER_IP) {
            return Some(SocketAddr::new(PLACEHOLDER_IP, endpoint.port));
        }
        let mut endpoints = lock(&self.endpoints);
        if !endpoints.contains(endpoint) {
            endpoints.push(endpoint.clone());
        }
        let index = endpoints.iter().position(|known| known == endpoint)?;
        Some(SocketAddr::new(PLACEHOLDER_IP, u16::try_from(index + 1).ok()?))
    }

    fn connector(&self) -> Connector {
        let client = self.clone();
        Arc::new(move |placeholder| Box::pin(client.clone().connect(placeholder)))
    }

    /// Connects to the endpoint that `placeholder` stands for, and records a failed certificate verification.
    async fn connect(self, placeholder: SocketAddr) -> io::Result<Socket> {
        let index = usize::from(placeholder.port()).wrapping_sub(1);
        let endpoint = lock(&self.endpoints).get(index).cloned();
        let Endpoint { host, port } = endpoint.ok_or_else(|| io::Error::other("unknown placeholder port"))?;
        let ip =
            self.zone.address(&host).ok_or_else(|| io::Error::other(format!("{host} has no address")))?;
        let network = self.network.clone();
        let plain: Connector = Arc::new(move |address| {
            let network = network.clone();
            Box::pin(
                async move { network.connect(address).await.map(plain_socket).map_err(io::Error::other) },
            )
        });
        let connector = match &self.pki {
            Some(pki) => pki.connector_to(plain, &host).map_err(io::Error::other)?,
            None => plain,
        };
        let socket = connector(SocketAddr::new(ip.into(), port)).await;
        if let Err(error) = &socket
            && let Some(rustls::Error::InvalidCertificate(why)) =
                error.get_ref().and_then(|e| e.downcast_ref())
        {
            lock(&self.failed_verifications).push(format!("{host}: {why:?}"));
        }
        socket
    }
}
