//! Reads `--masters` and checks that the other flags agree with it.

use super::Flags;
use std::net::IpAddr;
use tepui_process::cli::Failure;
use tepui_process::net::address;

/// One master in the list that `--masters` specifies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The master's number.
    pub id: u32,
    /// The master's address, as `host:port`.
    pub address: String,
}

/// Why a string is not `ID=HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMember {
    /// The string has no `=` between the ID and the address.
    #[error("'{0}' must be ID=HOST:PORT")]
    Format(String),
    /// The master's ID is not a number.
    #[error("'{0}' is not a master's number")]
    Id(String),
    /// The address is invalid.
    #[error(transparent)]
    Address(#[from] address::InvalidAddress),
}

/// Parses `ID=HOST:PORT`.
///
/// # Errors
/// If the ID or the address is missing or invalid.
pub fn member(text: &str) -> Result<Member, InvalidMember> {
    let (id, at) = text
        .split_once('=')
        .ok_or_else(|| InvalidMember::Format(text.to_owned()))?;
    let id = id
        .parse::<u32>()
        .map_err(|_| InvalidMember::Id(id.to_owned()))?;
    let address = address::parse(at)?;
    Ok(Member { id, address })
}

impl Flags {
    /// The masters in `--masters`. Checks that each number occurs once, that this master is listed
    /// with the address where it listens, and that `--quorum` is a majority.
    ///
    /// # Errors
    /// Says which flag is wrong and what it should be.
    pub(crate) fn members(&self) -> Result<Vec<Member>, Failure> {
        let port = self.listen.advertise_port.unwrap_or(self.port);
        if self.masters.is_empty() {
            if let Some(quorum) = self.quorum.filter(|quorum| *quorum != 1) {
                return Err(Failure::usage(format!(
                    "--quorum={quorum} needs --masters: start each master with all of them, this \
                     one as --id={} --masters={}",
                    self.id,
                    self.example(quorum, port)
                )));
            }
            if self.id != 1 {
                return Err(Failure::usage(format!(
                    "--id={0} needs --masters: 'tepui masters list' prints the list of a cluster \
                     that runs. Without it this would be the only master of a new cluster",
                    self.id
                )));
            }
            let host = self.listen.advertised_host();
            return Ok(vec![Member {
                id: self.id,
                address: format!("{host}:{port}"),
            }]);
        }
        let mut members = self.masters.clone();
        members.sort_by_key(|member| member.id);
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            let id = pair[0].id;
            return Err(Failure::usage(format!(
                "--masters names master {id} twice: give each its own number"
            )));
        }
        let Some(me) = members.iter().find(|member| member.id == self.id) else {
            return Err(Failure::usage(format!(
                "--id={} is not in --masters: add {}=HOST:PORT or choose another number",
                self.id, self.id
            )));
        };
        let majority = tepui_core::ballot::quorum(members.len());
        if let Some(quorum) = self.quorum.filter(|quorum| *quorum != majority) {
            return Err(Failure::usage(format!(
                "--quorum={quorum} does not fit {}: leave it out or set it to {majority}",
                tepui_core::words::counted(&members.len(), "master")
            )));
        }
        self.check_port(me, port)?;
        Ok(members)
    }

    /// An example for an error message: a list of masters of which `quorum` is a majority.
    fn example(&self, quorum: usize, port: u16) -> String {
        let host = self.listen.advertised_host();
        let count = (quorum.clamp(2, 16) * 2 - 1) as u32;
        let one = |id: u32| match id == self.id {
            true => format!("{id}={host}:{port}"),
            false => format!("{id}=HOST:PORT"),
        };
        let all: Vec<String> = (1..=count).map(one).collect();
        all.join(",")
    }

    /// Checks that this master listens at its address in the list, because the other masters
    /// connect to it there.
    fn check_port(&self, me: &Member, port: u16) -> Result<(), Failure> {
        let (host, listed) = me.address.rsplit_once(':').unwrap_or_default();
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let ip = self.listen.advertise_ip.unwrap_or(self.listen.ip);
        if let Ok(named) = host.parse::<IpAddr>()
            && named != ip
            && !ip.is_unspecified()
        {
            return Err(Failure::usage(format!(
                "--masters={}={} does not fit --ip={ip}: others would connect to {named}, where \
                 this master does not listen; add --ip={named}, or --advertise_ip={named} if that \
                 address is forwarded to this one",
                me.id, me.address
            )));
        }
        if listed == port.to_string() {
            return Ok(());
        }
        Err(Failure::usage(format!(
            "--masters={}={} does not fit --port={port}: others would connect to port {listed}, \
             where this master does not listen; use the same port in both, or \
             --advertise_port={listed} if that port is forwarded to this one",
            me.id, me.address
        )))
    }

    /// The address at which other nodes reach this master.
    ///
    /// # Errors
    /// The same errors as [`Flags::members`].
    pub(crate) fn address(&self) -> Result<String, Failure> {
        let members = self.members()?;
        let me = members.into_iter().find(|member| member.id == self.id);
        Ok(me
            .expect("the list was checked to have this master")
            .address)
    }
}
