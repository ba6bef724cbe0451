//! The hosts on the cluster network, and their subnets.

use super::ClusterNetwork;
use crate::Writes;
use crate::api::{Error, NetworkHost};
use crate::keys::{NETWORK_HOST, key};
use crate::plain_text;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::AgentId;
use tepui_core::model::HostRef;
use tepui_core::time::Time;
use tepui_core::wire;
use tepui_network::{Change, HostEntry, HostReport, POLL_WAIT, Poll, Settings, Subnet};

/// A host counts as polling for this long after a poll.
pub const POLLING: Duration = POLL_WAIT.saturating_add(Duration::from_secs(8));

/// The length of a WireGuard key in Base64.
const KEY_BYTES: usize = 44;
const HOSTNAME_BYTES_MAX: usize = 255;

/// The stored record of a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub host: HostRef,
    pub agent_id: AgentId,
    pub entry: HostEntry,
    /// It is stored because it affects placement, which predictions must reproduce.
    pub problem: Option<String>,
}

/// What a host has reported in its latest poll.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Contact {
    pub at: Time,
    /// How many changes of this term the host has applied.
    pub applied: u64,
    pub unresponsive: BTreeSet<Subnet>,
    pub drop_large_packets: BTreeSet<Subnet>,
}

/// Checks the fields that other hosts pass to programs.
fn validate(report: &HostReport) -> Result<(), Error> {
    if report.address.parse::<IpAddr>().is_err() {
        return Err(Error::invalid("/address", "must be an IP address"));
    }
    let key = &report.public_key;
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/".contains(&byte);
    let is_key = key.len() == KEY_BYTES
        && key
            .strip_suffix('=')
            .is_some_and(|digits| digits.bytes().all(is_base64));
    if !key.is_empty() && !is_key {
        return Err(Error::invalid("/public_key", "must be a WireGuard key"));
    }
    if report.hostname.len() > HOSTNAME_BYTES_MAX {
        return Err(Error::invalid("/hostname", "must have at most 255 bytes"));
    }
    Ok(())
}

impl ClusterNetwork {
    /// The subnet of a host that has polled.
    pub fn subnet_of(&self, host: &HostRef) -> Option<Subnet> {
        let mut members = self.members.iter();
        let (subnet, _) = members.find(|(_, member)| member.host == *host)?;
        Some(*subnet)
    }

    /// The subnets of the hosts that have not polled in this term.
    pub fn silent_hosts(&self) -> Vec<Subnet> {
        let all = self.members.keys().copied();
        all.filter(|one| !self.contacts.contains_key(one)).collect()
    }

    /// Records a host's poll, and admits the host if it is new. Returns the agents whose record
    /// has changed, so that their tasks must be published again.
    pub fn on_poll(
        &mut self,
        host: &HostRef,
        poll: &Poll,
        now: Time,
        writes: &mut Writes,
    ) -> Result<Vec<AgentId>, Error> {
        let Some(settings) = self.settings().copied() else {
            return Ok(Vec::new());
        };
        let report = &poll.report;
        validate(report)?;
        let subnet = self.choose_subnet(host, report, &settings, now)?;
        let member = Member {
            host: host.clone(),
            agent_id: report.agent_id.clone(),
            entry: HostEntry {
                hostname: plain_text(&report.hostname),
                address: report.address.clone(),
                public_key: report.public_key.clone(),
            },
            problem: report.problem.as_deref().map(plain_text),
        };
        let mut changed = Vec::new();
        let before = self.members.get(&subnet);
        if before != Some(&member) {
            changed.extend(before.map(|before| before.agent_id.clone()));
            changed.push(member.agent_id.clone());
            self.refuse_shared_key(subnet, &member)?;
            writes.put(key(NETWORK_HOST, subnet), wire::encode(&member));
            self.insert_member(subnet, member);
        }
        let members = |reported: &BTreeSet<Subnet>| {
            let known = reported.iter().filter(|one| self.members.contains_key(one));
            known.copied().collect()
        };
        let applied = match poll.applied {
            Some(version) if version.has_leader_of(self.feed.version()) => version.changes,
            _ => 0,
        };
        let contact = Contact {
            at: now,
            applied,
            unresponsive: members(&report.unresponsive),
            drop_large_packets: members(&report.drop_large_packets),
        };
        self.contacts.insert(subnet, contact);
        Ok(changed)
    }

