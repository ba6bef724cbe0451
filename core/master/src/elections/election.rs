//! Decides which instance of one replicated scheduler leads.

use super::Context;
use super::link::Link;
use super::members::{Member, Members};
use super::store::Access;
use crate::Subscriber;
use crate::registry::{Registry, SchedulerChange, SchedulerRecord, Term};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::Peer;
use tepui_core::message::directives::Directives;
use tepui_core::message::replicated::{Part, SILENT_INTERVALS, ToInstance};
use tepui_core::time::Time;

/// After a change of master, how long the new master waits for the instance that the registry
/// records as the scheduler's leader. The wait starts when the first other instance joins, because
/// all instances notice the change at about the same time.
const RESUME_WITHIN: Duration = Duration::from_millis(600);

/// Replaces [`RESUME_WITHIN`] if the stored leader's address accepts no connection. That instance
/// has most likely exited, but a firewall may also block the masters from its port.
const RESUME_UNREACHED_WITHIN: Duration = Duration::from_millis(120);

/// The timeout for an unresponsive leading instance is multiplied by this factor if no other
/// instance could replace it.
const ALONE_FACTOR: u32 = 10;

/// Whether a replicated scheduler has a leading replica, as this master sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
enum Seat {
    /// The master waits for the instance that the registry records as the leader to connect. Either
    /// this master was just elected, or that instance has left and its successor would be outdated.
    Reserved { since: Time, lasts: Duration },
    /// No connected instance leads. The instance that the registry records as the leader may
    /// continue its term if it joins before another is elected.
    Vacant,
    /// The election of the instance on this connection is being stored.
    Electing { peer: Peer },
    /// The instance on this connection leads.
    Taken { peer: Peer, access: Access },
}

/// A term that an instance asks to continue.
pub(super) struct Resumed {
    pub number: u64,
    /// The directives that the instance has received in it.
    pub directives: Directives,
}

/// The leader election of one replicated scheduler: its connected instances, and which of them
/// leads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Election {
    name: String,
    members: Members,
    seat: Seat,
    /// The address of the scheduler's leading replica, as it was last announced to the standby
    /// replicas.
    announced: Option<String>,
    /// Set while the seat is taken.
    pub(super) link: Option<Link>,
}

impl Election {
    /// Creates the election state for the replicated scheduler `name`. Call this when its first
    /// instance joins.
    pub(super) fn new(name: &str, cx: &Context<'_>) -> Election {
        let record = cx.registry().schedulers().get(name);
        let since = cx.now().mono;
        let lasts = RESUME_WITHIN;
        Election {
            name: String::from(name),
            members: Members::default(),
            seat: record.map_or(Seat::Vacant, |_| Seat::Reserved { since, lasts }),
            announced: record.map(|record| record.term().address.clone()),
            link: None,
        }
    }

    pub(super) const fn members(&self) -> &Members {
        &self.members
    }

