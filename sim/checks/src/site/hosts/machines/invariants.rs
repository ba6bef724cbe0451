//! The invariants about a host's kernel, polls and launches, which follow the manual's reference of
//! the cluster network. They read none of the machines' state.
//!
//! | invariant | meaning |
//! |---|---|
//! | `views-converge` | the kernel has each version that the host confirms without a problem |
//! | `kernels-are-restored` | and has it again soon after a fault or a foreign change |
//! | `hosts-catch-up` | a host in contact with the leader confirms each version within 10 s |
//! | `polls-back-off` | a failed poll is repeated after a pause, which grows |
//! | `problems-are-reported` | a problem reaches the scheduler within 8 s, and so does its end |
//! | `lost-hosts-are-reported` | within 16 s, and only after five lost probes |
//! | `large-packets-are-reported` | their loss, within 42 s, and only after four lost probes |
//! | `flows-move` | no UDP flow stays for 4 s with an instance that gets no new connections |
//! | `flows-stay` | no other flow is released |
//! | `hosts-are-probed` | at their intervals, and only while they are on the network |
//! | `refused-settings-are-not-used` | a table has only settings that have passed the check |
//! | `rules-come-first` | no device is created without the table that filters its packets |
//! | `containers-join-ready-hosts` | with the launch's view, a table, a device and their zone |
//! | `launches-wait` | for 10 s, or 1 s after a refusal, and a sound host refuses none |
//! | `removal-waits-for-containers` | and follows within 3 s once the last one has ended |

use super::agent::{Agent, Assignment, Launch};
use super::faults::Fault;
use super::kernel::Table;
use super::{Host, Responsive, Snapshot};
use crate::site::{Context, services};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;
use tepui_network::host::{Admission, Operation, Size, TICK, Translation};
use tepui_network::{Poll, Subnet, Version, View};

/// A host keeps up if a leader has accepted a poll that it sent within this time.
const KEEPS_UP_WITHIN: Duration = Duration::from_secs(8);

// Each of these is the manual's time, plus a margin for slow operations and responses.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(10);
const REPORTED_WITHIN: Duration = Duration::from_secs(8);
const USED_AGAIN_WITHIN: Duration = Duration::from_secs(3);
const LOSS_REPORTED_WITHIN: Duration = Duration::from_secs(16);
const WRONG_MTU_REPORTED_WITHIN: Duration = Duration::from_secs(42);
const MOVED_WITHIN: Duration = Duration::from_secs(4);
const REMOVED_WITHIN: Duration = Duration::from_secs(3);
const BUSY_PROBED_WITHIN: Duration = Duration::from_secs(3);
const IDLE_PROBED_WITHIN: Duration = Duration::from_secs(17);

const LAUNCH_WAITS_MIN: Duration = Duration::from_secs(1);
const LAUNCH_WAITS_MAX: Duration = Duration::from_secs(10);

const LOST_PROBES: u32 = 5;
/// They take about 12 s.
const LOST_PROBES_OF_NEW_HOST: u32 = 15;
const LOST_LARGE_PROBES: u32 = 4;

#[derive(Debug, Default)]
struct Peer {
    /// How many probes in a row were lost.
    lost: u32,
    /// Whether it has replied since the probes started.
    has_replied: bool,
    /// Whether the view has also listed it ever since that reply.
    is_known: bool,
    /// When the last probe was sent, or the duty to send one began.
    probed_at: Duration,
    has_instances: bool,
    /// When the view last listed it, or the agent could not follow the view.
    listed_at: Duration,
    /// Since when so many probes have been lost that it must be reported.
    reportable_since: Option<Duration>,
    may_be_avoided_until: Duration,
    /// Since when it has had instances, and packets have not reached it.
    lost_since: Option<Duration>,
    /// How many full-size probes in a row were lost.
    lost_large: u32,
    may_drop_large_until: Duration,
    /// Since when only small packets have reached it.
    drops_large_since: Option<Duration>,
}

