//! The handle by which the parts of the simulator report to the recorder of a story.

use super::Observer;
use crate::net::RuleKey;
use crate::node::NodeIndex;
use crate::time::SimTime;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tepui_core::ids::{Peer, TaskId};
use tepui_core::time::Time;
use tepui_explain::{Recorder, State, Weight};

/// Does nothing unless a run is explained. The caller keeps a clone, so a panic loses nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tracer(Option<Rc<RefCell<Trace>>>);

/// The recorder, and what is needed to find the parents of events. Events are serial numbers.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub story: Recorder,
    /// The node at the other end of each connection on which a message has arrived.
    pub peers: BTreeMap<(NodeIndex, Peer), NodeIndex>,
    /// The next deadline of each node, and the event that set it, if that is certain.
    pub timers: BTreeMap<NodeIndex, (Option<Time>, Option<usize>)>,
    /// The event that made each rule for single messages.
    pub rules: BTreeMap<RuleKey, usize>,
    /// When each task was launched that has not started yet.
    pub launches: BTreeMap<TaskId, SimTime>,
    /// A node and its invariant that will be found broken, and the count of events from which on
    /// it is checked after each input. The normal checks are rarer, and find it too late.
    pub suspect: Option<(String, String, u64)>,
    /// The event since which it is broken, with its time and what was found then.
    pub broken_in: Option<(usize, SimTime, String)>,
    /// The random faults as steps: their times, actions and durations.
    pub spelled: Vec<(SimTime, String, Option<Duration>)>,
}

impl Observer {
    /// Reports that a fault of a process begins or ends.
    pub(crate) fn trace_state(&self, node: NodeIndex, state: State, holds: bool) {
        let tracer = &self.timeline.tracer;
        tracer.with(|trace| trace.story.set(state, node.slot(), holds));
    }

    /// Reports that a node has a new process, whose first timer follows from the current event.
    pub(super) fn trace_node(&self, node: NodeIndex) {
        let (name, role) = &self.names[node.slot()];
        self.timeline.tracer.with(|trace| {
            trace.story.add_node(node.slot(), name, *role);
            trace.timers.insert(node, (None, trace.story.current()));
        });
    }

    /// Adds a line to the timeline if it is `loud` or all lines are kept. A tracer gets all.
    pub(super) fn report(
        &mut self,
        at: SimTime,
        node: NodeIndex,
        loud: bool,
        text: &dyn std::fmt::Display,
    ) {
        let is_kept = self.timeline.enabled() && (loud || self.timeline.chatty());
        if !is_kept && !self.timeline.tracer.is_on() {
            return;
        }
        let text = text.to_string();
        let weight = if loud { Weight::Notable } else { Weight::Plain };
        let tracer = &self.timeline.tracer;
        tracer.with(|trace| trace.story.note(at.0, node.slot(), &text, weight));
        if is_kept {
            self.timeline.keep(at, self.name(node).to_owned(), text);
        }
    }
}

impl Tracer {
    pub(crate) fn new(trace: Trace) -> Tracer {
        Tracer(Some(Rc::new(RefCell::new(trace))))
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.0.is_some()
    }

    #[inline]
    pub(crate) fn with(&self, report: impl FnOnce(&mut Trace)) {
        if let Some(trace) = &self.0 {
            report(&mut trace.borrow_mut());
        }
    }

    pub(crate) fn take(&self) -> Trace {
        self.0.as_ref().map(|all| all.take()).unwrap_or_default()
    }
}
