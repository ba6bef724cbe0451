//! The scheduler logic of the ledger.

use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tepui_sim::author::replicated::{Entries, Replicated, Step};
use tepui_sim::author::wire::{self, DecodeError};
use tepui_sim::author::{
    AgentId, Call, CommandInfo, Event, Filters, Now, Offer, OfferOperation, Rng, Room, TaskId,
    TaskTemplate, Time,
};

/// How many tasks run at a time.
const TASKS: usize = 2;

/// How many receipts of transfers are kept, so that the state does not grow with the length of a
/// run.
pub(super) const RECEIPTS_KEPT: u64 = 4_096;

/// A request that a simulated customer sends to the ledger scheduler.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// Moves money between two accounts.
    Transfer {
        /// Identifies the transfer in its receipt.
        token: u64,
        from: u64,
        to: u64,
        /// The size of a filler entry, in bytes. It is written between the updates of the two
        /// accounts, to make the step large.
        attachment: usize,
    },
    /// Requests the number of transfers that the ledger has recorded so far.
    Count,
    /// Stops the ledger from starting further tasks.
    Close,
}

/// The state of the ledger.
#[derive(Debug)]
pub(crate) struct Ledger {
    term: u64,
    template: TaskTemplate,
    /// The number of transfers so far.
    count: u64,
    /// Maps the sequence number of each transfer to the token from its request.
    receipts: BTreeMap<u64, u64>,
    /// How much each account has sent, and received.
    sent: BTreeMap<u64, u64>,
    received: BTreeMap<u64, u64>,
    tasks: BTreeMap<TaskId, AgentId>,
    launches: u64,
    is_closed: bool,
}

/// The store key under which the intent to launch a task is recorded.
pub(super) fn task_key(task_id: &TaskId) -> String {
    format!("task/{task_id}")
}

fn read<K: Ord + DeserializeOwned, V: DeserializeOwned>(
    entries: &Entries,
    prefix: &str,
) -> Result<BTreeMap<K, V>, DecodeError> {
    let entries = entries.iter().filter(|(key, _)| key.starts_with(prefix));
    entries.map(|(_, value)| wire::decode(value)).collect()
}

impl Ledger {
    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    pub(super) const fn receipts(&self) -> &BTreeMap<u64, u64> {
        &self.receipts
    }

    /// The sums of all that was sent and of all that was received. Each transfer moves one unit.
    pub(super) fn totals(&self) -> (u64, u64) {
        (self.sent.values().sum(), self.received.values().sum())
    }

    pub(super) fn is_idle(&self) -> bool {
        self.is_closed && self.tasks.is_empty()
    }

    fn on_offer(&mut self, offer: &Arc<Offer>, step: &mut Step<()>) {
        let is_needed = !self.is_closed && self.tasks.len() < TASKS;
        let resources = Room::new(&offer.resources).take(&self.template.resources);
        let mut operations = Vec::new();
        if is_needed && let Some(resources) = resources {
            self.launches += 1;
            let id = self.template.task_id(self.term, self.launches);
            step.put(task_key(&id), wire::encode(&(&id, &offer.agent_id)));
            self.tasks.insert(id.clone(), offer.agent_id.clone());
            let command = self.template.command.clone();
            let task = self.template.task(id, command, offer, resources);
            operations.push(OfferOperation::Launch(vec![task]));
        }
        step.call(Call::Accept {
            offer_ids: vec![offer.id.clone()],
            operations,
            filters: Filters {
                refuse: Duration::from_secs(1),
            },
        });
    }

    fn forget(&mut self, task_id: &TaskId, step: &mut Step<()>) {
        if self.tasks.remove(task_id).is_some() {
            step.delete(task_key(task_id));
        }
    }
}

impl Replicated for Ledger {
    type Config = ();
    type Request = Request;
    /// The answer to a request is the number of transfers in the ledger.
    type Answer = u64;
    type Output = ();

    fn restore((): &(), _: Now, term: u64, _: Rng, entries: &Entries) -> Result<Self, DecodeError> {
        let count = entries.get("count").map(|value| wire::decode(value));
        Ok(Ledger {
            term,
            template: TaskTemplate {
                name: "audit".into(),
                resources: "cpus:0.5;mem:64".parse().expect("these are resources"),
                command: CommandInfo::shell("sleep 1"),
                ..TaskTemplate::default()
            },
            count: count.transpose()?.unwrap_or(0),
            receipts: read(entries, "receipt/")?,
            sent: read(entries, "sent/")?,
            received: read(entries, "received/")?,
            tasks: read(entries, "task/")?,
            launches: 0,
            is_closed: entries.contains_key("closed"),
        })
    }

    fn on_event(&mut self, _: Now, event: &Event, step: &mut Step<()>) {
        match event {
            Event::Offers(offers) => offers.iter().for_each(|offer| self.on_offer(offer, step)),
            Event::Update { status } if status.state.is_over() => {
                self.forget(&status.task_id, step);
            }
            Event::LaunchDropped { task_ids } => {
                task_ids.iter().for_each(|id| self.forget(id, step));
            }
            _ => {}
        }
    }

    fn on_request(&mut self, _: Now, request: Request, step: &mut Step<()>) -> u64 {
        match request {
            Request::Transfer {
                token,
                from,
                to,
                attachment,
            } => {
                self.count += 1;
                step.put("count".into(), wire::encode(&self.count));
                let sides = [
                    ("sent", &mut self.sent, from),
                    ("received", &mut self.received, to),
                ];
                for (side, accounts, account) in sides {
                    let total = accounts.entry(account).or_default();
                    *total += 1;
                    let value = wire::encode(&(account, *total));
                    step.put(format!("{side}/{account}"), value);
                }
                // This key sorts between the keys of the two accounts. If a large step is split
                // into parts, the two account updates end up in different parts, which tests
                // atomicity.
                step.put("s-attachment".into(), vec![0; attachment]);
                self.receipts.insert(self.count, token);
                let receipt = wire::encode(&(self.count, token));
                step.put(format!("receipt/{}", self.count), receipt);
                if let Some(old) = self.count.checked_sub(RECEIPTS_KEPT) {
                    self.receipts.remove(&old);
                    step.delete(format!("receipt/{old}"));
                }
            }
            Request::Count => {}
            Request::Close => {
                self.is_closed = true;
                step.put("closed".into(), Vec::new());
            }
        }
        self.count
    }

    fn on_tick(&mut self, _: Now, _: &mut Step<()>) {}

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        let tasks = self.tasks.iter();
        tasks
            .map(|(task, agent)| (task.clone(), Some(agent.clone())))
            .collect()
    }
}