/// What has happened around a host.
#[derive(Debug, Default)]
pub(super) struct Watch {
    /// When the latest poll that a leader has accepted was sent.
    pub accepted: Option<Duration>,
    /// The latest poll of the agent's process.
    poll: Option<Poll>,
    /// Whether the host has reported a problem, and has confirmed no version since.
    has_reported_problem: bool,
    /// Since when nothing has kept the host from following the leader.
    contact_since: Duration,
    /// A version of the leader, and when it was current.
    awaited: Option<(Version, Duration)>,
    /// How many polls in a row have failed, and when the last one did.
    failures: u32,
    failed_at: Duration,
    /// When the host last had a reason to keep the network.
    needed_at: Duration,
    peers: BTreeMap<Subnet, Peer>,
}

/// How long a launch that begins now waits for the network.
pub(super) fn launch_timeout(refused_at: Option<Duration>, now: Duration) -> Duration {
    match refused_at {
        Some(at) if now < at + LAUNCH_WAITS_MAX => LAUNCH_WAITS_MIN,
        _ => LAUNCH_WAITS_MAX,
    }
}

/// A later leader's view replaces all versions of its predecessors.
fn includes(applied: Option<Version>, wanted: Version) -> bool {
    applied.is_some_and(|one| {
        one.term > wanted.term || (one.has_leader_of(wanted) && one.changes >= wanted.changes)
    })
}

impl Watch {
    pub fn on_restart(&mut self, now: Duration) {
        self.poll = None;
        self.contact_since = now;
        self.needed_at = now;
        self.restart_probes();
    }

    pub fn on_assignment(&mut self) {
        self.failures = 0;
    }

    pub fn on_response(&mut self, now: Duration, is_update: bool) {
        if is_update {
            self.failures = 0;
        } else {
            self.failures += 1;
            self.failed_at = now;
            self.contact_since = now;
        }
    }

    pub fn on_probe(&mut self, now: Duration, host: Subnet, size: Size, is_answered: bool) {
        let peer = self.peers.entry(host).or_default();
        peer.probed_at = now;
        peer.has_replied |= is_answered;
        peer.is_known |= is_answered;
        let lost = match size {
            Size::Small => &mut peer.lost,
            Size::Full => &mut peer.lost_large,
        };
        *lost = if is_answered { 0 } else { *lost + 1 };
        if peer.lost >= LOST_PROBES && peer.is_known {
            peer.reportable_since.get_or_insert(now);
        } else {
            peer.reportable_since = None;
        }
    }

    pub fn restart_probes(&mut self) {
        for peer in self.peers.values_mut() {
            peer.lost_since = None;
            peer.drops_large_since = None;
            peer.has_replied = false;
            peer.is_known = false;
            peer.reportable_since = None;
        }
    }

    pub fn on_view(&mut self, view: &View) {
        for (subnet, peer) in &mut self.peers {
            if view.instances_on(*subnet).next().is_none() {
                peer.lost_since = None;
            }
            if !view.hosts().contains_key(subnet) {
                peer.is_known = false;
                peer.reportable_since = None;
                peer.drops_large_since = None;
            }
        }
    }

    /// The latest update, if the latest poll has confirmed it, and it puts the host on the network.
    fn confirmed<'a>(&self, agent: &'a Agent) -> Option<&'a Snapshot> {
        let received = agent.received.as_deref()?;
        let is_confirmed = self.poll.as_ref()?.applied == Some(received.version);
        (is_confirmed && received.subnet.is_some()).then_some(received)
    }

    pub fn is_confirmed(&self, agent: &Agent) -> bool {
        self.confirmed(agent).is_some() && !self.has_reported_problem
    }

    pub fn may_avoid(&self, host: Subnet, now: Duration) -> bool {
        let peer = self.peers.get(&host);
        peer.is_some_and(|peer| now < peer.may_be_avoided_until)
    }

    pub fn is_lost_for(&self, host: Subnet, time: Duration, now: Duration) -> bool {
        let since = self.peers.get(&host).and_then(|peer| peer.lost_since);
        since.is_some_and(|since| now > since + time)
    }
}

impl Host {
    pub fn keeps_up(&self, now: Duration) -> bool {
        (self.watch.accepted).is_some_and(|at| now < at + KEEPS_UP_WITHIN)
    }

