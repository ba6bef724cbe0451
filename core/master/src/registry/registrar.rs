use super::batch::{Batch, Outcome, Void};
use super::config::Config;
use super::operation::{Operation, Reject};
use crate::log::Ballot;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::invariant::{Cost, Invariant};
use tepui_core::outbox::Outbox;
use tepui_core::time::{Now, Time};
use tepui_core::wire;
use thiserror::Error;

/// Stores operations in the registry for the leader. One batch is in flight; operations that arrive
/// meanwhile form the next one.
///
/// The registrar exists as long as its master leads. Any failure, timeout or version mismatch ends
/// it permanently, because it is then unknown whether the batch in flight was stored (MESOS-1038).
/// Then the master steps down, and the next leader rebuilds its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Registrar {
    config: Config,
    ballot: Ballot,
    /// The registry's version, as far as this registrar was informed by [`Registrar::on_applied`].
    version: u64,
    queue: VecDeque<Queued>,
    in_flight: Option<InFlight>,
    ended: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Queued {
    operation: Operation,
    bytes: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct InFlight {
    operations: Vec<Operation>,
    deadline: Time,
}

/// What the registrar asks the master to do, or reports to it.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Append this record to the log.
    Store {
        /// The encoded [`Batch`].
        record: Arc<[u8]>,
        /// The number of operations in the batch.
        operations: usize,
    },
    /// An operation's record is durable and was applied to the registry, which accepted or rejected
    /// the operation. Before this, the master must not act on the operation, nor answer the client
    /// that requested it.
    Stored {
        /// The operation as passed to [`Registrar::store`].
        operation: Operation,
        /// Whether the operation took effect.
        result: Result<(), Reject>,
    },
    /// The registrar has stopped permanently, and the master must step down as the leader.
    Ended(Ending),
}

/// Why a registrar ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Ending {
    /// Storing the batch in flight took too long. It is unknown whether the batch is in the log.
    #[error("the registry's store timed out: whether it happened is unknown")]
    Timeout,
    /// The replicated log refused to append the record with the registrar's batch of operations.
    #[error("the log refused a record")]
    Refused,
    /// The batch in flight could not be applied to the registry, so it had no effect.
    #[error("the batch in flight was void: {0}")]
    Void(#[from] Void),
    /// The registry was changed by another leader.
    #[error("another leader changed the registry to version {version}")]
    Overtaken {
        /// The version to which the other leader has changed the registry.
        version: u64,
    },
}

/// Why an operation was not accepted. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refused {
    /// Too many operations are queued.
    #[error("{0} operations wait for the registry: try again later")]
    Busy(usize),
    /// The operation is larger than a batch may be.
    #[error("an operation of {bytes} bytes is larger than a batch of {bytes_max}")]
    Large {
        /// The operation's size.
        bytes: usize,
        /// The largest size of a batch.
        bytes_max: usize,
    },
    /// The registrar has stopped accepting operations, because this master is stepping down.
    #[error("the registrar has ended: this master steps down")]
    Ended,
}

impl Registrar {
    /// Creates the registrar of a new leader. `version` is the registry's version after all records
    /// of earlier leaders were applied.
    #[must_use]
    pub fn new(config: Config, ballot: Ballot, version: u64) -> Registrar {
        assert!(config.batch_operations_max > 0, "a batch is never empty");
        Registrar {
            config,
            ballot,
            version,
            queue: VecDeque::new(),
            in_flight: None,
            ended: false,
        }
    }

    /// Queues an operation for the next batch. [`Effect::Stored`] reports the result, unless the
    /// registrar ends first.
    ///
    /// # Errors
    /// When the operation cannot be accepted now. Nothing was changed.
    pub fn store(
        &mut self,
        now: Now,
        operation: Operation,
        fx: &mut Outbox<Effect>,
    ) -> Result<(), Refused> {
        if self.ended {
            return Err(Refused::Ended);
        }
        if self.queue.len() >= self.config.operations_queued_max {
            return Err(Refused::Busy(self.queue.len()));
        }
        let bytes = wire::encoded_len(&operation);
        let bytes_max = self.config.batch_bytes_max;
        if bytes > bytes_max {
            return Err(Refused::Large { bytes, bytes_max });
        }
        self.queue.push_back(Queued { operation, bytes });
        self.send_next(now, fx);
        Ok(())
    }

