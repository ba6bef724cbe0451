//! The results of one step of a replicated scheduler: writes to its stored state, calls to the
//! master, and outputs.

use crate::message::scheduler::Call;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The stored state of one scheduler: values by their keys.
pub type Entries = BTreeMap<String, Arc<[u8]>>;

/// The writes, calls and outputs of one step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step<O> {
    /// New values by their keys. `None` deletes the entry.
    pub writes: BTreeMap<String, Option<Arc<[u8]>>>,
    /// The calls that this step sends to the master, in order.
    pub calls: Vec<Call>,
    /// The outputs that the logic emitted for its driver in this step, in order.
    pub outputs: Vec<O>,
}

impl<O> Default for Step<O> {
    fn default() -> Step<O> {
        Step {
            writes: BTreeMap::new(),
            calls: Vec::new(),
            outputs: Vec::new(),
        }
    }
}

impl<O> Step<O> {
    /// Stores `value` under `key`.
    pub fn put(&mut self, key: String, value: Vec<u8>) {
        self.writes.insert(key, Some(Arc::from(value)));
    }

    /// Deletes the entry of `key`, if there is one.
    pub fn delete(&mut self, key: String) {
        self.writes.insert(key, None);
    }

    /// Sends a call to the master.
    pub fn call(&mut self, call: Call) {
        self.calls.push(call);
    }

    /// Appends an output to this step, for the driver to deliver.
    pub fn emit(&mut self, output: O) {
        self.outputs.push(output);
    }
}