    /// Whether the kernel uses this translation, although the host reports no problem.
    pub fn translates(&self, translation: Translation) -> bool {
        let mut all = self.kernel.table.iter().flat_map(Table::translations);
        all.any(|one| one == translation) && !self.watch.has_reported_problem
    }

    fn violate(&self, cx: &mut Context<'_>, invariant: &'static str, found: &str) {
        cx.violate(invariant, format!("{} {found}", self.name));
    }

    /// Records the conditions under which the deadlines run.
    pub(super) fn observe(&mut self, cx: &Context<'_>, responsive: &Responsive) {
        let now = cx.now();
        let (agent, watch) = (&self.agent, &mut self.watch);
        let has_network = agent.assignment.is_some_and(|one| one.has_network);
        let is_leader_ready = cx.is_subscribed() && (cx.is_stored() || cx.faults() == 0);
        let is_in_contact = has_network
            && self.is_connected
            && is_leader_ready
            && agent.assignment == Assignment::current(cx)
            && cx
                .node(&self.name)
                .is_some_and(|node| cx.agent_id(node).is_some())
            && !agent
                .connection
                .as_ref()
                .is_some_and(|one| one.is_stuck(now));
        if !is_in_contact {
            watch.contact_since = now;
        }
        let is_used = !self.containers.is_empty() || !agent.launches.is_empty();
        if has_network || is_used || agent.assignment.is_none() {
            watch.needed_at = now;
        }
        for subnet in agent.names.hosts().keys() {
            let peer = watch.peers.entry(*subnet).or_default();
            let has_instances = agent.names.instances_on(*subnet).next().is_some();
            let is_other = Some(*subnet) != self.kernel.subnet;
            let is_sound = now >= self.faults.sound_from;
            if is_other && is_sound && has_instances && !responsive.contains_key(subnet) {
                peer.lost_since.get_or_insert(now);
            } else {
                peer.lost_since = None;
            }
            if is_other && is_sound && responsive.get(subnet) == Some(&Size::Small) {
                peer.drops_large_since.get_or_insert(now);
            } else {
                peer.drops_large_since = None;
            }
        }
        let can_probe = agent.is_probing && now >= self.faults.sound_from;
        for (subnet, peer) in &mut watch.peers {
            let is_listed = agent.names.hosts().contains_key(subnet);
            let has_instances = agent.names.instances_on(*subnet).next().is_some();
            let has_changed =
                std::mem::replace(&mut peer.has_instances, has_instances) != has_instances;
            let is_back = peer.listed_at + 2 * TICK < now;
            if is_listed || !can_probe {
                peer.listed_at = now;
            }
            if is_listed
                && (is_back || has_changed || !can_probe || Some(*subnet) == self.kernel.subnet)
            {
                peer.probed_at = now;
            }
            if peer.lost >= LOST_PROBES {
                peer.may_be_avoided_until = now + USED_AGAIN_WITHIN;
            }
            if peer.lost_large >= LOST_LARGE_PROBES {
                peer.may_drop_large_until = now + USED_AGAIN_WITHIN;
            }
        }
    }

    pub(super) fn check_poll(&mut self, cx: &mut Context<'_>, poll: &Poll) {
        let now = cx.now();
        let pause = match self.watch.failures {
            0 => Duration::ZERO,
            1..6 => Duration::from_millis(100),
            _ => Duration::from_secs(1),
        };
        if now < self.watch.failed_at + pause {
            self.violate(cx, "network.polls-back-off", "repeats a failed poll early");
        }
        for host in &poll.report.unresponsive {
            cx.probe("network.lost-host-reported");
            let peer = self.watch.peers.get(host);
            let is_new =
                peer.is_some_and(|one| !one.has_replied && one.lost < LOST_PROBES_OF_NEW_HOST);
            if is_new || !self.watch.may_avoid(*host, now) {
                let found = format!("reports {host} too early: {peer:?}");
                self.violate(cx, "network.lost-hosts-are-reported", &found);
            }
        }
        for host in &poll.report.drop_large_packets {
            cx.probe("network.large-packets-reported");
            let peer = self.watch.peers.get(host);
            if peer.is_none_or(|peer| now >= peer.may_drop_large_until) {
                let found = format!("reports {host}, which large packets reach");
                self.violate(cx, "network.large-packets-are-reported", &found);
            }
        }
        self.watch.poll = Some(poll.clone());
        if poll.report.problem.is_some() {
            cx.probe("network.problem-reported");
            self.watch.has_reported_problem = true;
        } else if let Some(expected) = self.watch.confirmed(&self.agent) {
            self.watch.has_reported_problem = false;
            if now >= self.faults.damaged_until
                && let Err(found) = self.compare_kernel(now, expected)
            {
                self.violate(cx, "network.views-converge", &found);
            }
        }
    }

