//! Assigns ids to the masters if `--masters` lists only their addresses, and determines which entry
//! of the list is this master.

use super::{Flags, Member, member};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};
use tepui_process::cli::Failure;
use tepui_process::net::address;

/// One entry of `--masters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Listed {
    Numbered(Member),
    /// `host:port`. The master's number is its position in the list, from 1.
    Plain(String),
}

/// Reads `ID=HOST:PORT` or `HOST:PORT`.
pub(super) fn listed(text: &str) -> Result<Listed, String> {
    if text.contains('=') {
        member(text)
            .map(Listed::Numbered)
            .map_err(|error| error.to_string())
    } else {
        address::parse(text)
            .map(Listed::Plain)
            .map_err(|error| error.to_string())
    }
}

impl Flags {
    /// Returns a copy of these flags in which every master in `--masters`, and this master itself,
    /// has a number. Masters that were listed without numbers are numbered in order, from 1.
    pub(super) fn numbered(&self) -> Result<Flags, Failure> {
        let is_plain = |listed: &Listed| matches!(listed, Listed::Plain(_));
        let has_plain = self.listed.iter().any(is_plain);
        if has_plain && !self.listed.iter().all(is_plain) {
            return Err(Failure::usage(
                "--masters numbers only some of the masters: give a number to each, or to none",
            ));
        }
        let mut masters: Vec<Member> = Vec::new();
        for (id, listed) in (1..).zip(self.listed.iter().cloned()) {
            masters.push(match listed {
                Listed::Numbered(member) => member,
                Listed::Plain(address) if masters.iter().any(|one| one.address == address) => {
                    let why = format!("--masters names {address} twice: name each master once");
                    return Err(Failure::usage(why));
                }
                Listed::Plain(address) => Member { id, address },
            });
        }
        let id = match self.given_id {
            Some(id) => id,
            None if has_plain && masters.len() > 1 => self.find_id(&masters)?,
            None => 1,
        };
        Ok(Flags {
            id,
            masters,
            ..self.clone()
        })
    }

    /// Finds this master's number: that of the single entry in `masters` whose address points to
    /// this process.
    fn find_id(&self, masters: &[Member]) -> Result<u32, Failure> {
        let port = self.listen.advertise_port.unwrap_or(self.port);
        let ip = self.listen.advertise_ip.unwrap_or(self.listen.ip);
        let name = format!("{}:{port}", self.listen.host_name());
        let is_own = |address: &str| {
            // A name that cannot be resolved yet is assumed to be another host's.
            let mut resolved = address.to_socket_addrs().into_iter().flatten();
            address == name || resolved.any(|at| at.port() == port && is_reached_at(ip, at.ip()))
        };
        let own: Vec<&Member> = masters.iter().filter(|one| is_own(&one.address)).collect();
        if let [own] = own[..] {
            return Ok(own.id);
        }
        let choice = |one: &Member| format!("--id={} for {}", one.id, one.address);
        let choices: Vec<String> = masters.iter().map(choice).collect();
        Err(Failure::usage(format!(
            "{} of --masters is this master's (--ip={ip}, --port={port}): set --ip to this \
             host's address in the list, or add {}",
            match own.len() {
                0 => "no address",
                _ => "more than one address",
            },
            choices.join(", or ")
        )))
    }
}

/// Whether a connection to the address `listed` reaches a process that listens on `own`.
fn is_reached_at(own: IpAddr, listed: IpAddr) -> bool {
    // A wildcard listener is reachable at every address of this host. Binding to `listed` succeeds
    // only if it is such an address.
    own == listed || (own.is_unspecified() && UdpSocket::bind(SocketAddr::new(listed, 0)).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn id(words: &str) -> Result<u32, String> {
        let line = Line::parse_from(format!("master --work_dir=w {words}").split(' '));
        let flags = line.flags.numbered().map_err(|why| format!("{why:?}"))?;
        flags.members().map_err(|why| format!("{why:?}"))?;
        Ok(flags.id)
    }

    #[test]
    fn a_master_finds_its_number_by_its_address() {
        let hosts = "--masters=127.0.0.2:5050,127.0.0.3:5050,127.0.0.1:5051";
        for (flags, number) in [
            ("--ip=127.0.0.3", 2),
            ("--ip=0.0.0.0 --advertise_ip=127.0.0.2", 1),
            ("--ip=0.0.0.0 --port=5051", 3),
            ("--ip=0.0.0.0 --id=2", 2),
        ] {
            assert_eq!(id(&format!("{hosts} {flags}")), Ok(number), "{flags}");
        }
        assert_eq!(id("--masters=localhost:1,localhost:2 --port=2"), Ok(2));
        assert_eq!(id("--masters=2=127.0.0.1:1,1=127.0.0.1:5050"), Ok(1));
    }

    #[test]
    fn a_list_with_ambiguous_numbers_is_refused() {
        for (flags, why) in [
            ("127.0.0.1:1,127.0.0.1:2", "or --id=2 for 127.0.0.1:2"),
            (
                "127.0.0.1:5050,127.0.0.2:5050 --ip=0.0.0.0",
                "more than one",
            ),
            ("127.0.0.1:5050,127.0.0.1:5050", "twice"),
            ("127.0.0.1:5050,2=127.0.0.1:5051", "only some"),
        ] {
            let error = id(&format!("--masters={flags}")).unwrap_err();
            assert!(error.contains(why), "{flags}: {error}");
        }
    }
}
