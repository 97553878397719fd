//! Gives each test loopback addresses that no other test on this machine uses.

use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicU16, Ordering};

/// The second and third octets of the first subnet, 127.100.0.0/24.
const FIRST_SUBNET: u16 = u16::from_be_bytes([100, 0]);
/// The number of subnets to try before giving up.
const MAX_ATTEMPTS: usize = 1000;
/// The last octet and port of the socket that acts as a subnet's lock: a test reserves the subnet by
/// binding it. The kernel releases it no matter how the process exits.
const CLAIM_SOCKET: (u8, u16) = (254, 6378);
/// The number of addresses per subnet to check for servers left behind by a killed test.
const CHECKED_ADDRESSES: u8 = 10;

/// A subnet of 253 loopback addresses, which is reserved until this is dropped.
#[derive(Debug)]
pub struct Subnet {
    number: u16,
    used: u8,
    _claim: TcpListener,
}

impl Subnet {
    /// Claims a subnet for servers with this client port.
    pub fn claim(port: u16) -> Self {
        // Never reuse a subnet within a process, because an earlier test's client may still reconnect.
        static NEXT: AtomicU16 = AtomicU16::new(FIRST_SUBNET);
        let mut numbers = std::iter::repeat_with(|| NEXT.fetch_add(1, Ordering::Relaxed)).take(MAX_ATTEMPTS);
        let free = numbers.find_map(|number| Self::try_claim(number, port));
        free.unwrap_or_else(|| panic!("port {port} is in use on every loopback subnet; stop its server"))
    }

    fn try_claim(number: u16, port: u16) -> Option<Self> {
        let claim = TcpListener::bind((ip_in(number, CLAIM_SOCKET.0), CLAIM_SOCKET.1)).ok()?;
        let is_free = (1..=CHECKED_ADDRESSES)
            .all(|last_octet| TcpListener::bind((ip_in(number, last_octet), port)).is_ok());
        is_free.then_some(Self { number, used: 0, _claim: claim })
    }

    /// Returns the next unused address.
    pub fn next_ip(&mut self) -> IpAddr {
        self.used += 1;
        assert!(self.used < CLAIM_SOCKET.0, "a test can start at most 253 servers in a subnet");
        ip_in(self.number, self.used)
    }
}

fn ip_in(subnet: u16, last_octet: u8) -> IpAddr {
    let [second, third] = subnet.to_be_bytes();
    Ipv4Addr::new(127, second, third, last_octet).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::valkey::PORT;

    #[test]
    fn claims_are_exclusive() {
        let mut first = Subnet::claim(PORT);
        assert!(Subnet::try_claim(first.number, PORT).is_none());
        assert_ne!(first.next_ip(), Subnet::claim(PORT).next_ip());
    }

    #[test]
    fn skips_subnet_with_leftover_server() {
        let mut subnet = Subnet::claim(PORT);
        let (number, _leftover) = (subnet.number, TcpListener::bind((subnet.next_ip(), PORT)).unwrap());
        drop(subnet);
        assert!(Subnet::try_claim(number, PORT).is_none());
    }
}