    fn choose_subnet(
        &self,
        host: &HostRef,
        report: &HostReport,
        settings: &Settings,
        now: Time,
    ) -> Result<Subnet, Error> {
        if let Some(subnet) = self.subnet_of(host) {
            return Ok(subnet);
        }
        // A host without a certificate is known by its agent's id. That changes with a new agent,
        // or when the cluster is secured, while the host's address stays the same.
        for (subnet, member) in &self.members {
            if !matches!(member.host, HostRef::Agent(_)) || member.entry.address != report.address {
                continue;
            }
            // Two running agents can share an address. They must not take turns with one subnet.
            let uses_subnet = report.subnet == Some(*subnet) && report.problem.is_none();
            if member.agent_id == report.agent_id || uses_subnet || !self.is_polling(subnet, now) {
                return Ok(*subnet);
            }
        }
        let free = || {
            let all = settings.host_subnets();
            all.filter(|subnet| !self.members.contains_key(subnet))
        };
        let in_use = free().find(|subnet| Some(*subnet) == report.subnet);
        in_use.or_else(|| free().next()).ok_or_else(|| {
            let message = format!(
                "All {} subnets of the cluster network {} are in use. Run `tepui network forget \
                 HOST` for hosts that no longer exist.",
                self.members.len(),
                settings.subnet
            );
            Error::invalid("/subnet", message)
        })
    }

    /// WireGuard identifies peers by their keys, so a second host with the same key would receive
    /// the first one's packets.
    fn refuse_shared_key(&self, own: Subnet, new: &Member) -> Result<(), Error> {
        let key = &new.entry.public_key;
        for (subnet, other) in &self.members {
            if *subnet != own && !key.is_empty() && other.entry.public_key == *key {
                let message = format!(
                    "The host {} has the same WireGuard key. If that is an earlier identity of \
                     this host, run `tepui network forget {subnet}`.",
                    other.entry.hostname
                );
                return Err(Error::invalid("/public_key", message));
            }
        }
        Ok(())
    }

    pub(super) fn insert_member(&mut self, subnet: Subnet, member: Member) {
        let entry = member.entry.clone();
        self.members.insert(subnet, member);
        self.feed.publish(Change::Host(subnet, Some(entry)));
    }

    /// Takes a host off the network, and returns its agent. `None` if no host has this subnet.
    pub fn remove_member(&mut self, subnet: Subnet, writes: &mut Writes) -> Option<AgentId> {
        let member = self.members.remove(&subnet)?;
        self.contacts.remove(&subnet);
        writes.delete(key(NETWORK_HOST, subnet));
        self.feed.publish(Change::Host(subnet, None));
        Some(member.agent_id)
    }

    /// Whether a host has polled recently, or has not had the time to find this leader yet.
    pub(super) fn is_polling(&self, subnet: &Subnet, now: Time) -> bool {
        let last = self.contacts.get(subnet).map_or(self.began, |one| one.at);
        now.since(last) < POLLING
    }

    /// How many changes of this term every polling host has applied.
    pub(super) fn applied_by_all(&self, now: Time) -> u64 {
        let polling = self.members.keys().filter(|one| self.is_polling(one, now));
        let applied = polling.map(|one| self.contacts.get(one).map_or(0, |it| it.applied));
        applied.min().unwrap_or(u64::MAX)
    }

    /// The agents that have reported that they cannot run containers on the network.
    pub fn unusable_agents(&self) -> BTreeSet<AgentId> {
        let broken = self.members.values().filter(|one| one.problem.is_some());
        broken.map(|member| member.agent_id.clone()).collect()
    }

    pub fn hosts(&self, now: Time) -> Vec<NetworkHost> {
        let describe = |(subnet, member): (&Subnet, &Member)| NetworkHost {
            subnet: *subnet,
            host: member.host.clone(),
            agent_id: member.agent_id.clone(),
            hostname: member.entry.hostname.clone(),
            address: member.entry.address.clone(),
            problem: member.problem.clone(),
            is_polling: self.is_polling(subnet, now),
            instances: self.view().instances_on(*subnet).count(),
        };
        self.members.iter().map(describe).collect()
    }
}
