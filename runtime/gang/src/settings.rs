//! Reads the description of the gang from the task's variables.

use std::io;
use tepui_core::agent::gang;
use tepui_security::bytes::{digest, hex, unhex};

/// The host and the port at which a member listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub port: u16,
}

pub struct Settings {
    pub key: [u8; 32],
    /// This member's index in `addresses`.
    pub rank: usize,
    pub addresses: Vec<Address>,
    pub slots: u32,
}

impl Settings {
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> io::Result<Settings> {
        let invalid = |name: &str| {
            io::Error::other(format!(
                "{name} is missing or invalid. Start a job on several hosts with 'tepui queue \
                 submit --hosts N'"
            ))
        };
        let text = |name: &str| variable(name).ok_or_else(|| invalid(name));
        let addresses: Option<Vec<Address>> =
            text(gang::ADDRESSES)?.split(' ').map(address).collect();
        let addresses = addresses.ok_or_else(|| invalid(gang::ADDRESSES))?;
        let rank = match text(gang::RANK)?.parse() {
            Ok(rank) if rank < addresses.len() => rank,
            _ => return Err(invalid(gang::RANK)),
        };
        let key = unhex(&text(gang::KEY)?).and_then(|bytes| bytes.try_into().ok());
        let slots = text(gang::SLOTS)?.parse();
        Ok(Settings {
            key: key.ok_or_else(|| invalid(gang::KEY))?,
            rank,
            addresses,
            slots: slots.map_err(|_| invalid(gang::SLOTS))?,
        })
    }

    /// A name that only this gang has, and that other users cannot predict.
    pub fn gang_name(&self) -> String {
        let hash = digest(&[b"name of a gang", &self.key[..]].concat());
        format!("tepui-gang-{}", hex(&hash[..8]))
    }

    /// The abstract Unix socket at which this member serves the remote shell.
    pub fn socket_name(&self) -> String {
        format!("{}-{}", self.gang_name(), self.rank)
    }

    /// The rank for a host argument of the remote shell: a member's name, its rank, or its host.
    pub fn find(&self, host: &str) -> Option<usize> {
        if let Ok(rank) = host.trim_prefix(NAME_PREFIX).parse()
            && rank < self.addresses.len()
        {
            return Some(rank);
        }
        if host == "localhost" {
            return Some(self.rank);
        }
        self.addresses.iter().position(|one| one.host == host)
    }

    /// Names a member in a message.
    pub fn describe(&self, rank: usize) -> String {
        let Address { host, port } = &self.addresses[rank];
        format!("member {rank} at {host}:{port}")
    }
}

const NAME_PREFIX: &str = "member-";

/// A member's name in certificates and host files. Host names cannot be used there, because several
/// agents can have the same one.
pub fn name(rank: usize) -> String {
    format!("{NAME_PREFIX}{rank}")
}

fn address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit_once(':')?;
    Some(Address {
        host: host.trim_matches(['[', ']']).to_owned(),
        port: port.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(rank: &str, key: &str) -> io::Result<Settings> {
        Settings::read(|name| {
            Some(String::from(match name {
                gang::ADDRESSES => "a.example:31000 [fd00::2]:31001 10.0.0.3:31002",
                gang::RANK => rank,
                gang::KEY => key,
                _ => "2",
            }))
        })
    }

    #[test]
    fn a_member_is_found_by_its_name_its_rank_or_its_host() {
        let settings = read("1", &"ab".repeat(32)).unwrap();
        let hosts = ["member-2", "0", "fd00::2", "localhost", "member-3", "b"];
        let found = hosts.map(|host| settings.find(host));
        assert_eq!(found, [Some(2), Some(0), Some(1), Some(1), None, None]);
    }

    #[test]
    fn an_error_names_the_variable_but_not_its_value() {
        let error = |rank, key| read(rank, key).err().unwrap().to_string();
        assert!(error("3", "").starts_with("TEPUI_GANG_RANK is missing"));
        let short = error("0", "abcdef");
        assert!(short.starts_with("TEPUI_GANG_KEY") && !short.contains("abcdef"));
    }
}
