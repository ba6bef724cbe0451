//! Turns the reports of hosts into messages for operators.

use super::ClusterNetwork;
use super::hosts::Contact;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::time::Time;
use tepui_network::Subnet;

impl ClusterNetwork {
    /// Describes what is wrong with the network. Each text has the subnet of the host that it is
    /// about.
    pub fn problems(&self, now: Time) -> Vec<(Subnet, String)> {
        let mut problems = Vec::new();
        let Some(settings) = self.settings() else {
            return problems;
        };
        let unresponsive = self.reporters(now, |contact| &contact.unresponsive);
        let drop_large_packets = self.reporters(now, |contact| &contact.drop_large_packets);
        for (subnet, member) in &self.members {
            let host = &member.entry.hostname;
            let text = if !self.is_polling(subnet, now) {
                if self.view().instances_on(*subnet).next().is_none() {
                    // The host may have been removed, and nothing depends on it.
                    continue;
                }
                format!(
                    "The host {host} no longer receives updates of the cluster network. Check that \
                     its agent runs, and can reach the app scheduler's port."
                )
            } else if let Some(problem) = &member.problem {
                format!("The host {host} cannot use the cluster network: {problem}")
            } else if let Some(others) = unresponsive.get(subnet) {
                format!(
                    "The host {host} does not respond to {} on the cluster network. Allow UDP port \
                     {} between the hosts, in both directions.",
                    self.list(others),
                    settings.port
                )
            } else if let Some(others) = drop_large_packets.get(subnet) {
                format!(
                    "Packets of {} bytes from {} do not reach {host} on the cluster network, so \
                     connections may hang. Lower the MTU, for example with `tepui network enable \
                     --mtu {}`.",
                    settings.mtu,
                    self.list(others),
                    settings.mtu.saturating_sub(90).max(576)
                )
            } else {
                continue;
            };
            problems.push((*subnet, text));
        }
        problems
    }

    /// For each host, the working hosts whose latest poll has it in the set that `select` returns.
    fn reporters(
        &self,
        now: Time,
        select: fn(&Contact) -> &BTreeSet<Subnet>,
    ) -> BTreeMap<Subnet, Vec<Subnet>> {
        let mut reporters: BTreeMap<Subnet, Vec<Subnet>> = BTreeMap::new();
        for (own, contact) in &self.contacts {
            if self.is_polling(own, now) && self.members[own].problem.is_none() {
                for other in select(contact) {
                    reporters.entry(*other).or_default().push(*own);
                }
            }
        }
        reporters
    }

    /// Names the first of these hosts, and counts the others.
    fn list(&self, hosts: &[Subnet]) -> String {
        let first = &self.members[&hosts[0]].entry.hostname;
        match hosts.len() {
            1 => first.clone(),
            2 => format!("{first} and {}", self.members[&hosts[1]].entry.hostname),
            count => format!("{first} and {} other hosts", count - 1),
        }
    }
}
