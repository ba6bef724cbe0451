//! Stores procedures as the entries of a replicated scheduler that has no instances.

use super::context::Context;
use super::record::{EntryContent, HostRecord, ProcedureEntry, between};
use super::{Procedures, RunningProcedure, notice};
use crate::leading::Effect;
use crate::registry::{Operation, Registry, SCHEDULERS_MAX, SchedulerChange, Term};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::ids::FrameworkId;
use tepui_core::message::hosts::HostOrder;
use tepui_core::message::operator::{Answer, Refusal, RequestId};
use tepui_core::message::replicated::{Part, Transaction, Value};
use tepui_core::outbox::Outbox;
use tepui_core::procedure::{ENDED_MAX, ProcedureId};
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::time::Now;
use tepui_core::wire;

/// The name among the [replicated schedulers](Registry::schedulers) under which the masters store
/// their own procedures. Lists must skip it. No release lets an instance join under the empty name.
pub const STORE_NAME: &str = "";

/// The record's framework id. No master generates it, and no scheduler may subscribe under it.
const FRAMEWORK_ID: &str = "tepui-operations";

const ORDER: &str = "order:";
const RECORD: &str = "record:";

/// One transaction.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ProcedureWrite {
    /// The new record. Without one, the write removes the marker of a rescue, or the whole store.
    pub record: Option<HostRecord>,
    /// The order, if the procedure is new.
    pub order: Option<HostOrder>,
    /// The request that is answered once the transaction is stored.
    pub asked: Option<RequestId>,
}

impl ProcedureWrite {
    pub fn of(record: HostRecord) -> ProcedureWrite {
        ProcedureWrite {
            record: Some(record),
            ..ProcedureWrite::default()
        }
    }
}

/// Whether the registry has the record, or can create it.
pub(super) fn is_available(registry: &Registry) -> bool {
    let records = registry.schedulers();
    records.contains_key(STORE_NAME) || records.len() < SCHEDULERS_MAX
}

/// Whether the registry has both entries of a running procedure.
pub(super) fn contains(registry: &Registry, id: &ProcedureId) -> bool {
    registry.schedulers().get(STORE_NAME).is_some_and(|store| {
        let has = |prefix: &str| store.entries().contains_key(&format!("{prefix}{id}"));
        has(ORDER) && has(RECORD)
    })
}

fn encoded(content: EntryContent) -> Value {
    Value(wire::encode(&ProcedureEntry { content }).into())
}

fn store(change: SchedulerChange, cx: &mut Context<'_>) {
    let name = String::from(STORE_NAME);
    let operation = Operation::ChangeScheduler { name, change };
    cx.fx.push(Effect::Store { operation });
}

impl Procedures {
    /// Loads the procedures for a new leader.
    pub(crate) fn recover(registry: &Registry, now: Now) -> Procedures {
        let mut all = Procedures::default();
        let Some(store) = registry.schedulers().get(STORE_NAME) else {
            return all;
        };
        // Entries that only a later release can read are left for that release.
        let read = |value: &Value| Some(registry.reader.procedure_entry(&value.0).ok()?.content);
        for (key, value) in store.entries() {
            let Some(id) = key.strip_prefix(RECORD) else {
                continue;
            };
            let Some(EntryContent::Record(record)) = read(value) else {
                continue;
            };
            if !record.procedure.is_running() {
                all.ended.push_back(record.procedure);
                continue;
            }
            let order = store.entries().get(&format!("{ORDER}{id}"));
            if let Some(EntryContent::Order(order)) = order.and_then(read) {
                // This leader's clock may be behind that of the previous one.
                let age = between(record.procedure.started_at, now.wall).max(record.stage_age);
                all.add(order, record, now, age);
            }
        }
        let ended = all.ended.make_contiguous();
        ended.sort_by_key(|procedure| procedure.end.as_ref().map(|end| end.at));
        all.is_rescued = store.entries().contains_key(RESCUED);
        if all.is_rescued || !all.running.is_empty() {
            all.review_by(now.mono);
        }
        all
    }

    fn add(&mut self, order: HostOrder, record: HostRecord, now: Now, age: Duration) {
        let id = record.procedure.id.clone();
        let running = RunningProcedure {
            order,
            record,
            since: now.mono,
            age_then: age,
            why: None,
        };
        self.running.insert(id, running);
    }

    /// Passes a transaction to the registrar. No other one may be in flight.
    pub(super) fn write(&mut self, write: ProcedureWrite, cx: &mut Context<'_>) {
        assert!(self.writing.is_none(), "one write is in flight at a time");
        let mut writes = BTreeMap::new();
        if let Some(record) = &write.record {
            let id = &record.procedure.id;
            let value = encoded(EntryContent::Record(record.clone()));
            writes.insert(format!("{RECORD}{id}"), Some(value));
            if let Some(order) = &write.order {
                let value = encoded(EntryContent::Order(order.clone()));
                writes.insert(format!("{ORDER}{id}"), Some(value));
            }
            if !record.procedure.is_running() {
                writes.insert(format!("{ORDER}{id}"), None);
                if self.ended.len() >= ENDED_MAX {
                    writes.insert(format!("{RECORD}{}", self.ended[0].id), None);
                }
            }
        } else {
            writes.insert(String::from(RESCUED), None);
        }
        // One term lasts forever. The registrar already fences the writes of earlier leaders.
        let (term, stored) = match cx.registry.schedulers().get(STORE_NAME) {
            Some(record) => (record.term().number, record.stored()),
            None => {
                let term = Term {
                    number: 1,
                    instance: 0,
                    address: String::new(),
                    framework_id: FrameworkId::new(FRAMEWORK_ID).expect("a valid id"),
                };
                store(SchedulerChange::Elect(term), cx);
                (1, 0)
            }
        };
        let writes = Vec::from_iter(writes);
        let bytes = wire::encode(&Transaction { writes }).into();
        let part = Part {
            term,
            number: stored + 1,
            bytes: cx.registry.reader.own_transaction(bytes),
            is_last: true,
        };
        store(SchedulerChange::Write(part), cx);
        self.writing = Some(write);
    }

    /// Frees the registry's record for a scheduler, which deletes the ended procedures.
    pub(super) fn remove_store(&mut self, cx: &mut Context<'_>) {
        if let Some(record) = cx.registry.schedulers().get(STORE_NAME) {
            store(SchedulerChange::Remove(record.term().number), cx);
            self.writing = Some(ProcedureWrite::default());
        }
    }

    pub(super) fn on_written(
        &mut self,
        now: Now,
        result: &Result<(), String>,
        fx: &mut Outbox<Effect>,
    ) {
        let write = self.writing.take().expect("only own writes are stored");
        if let Some(id) = write.asked {
            let answer = match result {
                Ok(()) => Ok(Answer::Done),
                Err(why) => Err(Refusal::Busy(format!("cannot store the operation: {why}"))),
            };
            fx.push(Effect::ToOperator { id, answer });
        }
        if result.is_err() {
            return;
        }
        match (write.record, write.order) {
            (Some(record), Some(order)) => {
                fx.push(notice(&record.procedure));
                self.add(order, record, now, Duration::ZERO);
            }
            (Some(record), None) => {
                if !record.procedure.is_running() && self.ended.len() >= ENDED_MAX {
                    self.ended.pop_front();
                }
                self.on_recorded(record, fx);
            }
            (None, _) => self.is_rescued = false,
        }
    }
}
