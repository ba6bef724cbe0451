//! Elects the leaders of [replicated schedulers](tepui_core::scheduler::replicated), and serves
//! their reads and writes. This state exists only while the master leads.
//!
//! # Why two instances never act at once
//! - An election is an operation of the registry, and the registry rejects the writes of every
//!   other term.
//! - Before an election begins, the previous leader's connection is closed. That ends its
//!   subscription, and so its calls.
//! - Only the connection of the current term may subscribe under the scheduler's framework id.
//!
//! Timeouts decide only when an election begins. Safety does not depend on them.
//!
//! # During an upgrade
//! An instance of an earlier release than the master's leads only while no upgraded instance is
//! connected and responsive. The takeover is an ordinary election, so it restarts no task.

mod context;
mod election;
mod link;
mod members;
mod store;

pub(super) use context::Context;

use super::procedures::STORE_NAME;
use super::{Subscriber, leading};
use crate::registry::{self, Operation, SCHEDULERS_MAX, SchedulerChange};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use core::time::Duration;
use election::{Election, Resumed};
use members::{MEMBERS_MAX, Member};
use serde::{Deserialize, Serialize};
use tepui_core::access::{Action, Mode, Rights};
use tepui_core::ids::Peer;
use tepui_core::message::Reject;
use tepui_core::message::operator::{Refusal, Request};
use tepui_core::message::replicated::{
    ADDRESS_BYTES_MAX, NAME_BYTES_MAX, ToMaster, default_ping_interval,
};
use tepui_core::message::scheduler::{self, Call};
use tepui_core::time::Time;

/// How long the leading instance of a scheduler may take to accept a new master's connection. The
/// kernel accepts the connection even while the process is busy.
pub const LISTENS_WITHIN: Duration = Duration::from_millis(100);

/// The instances of all replicated schedulers that are connected to this master.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Elections {
    by_name: BTreeMap<String, Election>,
    /// When the current interval is over, and each instance's count of intervals without a message
    /// is increased. `None` while no instance is connected.
    count_at: Option<Time>,
    /// The schedulers whose recorded leading instance did not accept a connection. A name is
    /// removed when an instance of that scheduler joins.
    not_listening: BTreeSet<String>,
    #[serde(default = "default_ping_interval")]
    ping_interval: Duration,
    /// See [`Self::take_news`].
    has_news: bool,
    /// See [`Self::take_lack_of_records`].
    lacks_records: bool,
}

impl Elections {
    pub(super) const fn new(ping_interval: Duration) -> Elections {
        Elections {
            by_name: BTreeMap::new(),
            count_at: None,
            not_listening: BTreeSet::new(),
            ping_interval,
            has_news: false,
            lacks_records: false,
        }
    }

    /// Handles an input that concerns a replicated scheduler, and passes all others on to the
    /// leader's state machine.
    pub(super) fn handle(&mut self, input: leading::Input, cx: &mut Context<'_>) {
        match input {
            leading::Input::Operator {
                id,
                request: Request::RemoveScheduler { ref name, .. },
            } => match self.check_removal(name, cx) {
                Ok(()) => cx.pass(input),
                Err(refusal) => cx.refuse(id, refusal),
            },
            leading::Input::FromScheduler { peer, message } => {
                self.on_call(peer, None, message, cx);
            }
            leading::Input::FromPrincipal {
                peer,
                subscriber,
                message,
            } => self.on_call(peer, Some(subscriber), message, cx),
            leading::Input::RightsChanged {
                peer,
                ref subscriber,
            } => {
                if let Some(election) = self.of(peer) {
                    election.on_rights_changed(peer, subscriber, cx);
                }
                cx.pass(input);
            }
            leading::Input::Stored {
                operation: Operation::ChangeScheduler { name, change },
                result,
            } => {
                let outcome = result.clone().map_err(|why| why.to_string());
                self.on_stored(&name, &change, outcome, cx);
                if let SchedulerChange::Remove(_) = change {
                    let operation = Operation::ChangeScheduler { name, change };
                    cx.pass(leading::Input::Stored { operation, result });
                }
            }
            leading::Input::StoreRefused {
                operation: Operation::ChangeScheduler { name, change },
                why,
            } if !matches!(change, SchedulerChange::Remove(_)) => {
                self.on_stored(&name, &change, Err(why.to_string()), cx);
            }
            leading::Input::Disconnected { peer } => {
                cx.pass(input);
                if let Some(election) = self.of(peer) {
                    election.on_disconnected(peer, cx);
                }
            }
            leading::Input::Tick => {
                cx.pass(input);
                self.on_tick(cx);
            }
            input => cx.pass(input),
        }
    }

    /// Handles a failed connection to `address`: the master shortens its wait for a stored leader
    /// at that address.
    pub(super) fn on_not_listening(&mut self, address: &str, registry: &registry::Registry) {
        let records = registry.schedulers().iter();
        for (name, _) in records.filter(|(_, record)| record.term().address == address) {
            if let Some(election) = self.by_name.get_mut(name) {
                election.on_not_listening();
            } else {
                self.not_listening.insert(name.clone());
            }
        }
    }