    /// Handles the outcome of a batch from the replicated log. Call this after the batch was
    /// applied to this master's registry.
    pub fn on_applied(
        &mut self,
        now: Now,
        batch: &Batch,
        outcome: Outcome,
        fx: &mut Outbox<Effect>,
    ) {
        if self.ended {
            return;
        }
        let ours = batch.ballot == self.ballot && batch.expected_version == self.version;
        match outcome {
            Outcome::Effective(results) if ours => {
                let Some(in_flight) = self.in_flight.take() else {
                    return self.end(
                        Ending::Overtaken {
                            version: self.version + 1,
                        },
                        fx,
                    );
                };
                assert_eq!(results.len(), in_flight.operations.len());
                self.version += 1;
                for (operation, result) in in_flight.operations.into_iter().zip(results) {
                    fx.push(Effect::Stored { operation, result });
                }
                self.send_next(now, fx);
            }
            Outcome::Effective(_) => {
                let version = batch.expected_version + 1;
                self.end(Ending::Overtaken { version }, fx);
            }
            Outcome::Void(void) if ours => self.end(Ending::Void(void), fx),
            // Another leader made this batch, and it changed nothing.
            Outcome::Void(_) => {}
        }
    }

    /// Call this when the log has rejected the batch in flight.
    pub fn on_refused(&mut self, fx: &mut Outbox<Effect>) {
        if self.in_flight.is_some() {
            self.end(Ending::Refused, fx);
        }
    }

    /// Call this when a snapshot replaced the registry. The registry then contains changes that
    /// this leader did not store.
    pub fn on_replaced(&mut self, version: u64, fx: &mut Outbox<Effect>) {
        self.end(Ending::Overtaken { version }, fx);
    }

    /// Stops the registrar with a timeout if the batch that is being written was not stored by its
    /// deadline.
    pub fn tick(&mut self, now: Now, fx: &mut Outbox<Effect>) {
        if self.deadline().is_some_and(|deadline| deadline <= now.mono) {
            self.end(Ending::Timeout, fx);
        }
    }

    /// When the batch in flight times out.
    #[must_use]
    pub fn deadline(&self) -> Option<Time> {
        self.in_flight.as_ref().map(|in_flight| in_flight.deadline)
    }

    /// The registry's version, as far as this registrar was informed by [`Registrar::on_applied`].
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Whether the registrar has permanently stopped accepting operations, so that this master must
    /// step down.
    #[must_use]
    pub const fn has_ended(&self) -> bool {
        self.ended
    }

    /// The number of operations that are queued or in flight.
    #[must_use]
    pub fn pending(&self) -> usize {
        let in_flight = self.in_flight.as_ref();
        self.queue.len() + in_flight.map_or(0, |in_flight| in_flight.operations.len())
    }

    fn send_next(&mut self, now: Now, fx: &mut Outbox<Effect>) {
        if self.in_flight.is_some() || self.queue.is_empty() {
            return;
        }
        let mut operations = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.queue.front() {
            if operations.len() == self.config.batch_operations_max
                || bytes + next.bytes > self.config.batch_bytes_max
            {
                break;
            }
            bytes += next.bytes;
            operations.extend(self.queue.pop_front().map(|queued| queued.operation));
        }
        assert!(
            !operations.is_empty(),
            "each operation fits a batch by itself"
        );
        let batch = Batch {
            expected_version: self.version,
            ballot: self.ballot,
            operations,
        };
        fx.push(Effect::Store {
            record: batch.encode(&self.config.format),
            operations: batch.operations.len(),
        });
        self.in_flight = Some(InFlight {
            operations: batch.operations,
            deadline: now.mono + self.config.store_timeout,
        });
    }

    fn end(&mut self, ending: Ending, fx: &mut Outbox<Effect>) {
        if self.ended {
            return;
        }
        self.ended = true;
        self.in_flight = None;
        self.queue.clear();
        fx.push(Effect::Ended(ending));
    }
}

/// Invariants of a registrar.
pub const REGISTRAR_INVARIANTS: &[Invariant<Registrar>] = &[
    Invariant {
        id: "registrar.one-store-in-flight",
        why: "Operations are queued only while a batch is in flight, and the queue stays within \
              its limit.",
        cost: Cost::Constant,
        holds: |registrar| {
            let waiting = registrar.queue.len();
            if waiting > registrar.config.operations_queued_max {
                return Err(format!("{waiting} operations wait"));
            }
            if registrar.in_flight.is_none() && waiting > 0 {
                return Err(format!("{waiting} operations wait for nothing"));
            }
            Ok(())
        },
    },
    Invariant {
        id: "registrar.ends-for-good",
        why: "After a failure, a timeout or an unexpected version, a registrar stores nothing \
              more.",
        cost: Cost::Constant,
        holds: |registrar| {
            if registrar.ended && registrar.pending() > 0 {
                return Err(format!("ended with {} pending", registrar.pending()));
            }
            Ok(())
        },
    },
];