    /// Checks the deadlines. The agent is between two jobs.
    pub(super) fn audit(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let is_sound = now >= self.faults.sound_from;
        let has_network = self.agent.assignment.is_some_and(|one| one.has_network);
        let expected = self.watch.confirmed(&self.agent);
        if let Some(expected) = expected.filter(|_| now >= self.faults.writable_from && has_network)
        {
            if let Err(found) = self.compare_kernel(now, expected) {
                self.violate(cx, "network.kernels-are-restored", &found);
            } else if is_sound && !self.kernel.is_firewall_open {
                self.violate(cx, "network.kernels-are-restored", "has a closed firewall");
            }
        }
        let kernel = &mut self.kernel;
        if !is_sound || !has_network || self.agent.version.is_none() {
            kernel.flows.values_mut().for_each(|at| *at = now);
        }
        for translation in kernel.table.iter().flat_map(Table::translations) {
            kernel.flows.insert(translation, now);
        }
        let mut flows = self.kernel.flows.iter();
        if let Some((flow, _)) = flows.find(|(_, at)| now > **at + MOVED_WITHIN) {
            self.violate(cx, "network.flows-move", &format!("keeps {flow:?}"));
        }
        if now > self.watch.needed_at + REMOVED_WITHIN && !self.kernel.is_empty() {
            let found = "keeps a disabled network without containers";
            self.violate(cx, "network.removal-waits-for-containers", found);
        }
        for (host, peer) in &self.watch.peers {
            let interval = match peer.has_instances {
                true => BUSY_PROBED_WITHIN,
                false => IDLE_PROBED_WITHIN,
            };
            let is_listed = self.agent.names.hosts().contains_key(host);
            if (is_listed && now > peer.probed_at + interval)
                || (!is_listed && peer.probed_at > peer.listed_at + BUSY_PROBED_WITHIN)
            {
                self.violate(
                    cx,
                    "network.hosts-are-probed",
                    &format!("has {host}: {peer:?}"),
                );
            }
        }
        self.audit_polls(cx);
    }

    fn audit_polls(&mut self, cx: &mut Context<'_>) {
        let now = cx.now();
        let since = self.watch.contact_since;
        let (Some(poll), Some(leader)) = (&self.watch.poll, services(cx)) else {
            if now > since + CONFIRMED_WITHIN {
                self.violate(cx, "network.hosts-catch-up", "does not poll");
            }
            return;
        };
        match self.watch.awaited {
            Some((version, at)) if at > since && !includes(poll.applied, version) => {
                if now > at + CONFIRMED_WITHIN {
                    let found = format!("has not confirmed {version:?}");
                    self.violate(cx, "network.hosts-catch-up", &found);
                }
            }
            _ => {
                let update = leader.network_update(&self.identity(poll), poll.applied);
                self.watch.awaited = Some((update.version, now));
            }
        }
        if now < since + REPORTED_WITHIN {
            return;
        }
        let began = (self.faults.began(Fault::Firewall)).or(self.faults.began(Fault::NameServer));
        match &poll.report.problem {
            Some(problem) if now > self.faults.sound_from + Duration::from_secs(1) => {
                let found = format!("still reports: {problem}");
                self.violate(cx, "network.problems-are-reported", &found);
            }
            None if began.is_some_and(|at| now > at + REPORTED_WITHIN) => {
                self.violate(cx, "network.problems-are-reported", "hides its fault");
            }
            _ => {}
        }
        for (host, peer) in &self.watch.peers {
            let is_reported = poll.report.unresponsive.contains(host);
            if is_reported && now > peer.may_be_avoided_until + USED_AGAIN_WITHIN {
                let found = format!("still reports {host}");
                self.violate(cx, "network.lost-hosts-are-reported", &found);
            }
            let is_overdue = self.watch.is_lost_for(*host, LOSS_REPORTED_WITHIN, now)
                || (peer.reportable_since).is_some_and(|at| now > at + BUSY_PROBED_WITHIN);
            if is_overdue && !is_reported {
                let found = format!("does not report {host}");
                self.violate(cx, "network.lost-hosts-are-reported", &found);
            }
            if (peer.drops_large_since).is_some_and(|at| now > at + WRONG_MTU_REPORTED_WITHIN)
                && !poll.report.drop_large_packets.contains(host)
            {
                let found = format!("does not report {host}");
                self.violate(cx, "network.large-packets-are-reported", &found);
            }
        }
    }