    /// Whether, since the last call, a new scheduler has needed the record of the procedures.
    pub(super) fn take_lack_of_records(&mut self) -> bool {
        core::mem::take(&mut self.lacks_records)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        let elections = self.by_name.values().filter_map(Election::deadline);
        elections.chain(self.count_at).min()
    }

    /// Checks that, in every scheduler's election, the leading connection belongs to the scheduler
    /// replica that the registry records as the leader.
    pub(super) fn matches(&self, registry: &registry::Registry) -> Result<(), String> {
        let mut elections = self.by_name.values();
        elections.try_for_each(|election| election.matches(registry))
    }

    /// Rejects the removal of a scheduler that is in use.
    fn check_removal(&self, name: &str, cx: &Context<'_>) -> Result<(), Refusal> {
        let record = cx.registry().schedulers().get(name);
        let (Some(record), false) = (record, name == STORE_NAME) else {
            let why = format!("no replicated scheduler is named '{name}'");
            return Err(Refusal::NotFound(why));
        };
        if self.by_name.get(name).is_some_and(|one| !one.is_unused()) {
            let why = format!("'{name}' is running: stop all its instances first");
            return Err(Refusal::Conflict(why));
        }
        cx.leading.refuse_in_use(&record.term().framework_id)
    }

    fn of(&mut self, peer: Peer) -> Option<&mut Election> {
        let mut elections = self.by_name.values_mut();
        elections.find(|election| election.members().contains(peer))
    }

    fn on_call(
        &mut self,
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        message: scheduler::ToMaster,
        cx: &mut Context<'_>,
    ) {
        if let Some(subscriber) = &subscriber
            && let Err(why) = authorize(subscriber, &message.call, cx.registry())
        {
            cx.deny(subscriber, Action::LeadSchedulers, &why);
            return cx.reject(peer, message.id, Reject::Forbidden(why));
        }
        if let Some(election) = self.of(peer) {
            election.on_any_message(peer);
        }
        let result = match message.call {
            Call::Replicated(call) => {
                if matches!(*call, ToMaster::Ping { .. } | ToMaster::Fetch { .. }) {
                    self.refresh_volumes(peer, subscriber.as_deref(), cx.leading, cx.fx);
                }
                self.on_instance(peer, *call, cx)
            }
            _ => match self.admit(peer, subscriber, &message.call, cx) {
                Ok(subscriber) => return cx.pass(leading::Input::call(peer, subscriber, message)),
                Err(reject) => Err(reject),
            },
        };
        if let Err(reject) = result {
            cx.reject(peer, message.id, reject);
        }
    }

    /// Rejects a subscription under the framework id of a replicated scheduler, unless it comes
    /// from that scheduler's leading instance. Returns the subscriber (principal and permissions)
    /// as which the call is handled.
    fn admit(
        &mut self,
        peer: Peer,
        subscriber: Option<Arc<Subscriber>>,
        call: &Call,
        cx: &mut Context<'_>,
    ) -> Result<Option<Arc<Subscriber>>, Reject> {
        let Call::Subscribe { framework, .. } = call else {
            return Ok(subscriber);
        };
        let mut records = cx.registry().schedulers().iter();
        let id = framework.id.as_ref();
        let Some((name, _)) = records.find(|(_, record)| Some(&record.term().framework_id) == id)
        else {
            return Ok(subscriber);
        };
        match self.by_name.get_mut(name) {
            Some(election) if election.leader() == Some(peer) => {
                election.on_ready(cx);
                if cx.registry().access().mode == Mode::Open {
                    return Ok(subscriber);
                }
                let all = || Arc::new(Rights::all());
                let rights = subscriber.map_or_else(all, |one| one.rights.clone());
                Ok(Some(Arc::new(Subscriber::elected(name, rights))))
            }
            _ => Err(Reject::NotSubscribed(format!(
                "only the elected instance of the replicated scheduler '{name}' may subscribe as \
                 this framework"
            ))),
        }
    }

