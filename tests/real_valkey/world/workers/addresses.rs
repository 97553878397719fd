//! Allocates an IP address to each server, as the Pod network would.

use std::net::IpAddr;

use testkit::valkey::Subnet;
use valkey_cluster_operator::model::tls_mode::CLIENT_PORT;

/// The address pool for one run.
pub(crate) struct Addresses {
    subnet: Subnet,
    free: Vec<IpAddr>,
    /// Whether a new server gets the address that was released last.
    reuse: bool,
}

impl Addresses {
    pub(crate) fn new(reuse: bool) -> Self {
        Self { subnet: Subnet::claim(CLIENT_PORT), free: Vec::new(), reuse }
    }

    /// Returns an address for a new server.
    pub(crate) fn take(&mut self) -> IpAddr {
        let released = if self.reuse { self.free.pop() } else { None };
        released.unwrap_or_else(|| self.subnet.next_ip())
    }

    /// Releases an address, so that a later server may reuse it.
    pub(crate) fn free(&mut self, ip: IpAddr) {
        self.free.push(ip);
    }
}