    pub(super) fn check_operation(&self, cx: &mut Context<'_>, operation: &Operation) {
        match operation {
            Operation::Connect { layout, .. } => {
                let table = self.kernel.table.as_ref();
                let is_filtered = table.is_some_and(|table| table.layout == *layout);
                if !is_filtered && cx.now() >= self.faults.damaged_until {
                    self.violate(cx, "network.rules-come-first", "connects without a table");
                }
            }
            Operation::ReplaceTable { layout, .. } if self.agent.checked != Some(*layout) => {
                self.violate(
                    cx,
                    "network.refused-settings-are-not-used",
                    &format!("uses {layout:?}"),
                );
            }
            Operation::Remove { .. } if !self.containers.is_empty() => {
                let found = "removes the network from under its containers";
                self.violate(cx, "network.removal-waits-for-containers", found);
            }
            _ => {}
        }
    }

    pub(super) fn check_release(&self, cx: &mut Context<'_>, flow: Translation) {
        let mut used = self.kernel.table.iter().flat_map(Table::translations);
        let is_sound = cx.now() >= self.faults.writable_from;
        if is_sound && used.any(|one| one == flow) && !self.kernel.retired.contains(&flow) {
            self.violate(cx, "network.flows-stay", &format!("releases {flow:?}"));
        }
    }

    pub(super) fn check_admission(&self, cx: &mut Context<'_>, launch: &Launch, got: &Admission) {
        let now = cx.now();
        let waited = now - launch.began;
        match got {
            Admission::Granted(_) => {
                let has_view = match (self.agent.version, launch.join.version) {
                    (None, _) => false,
                    (Some(_), None) => true,
                    (own, Some(wanted)) => includes(own, wanted),
                };
                let is_set_up = self.kernel.table.is_some() && self.kernel.tunnel.is_some();
                let lacks_setup = !is_set_up && now >= self.faults.damaged_until;
                if !has_view || lacks_setup || self.faults.has(Fault::NameServer) {
                    let found = format!("admits {:?} too early", launch.join);
                    self.violate(cx, "network.containers-join-ready-hosts", &found);
                }
            }
            Admission::Delayed(reason) => {
                if waited >= launch.launch_timeout {
                    self.violate(cx, "network.launches-wait", &format!("delays: {reason}"));
                }
            }
            Admission::Refused(reason) => {
                cx.probe("network.launch-refused");
                // After a launch has given up, the next ones wait only briefly.
                let calm_since = self.watch.contact_since.max(self.faults.sound_from);
                if waited < launch.launch_timeout
                    || now > calm_since + 2 * LAUNCH_WAITS_MAX + CONFIRMED_WITHIN / 2
                {
                    self.violate(cx, "network.launches-wait", &format!("refuses: {reason}"));
                }
            }
        }
    }

    pub(super) fn check_attached(&self, cx: &mut Context<'_>, address: Ipv4Addr) {
        let table = self.kernel.table.as_ref();
        let has_zone = table.is_some_and(|table| {
            table.layout.own.contains(address) && table.zone_of(address).is_some()
        });
        if !has_zone && cx.now() >= self.faults.damaged_until {
            let found = format!("starts {address} without a zone");
            self.violate(cx, "network.containers-join-ready-hosts", &found);
        }
    }
}