    fn on_instance(
        &mut self,
        peer: Peer,
        call: ToMaster,
        cx: &mut Context<'_>,
    ) -> Result<(), Reject> {
        let election = self.of(peer);
        match (call, election) {
            (
                ToMaster::Join {
                    name,
                    instance,
                    address,
                    term,
                    version,
                    directives,
                },
                None,
            ) => {
                let member = Member::new(instance, address, version);
                let directives = directives.unwrap_or_default();
                // The procedures that the instance works for may have ended.
                self.has_news |= !directives.evacuations.is_empty();
                let term = term.map(|number| Resumed { number, directives });
                return self.join(peer, &name, member, term, cx);
            }
            (ToMaster::Join { .. }, Some(_)) => {
                return Err(Reject::Invalid("this connection has joined already".into()));
            }
            (ToMaster::Ping { number }, Some(election)) => election.on_ping(peer, number, cx),
            (ToMaster::Fetch { after }, Some(election)) if election.leader() == Some(peer) => {
                election.on_fetch(peer, after.as_deref(), cx);
            }
            (ToMaster::Write(part), Some(election)) if election.leader() == Some(peer) => {
                election.on_write(peer, part, cx);
            }
            (ToMaster::Report(mut report), Some(election)) if election.leader() == Some(peer) => {
                report.truncate();
                if let Some(link) = &mut election.link {
                    link.report = report;
                }
                self.has_news = true;
            }
            _ => return Err(Reject::NotSubscribed("this instance does not lead".into())),
        }
        Ok(())
    }

    fn join(
        &mut self,
        peer: Peer,
        name: &str,
        member: Member,
        term: Option<Resumed>,
        cx: &mut Context<'_>,
    ) -> Result<(), Reject> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            let why = format!("a scheduler's name must have 1 to {NAME_BYTES_MAX} bytes");
            return Err(Reject::Invalid(why));
        }
        if member.address().len() > ADDRESS_BYTES_MAX {
            let why = format!("an instance's address must have at most {ADDRESS_BYTES_MAX} bytes");
            return Err(Reject::Invalid(why));
        }
        let records = cx.registry().schedulers();
        // Drop unused elections of schedulers that the registry has removed or never stored, so
        // that they do not count against `SCHEDULERS_MAX`.
        self.by_name
            .retain(|name, election| records.contains_key(name) || !election.is_unused());
        if !self.by_name.contains_key(name) && !records.contains_key(name) {
            let unstored = self.by_name.keys().filter(|n| !records.contains_key(*n));
            if records.len() + unstored.count() >= SCHEDULERS_MAX {
                if records.contains_key(STORE_NAME) {
                    self.lacks_records = true;
                    let why = "the last free name is in use until all operations have ended";
                    return Err(Reject::Busy(why.into()));
                }
                let why = registry::SchedulerReject::TooMany.to_string();
                return Err(Reject::Refused(why));
            }
        }
        let election = self.by_name.entry(String::from(name));
        let election = election.or_insert_with(|| Election::new(name, cx));
        if self.not_listening.remove(name) {
            election.on_not_listening();
        }
        if election.members().len() >= MEMBERS_MAX {
            let why = format!("'{name}' has {MEMBERS_MAX} instances: stop one of them first");
            return Err(Reject::Busy(why));
        }
        election.on_join(peer, member, term, cx);
        self.count_at
            .get_or_insert(cx.now().mono + self.ping_interval);
        Ok(())
    }

    fn on_stored(
        &mut self,
        name: &str,
        change: &SchedulerChange,
        result: Result<(), String>,
        cx: &mut Context<'_>,
    ) {
        let Some(election) = self.by_name.get_mut(name) else {
            return;
        };
        match change {
            SchedulerChange::Elect(_) => election.on_elected(result, cx),
            SchedulerChange::Write(part) => election.on_written(part, result, cx),
            SchedulerChange::Remove(_) if result.is_ok() => election.on_removed(cx),
            SchedulerChange::Remove(_) => {}
        }
    }

    fn on_tick(&mut self, cx: &mut Context<'_>) {
        let now = cx.now().mono;
        let counts = self.count_at.is_some_and(|at| at <= now);
        for election in self.by_name.values_mut() {
            if counts {
                election.count_silence(cx);
            }
            election.review(cx);
        }
        if counts {
            let mut elections = self.by_name.values();
            let has_members = elections.any(|election| election.members().len() > 0);
            self.count_at = has_members.then_some(now + self.ping_interval);
        }
    }
}

/// Checks that a principal does not impersonate an instance of a scheduler for which it has no
/// permission.
fn authorize(
    subscriber: &Subscriber,
    call: &Call,
    registry: &registry::Registry,
) -> Result<(), String> {
    let principal = &subscriber.principal;
    if subscriber.is_instance() {
        return Err(format!(
            "Not authorized to subscribe: the principal '{principal}' is reserved for a replicated \
             scheduler. Use a principal without '/'"
        ));
    }
    if let Call::Replicated(call) = call
        && let ToMaster::Join { name, .. } = &**call
        && !subscriber.may_join(name)
    {
        return Err(format!(
            "Not authorized to run an instance of the scheduler '{name:.NAME_BYTES_MAX$}': add it \
             to the schedulers of the principal '{principal}'"
        ));
    }
    if let Call::Subscribe { framework, .. } | Call::UpdateFramework { framework, .. } = call
        && let Some(name) = subscriber.imitated(&framework.name, registry)
    {
        return Err(format!(
            "Not authorized to use the name of the scheduler '{name}': rename the framework"
        ));
    }
    Ok(())
}