    /// The connection of the instance that leads.
    pub(super) const fn leader(&self) -> Option<Peer> {
        match self.seat {
            Seat::Taken { peer, .. } => Some(peer),
            Seat::Reserved { .. } | Seat::Vacant | Seat::Electing { .. } => None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.seat {
            Seat::Reserved { since, lasts } => Some(since + lasts),
            Seat::Vacant | Seat::Electing { .. } | Seat::Taken { .. } => None,
        }
    }

    /// Call this when a connection to the address of the recorded leading instance has failed.
    pub(super) fn on_not_listening(&mut self) {
        if let Seat::Reserved { lasts, .. } = &mut self.seat {
            *lasts = RESUME_UNREACHED_WITHIN;
        }
    }

    pub(super) fn matches(&self, registry: &Registry) -> Result<(), String> {
        let Seat::Taken { peer, access } = &self.seat else {
            return Ok(());
        };
        let member = self.members.get(*peer);
        let leads = member.map(|member| (access.term(), member.instance()));
        let term = self.record(registry).map(SchedulerRecord::term);
        let stored = term.map(|term| (term.number, term.instance));
        if leads.is_some() && leads == stored {
            return Ok(());
        }
        Err(format!("{}: {leads:?} leads, not {stored:?}", self.name))
    }

    fn record<'a>(&self, registry: &'a Registry) -> Option<&'a SchedulerRecord> {
        registry.schedulers().get(&self.name)
    }

    /// The scheduler's record, unless its framework has ended.
    fn living_record<'a>(&self, registry: &'a Registry) -> Option<&'a SchedulerRecord> {
        let removed = registry.frameworks().removed();
        let record = self.record(registry);
        record.filter(|record| !removed.contains(&record.term().framework_id))
    }

    pub(super) fn on_any_message(&mut self, peer: Peer) {
        self.members.on_message(peer);
    }

    /// Handles an instance that joins. `term` is the term that the instance asks to continue as the
    /// leader, if any.
    pub(super) fn on_join(
        &mut self,
        peer: Peer,
        member: Member,
        term: Option<Resumed>,
        cx: &mut Context<'_>,
    ) {
        match self.members.find(member.instance()) {
            // This message was delayed on a connection that the instance has given up.
            Some(newer) if newer > peer => return cx.close(peer),
            Some(older) => self.dismiss(older, "it has opened another connection", cx),
            None => {}
        }
        let stored = self.living_record(cx.registry()).map(SchedulerRecord::term);
        let is_free = matches!(self.seat, Seat::Reserved { .. } | Seat::Vacant);
        let number = term.as_ref().map(|term| term.number);
        let resumes = is_free
            && stored.is_some_and(|stored| {
                Some(stored.number) == number && stored.instance == member.instance()
            });
        // A new instance at the recorded leader's address means that this leader has stepped down
        // or was restarted, so there is no reason to wait for it.
        let is_replaced = stored.is_none_or(|stored| stored.address == member.address());
        self.members.insert(peer, member);
        if resumes && let Some(term) = term {
            return self.install(peer, "continues", term.directives, cx);
        }
        if is_free && is_replaced {
            self.vacate(cx);
        }
        let ballot = cx.ballot();
        let leader = self.announced.clone();
        cx.send(peer, ToInstance::Standby { ballot, leader });
        self.review(cx);
    }

    pub(super) fn on_disconnected(&mut self, peer: Peer, cx: &mut Context<'_>) {
        self.remove(peer, "its connection was closed", cx);
        self.review(cx);
    }

    pub(super) fn on_rights_changed(
        &mut self,
        peer: Peer,
        subscriber: &Subscriber,
        cx: &mut Context<'_>,
    ) {
        if !subscriber.may_join(&self.name) {
            self.dismiss(
                peer,
                "its principal has lost the permission for this scheduler",
                cx,
            );
            self.review(cx);
        }
    }

    /// Call this when the leading instance subscribes. It has then restored its state and handles
    /// requests, so its address is announced to the standby instances.
    pub(super) fn on_ready(&mut self, cx: &mut Context<'_>) {
        if let Seat::Taken { peer, access } = &mut self.seat {
            access.on_restored();
            let member = self.members.get(*peer);
            self.announce(member.map(|member| String::from(member.address())), cx);
        }
    }

    pub(super) fn on_ping(&self, peer: Peer, number: u64, cx: &mut Context<'_>) {
        let records = cx.registry().schedulers().iter();
        let others = records.filter(|(name, _)| **name != self.name);
        let other_bytes = others.map(|(_, record)| record.bytes()).sum();
        let of_agents = cx.leading.oldest_agent_version();
        cx.send(
            peer,
            ToInstance::Pong {
                number,
                other_bytes,
                oldest_version: self.members.oldest_version().min(of_agents),
            },
        );
    }

    pub(super) fn on_fetch(&mut self, peer: Peer, after: Option<&str>, cx: &mut Context<'_>) {
        let record = self.record(cx.registry());
        if let (Seat::Taken { access, .. }, Some(record)) = (&mut self.seat, record) {
            cx.send(peer, access.fetch(record, after));
        }
    }

    pub(super) fn on_write(&mut self, peer: Peer, part: Part, cx: &mut Context<'_>) {
        let record = self.record(cx.registry());
        let (Seat::Taken { access, .. }, Some(record)) = (&mut self.seat, record) else {
            return;
        };
        match access.admit(record, &part) {
            Ok(()) => cx.store(&self.name, SchedulerChange::Write(part)),
            Err(why) => {
                self.dismiss(peer, &why, cx);
                self.review(cx);
            }
        }
    }

    pub(super) fn on_written(
        &mut self,
        part: &Part,
        result: Result<(), String>,
        cx: &mut Context<'_>,
    ) {
        let (peer, record) = match (&self.seat, self.record(cx.registry())) {
            (Seat::Taken { peer, access }, Some(record)) if access.term() == part.term => {
                (*peer, record)
            }
            // Ignore the result: the scheduler instance that sent this write has disconnected, or
            // its term is over.
            _ => return,
        };
        if let Err(why) = result {
            self.dismiss(peer, &format!("a write failed: {why}"), cx);
            return self.review(cx);
        }
        let through = part.number;
        let bytes = record.bytes();
        cx.send(peer, ToInstance::Stored { through, bytes });
    }

    pub(super) fn on_elected(&mut self, result: Result<(), String>, cx: &mut Context<'_>) {
        let Seat::Electing { peer } = self.seat else {
            return;
        };
        self.seat = Seat::Vacant;
        match result {
            // Check that the scheduler's record still exists: the batch that stored this election
            // may also have removed the record.
            Ok(()) if self.members.contains(peer) && self.record(cx.registry()).is_some() => {
                self.install(peer, "is elected for", Directives::default(), cx);
            }
            Ok(()) => self.review(cx),
            // Dismiss the candidate without electing another one now, because the registry would
            // reject that one too. The next tick tries again.
            Err(why) => self.dismiss(peer, &format!("its election failed: {why}"), cx),
        }
    }

    /// Call this after an operator's removal of the scheduler's record is stored. Dismisses the
    /// leading instance, if one has joined since the operator's request.
    pub(super) fn on_removed(&mut self, cx: &mut Context<'_>) {
        cx.notice(&self.name, String::from("an operator has removed it"));
        if let Some(peer) = self.leader() {
            self.dismiss(peer, "an operator has removed the scheduler's state", cx);
        }
    }

    /// Whether no instance is connected, and no election is being stored.
    pub(super) fn is_unused(&self) -> bool {
        self.members.len() == 0 && !matches!(self.seat, Seat::Electing { .. })
    }

    /// Called at the end of each interval. Closes the connections of unresponsive instances.
    pub(super) fn count_silence(&mut self, cx: &mut Context<'_>) {
        self.members.count_silence();
        let limit = |peer| match &self.seat {
            Seat::Taken {
                peer: leader,
                access,
            } if *leader == peer => {
                let factor = if self.members.len() == 1 {
                    ALONE_FACTOR
                } else {
                    1
                };
                SILENT_INTERVALS * factor + access.intervals_to_restore()
            }
            _ => SILENT_INTERVALS,
        };
        let members = self.members.iter();
        let silent = members.filter(|(peer, member)| member.silent() > limit(*peer));
        for peer in silent.map(|(peer, _)| peer).collect::<Vec<Peer>>() {
            self.dismiss(peer, "it was unresponsive for too long", cx);
        }
    }

    /// The leader's connection, if the leader is outdated and an upgraded instance would win the
    /// election. A master's API needs a scheduler of the master's own release.
    fn superseded_leader(&self) -> Option<Peer> {
        let leader = self.leader()?;
        let (_, candidate) = self.members.candidate()?;
        let is_superseded = self.members.get(leader)?.is_outdated() && !candidate.is_outdated();
        is_superseded.then_some(leader)
    }

    /// Begins an election if one is due.
    pub(super) fn review(&mut self, cx: &mut Context<'_>) {
        if self.deadline().is_some_and(|at| at <= cx.now().mono) {
            self.vacate(cx);
        }
        if let Some(leader) = self.superseded_leader() {
            self.dismiss(leader, "an upgraded instance takes over", cx);
        }
        let (Seat::Vacant, Some((peer, member))) = (&self.seat, self.members.candidate()) else {
            return;
        };
        let registry = cx.registry();
        let before = self.record(registry).map(SchedulerRecord::term);
        let term = Term {
            number: before.map_or(0, |term| term.number) + 1,
            instance: member.instance(),
            address: String::from(member.address()),
            framework_id: match self.living_record(registry) {
                Some(record) => record.term().framework_id.clone(),
                None => cx.new_framework_id(),
            },
        };
        self.seat = Seat::Electing { peer };
        cx.store(&self.name, SchedulerChange::Elect(term));
    }

    /// Makes the scheduler instance connected on `peer` the leader, and notifies it. The registry
    /// must already have stored its term. The instance follows `directives`.
    fn install(&mut self, peer: Peer, verb: &str, directives: Directives, cx: &mut Context<'_>) {
        let record = self
            .record(cx.registry())
            .expect("the leader's term is stored");
        let Term {
            number, address, ..
        } = record.term();
        let access = Access::new(record);
        self.seat = Seat::Taken { peer, access };
        self.link = Some(Link::new(peer, directives));
        cx.notice(&self.name, format!("{address} {verb} term {number}"));
        let lead = ToInstance::Lead {
            ballot: cx.ballot(),
            term: *number,
            framework_id: record.term().framework_id.clone(),
            stored: record.stored(),
            reads_claims: true,
            region: cx.leading.config().region.clone(),
            reads_reports: true,
        };
        cx.send(peer, lead);
    }

    fn dismiss(&mut self, peer: Peer, why: &str, cx: &mut Context<'_>) {
        if self.members.contains(peer) {
            let text = String::from(why);
            cx.send(peer, ToInstance::Dismissed { why: text });
            cx.close(peer);
            self.remove(peer, why, cx);
        }
    }

    fn remove(&mut self, peer: Peer, why: &str, cx: &mut Context<'_>) {
        let member = self.members.remove(peer);
        if let Some(member) = member
            && self.leader() == Some(peer)
        {
            let address = member.address();
            cx.notice(&self.name, format!("{address} no longer leads: {why}"));
            self.vacate(cx);
            let successor = self.members.candidate();
            if !member.is_outdated() && successor.is_some_and(|(_, next)| next.is_outdated()) {
                // An instance that has abdicated or lost its connection joins again at once, and
                // would take over from the outdated one. So wait for it.
                let since = cx.now().mono;
                let lasts = RESUME_WITHIN;
                self.seat = Seat::Reserved { since, lasts };
            }
        }
    }

    fn vacate(&mut self, cx: &mut Context<'_>) {
        self.seat = Seat::Vacant;
        self.link = None;
        self.announce(None, cx);
    }

    fn announce(&mut self, leader: Option<String>, cx: &mut Context<'_>) {
        if self.announced == leader {
            return;
        }
        for (peer, _) in self.members.iter() {
            if Some(peer) != self.leader() {
                let ballot = cx.ballot();
                let leader = leader.clone();
                cx.send(peer, ToInstance::Standby { ballot, leader });
            }
        }
        self.announced = leader;
    }
}
