//! Has a challenge fetched as the CA would, before the CA is asked. A failure here does not count
//! against the CA's rate limits, and can name the wrong DNS record.

use crate::interface::Setup;
use crate::{Call, Error, Reply};
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::net::{IpAddr, SocketAddr};

/// The only port on which a CA starts an HTTP-01 challenge.
pub const HTTP_PORT: u16 = 80;

const ADDRESSES_MAX: usize = 32;

const POINT_HERE: &str = "Point the record to a load balancer of this cluster, or remove it";

/// What is wrong with one address of a domain. No message quotes a response, because the author
/// of an app chooses the domain and could point it to an internal server.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressProblem {
    /// The address is link-local, multicast or unspecified.
    #[error("which no CA can reach. {POINT_HERE}")]
    Reserved,
    /// The connection is refused.
    #[error(
        "which refuses connections on port 80. Correct the record, or run a load balancer on that \
         port with `tepui balancer add`"
    )]
    Closed,
    /// The connection to an IPv6 address is refused.
    #[error(
        "which refuses connections on port 80. Correct the record, or let the load balancer on \
         that host listen on IPv6 too, with `tepui balancer add HOST --ip ::`"
    )]
    ClosedForIpv6,
    /// There is no response in time.
    #[error(
        "which does not answer on port 80. Correct the record, or open the port in the firewall. \
         If only the masters cannot reach that address, run `tepui acme enable --skip-self-check`"
    )]
    Silent,
    /// This host has no route to the address.
    #[error(
        "to which the scheduler's host has no route. Correct the record, or run `tepui acme \
         enable --skip-self-check`"
    )]
    NoRoute,
    /// The response has this status instead of 200.
    #[error(
        "which answers the challenge with HTTP {0}. If it is a load balancer of this cluster, \
         check that no other server has its port 80. Otherwise, correct the record"
    )]
    Status(u16),
    /// The response redirects to another URL than the same one with HTTPS.
    #[error("which redirects the challenge elsewhere. {POINT_HERE}")]
    Redirect,
    /// The response does not have the account's thumbprint.
    #[error("which is not one of this cluster's load balancers. {POINT_HERE}")]
    Foreign,
}

/// Link-local addresses include the metadata services of cloud providers.
fn is_reserved(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_local || address.is_unspecified() || address.is_multicast()
}

/// Checks that every address of some names answers a challenge with the account's thumbprint.
#[derive(Debug)]
pub struct SelfCheck {
    domain: String,
    thumbprint: String,
    /// The names and ports that are not resolved yet. The last one is next.
    servers: Vec<(String, u16)>,
    /// The addresses of the name that is being checked.
    addresses: Vec<SocketAddr>,
}

impl SelfCheck {
    fn new(domain: &str, setup: &Setup, servers: Vec<(String, u16)>) -> SelfCheck {
        SelfCheck {
            domain: domain.into(),
            thumbprint: setup.acme.thumbprint.clone(),
            servers,
            addresses: Vec::new(),
        }
    }

    /// Asks the addresses that the CA will ask.
    pub fn of_domain(domain: &str, setup: &Setup) -> SelfCheck {
        SelfCheck::new(domain, setup, vec![(domain.into(), HTTP_PORT)])
    }

    /// Asks the hosts that are marked as load balancers, at their own addresses.
    pub fn of_balancers(domain: &str, setup: &Setup) -> SelfCheck {
        let mut servers = Vec::new();
        for balancer in setup.balancers.iter().rev() {
            let host = match balancer.ip.as_deref() {
                None | Some("::" | "0.0.0.0") => &balancer.hostname,
                Some(ip) => ip,
            };
            servers.push((host.into(), balancer.http_port));
        }
        SelfCheck::new(domain, setup, servers)
    }

    pub fn resolve_next(&mut self) -> Option<Call> {
        let (name, port) = self.servers.pop()?;
        Some(Call::Resolve(name, port))
    }

    /// Returns the next call, or `None` once the check has passed.
    pub fn resume(&mut self, result: Result<Reply, Error>) -> Result<Option<Call>, Error> {
        match result? {
            Reply::Addresses(found) => {
                self.addresses = found.map_err(Error::NoRecord)?;
                if self.addresses.is_empty() {
                    return Err(Error::NoRecord("the DNS response is empty".into()));
                }
                // A fixed order keeps the message the same from one check to the next.
                self.addresses.sort();
                self.addresses.dedup();
                self.addresses.truncate(ADDRESSES_MAX);
                let allowed = self.addresses.iter().filter(|one| !is_reserved(one.ip()));
                Ok(Some(Call::Fetch {
                    domain: self.domain.clone(),
                    addresses: allowed.copied().collect(),
                    thumbprint: self.thumbprint.clone(),
                }))
            }
            Reply::Fetched(results) => {
                self.judge(results)?;
                Ok(self.resolve_next())
            }
            reply => unreachable!("{reply:?} does not answer a self-check"),
        }
    }

    fn judge(&self, results: Vec<Result<(), AddressProblem>>) -> Result<(), Error> {
        let has_passed = results.iter().any(Result::is_ok);
        let mut results = results.into_iter();
        for address in self.addresses.iter().map(SocketAddr::ip) {
            let result = if is_reserved(address) {
                Err(AddressProblem::Reserved)
            } else {
                results.next().expect("each address has a result")
            };
            let problem = match result {
                Ok(()) => continue,
                // A host without IPv6 cannot judge an AAAA record. The CA then decides.
                Err(AddressProblem::NoRoute) if address.is_ipv6() && has_passed => continue,
                Err(AddressProblem::Closed) if address.is_ipv6() => AddressProblem::ClosedForIpv6,
                Err(problem) => problem,
            };
            return Err(Error::WrongRecord { address, problem });
        }
        Ok(())
    }
}
