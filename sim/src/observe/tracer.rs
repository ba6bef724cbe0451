//! The handle through which the simulator reports events to the recorder that explains a run.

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

/// A handle to the trace, which does nothing unless the run is being explained. The caller keeps a
/// clone, so the trace survives a panic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tracer(Option<Rc<RefCell<Trace>>>);

/// The recorder, and the state needed to find the parent of each event. Events are identified by
/// serial numbers.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    pub story: Recorder,
    /// The node at the other end of each connection on which a message has arrived.
    pub peers: BTreeMap<(NodeIndex, Peer), NodeIndex>,
    /// The next deadline of each node, and the event that set the deadline, if that event is known.
    pub timers: BTreeMap<NodeIndex, (Option<Time>, Option<usize>)>,
    /// For each rule that injects faults into messages, the index of the event that created the
    /// rule.
    pub rules: BTreeMap<RuleKey, usize>,
    /// The launch time of each task that has not started yet.
    pub launches: BTreeMap<TaskId, SimTime>,
    /// The node and the invariant that an earlier run found violated, and the event count from
    /// which that invariant is checked after every input. The normal checks are less frequent, and
    /// would detect the violation too late.
    pub suspect: Option<(String, String, u64)>,
    /// The event that first violated the suspect invariant, with its time and the violation's
    /// message.
    pub broken_in: Option<(usize, SimTime, String)>,
    /// The random faults of the run, written as explicit scenario steps: the time, the action and
    /// the duration of each.
    pub spelled: Vec<(SimTime, String, Option<Duration>)>,
}

impl Observer {
    /// Tells the tracer that a process enters or leaves a fault state, such as paused.
    pub(crate) fn trace_state(&self, node: NodeIndex, state: State, holds: bool) {
        let tracer = &self.timeline.tracer;
        tracer.with(|trace| trace.story.set(state, node.slot(), holds));
    }

    /// Tells the tracer that a node has a new process. The current event counts as the cause of
    /// that process's first timer.
    pub(super) fn trace_node(&self, node: NodeIndex) {
        let (name, role) = &self.names[node.slot()];
        self.timeline.tracer.with(|trace| {
            trace.story.add_node(node.slot(), name, *role);
            trace.timers.insert(node, (None, trace.story.current()));
        });
    }

    /// Adds a line to the timeline if it is `loud`, or if the timeline keeps all lines. The tracer
    /// receives the line in any case.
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
