//! One instance of a replicated scheduler, with the types of its logic erased.

use std::any::Any;
use std::fmt;
use tepui_core::ids::{AgentId, TaskId};
use tepui_core::invariant::{Cost, Violation};
use tepui_core::machine::Machine;
use tepui_core::model::FrameworkInfo;
use tepui_core::outbox::Outbox;
use tepui_core::scheduler::SchedulerDriver;
use tepui_core::scheduler::replicated::{Config, Effect, Input, Replicated, ReplicatedNode};
use tepui_core::time::{Now, Time};

/// A type-erased request, answer or output of a scheduler logic.
pub(crate) type Erased = Box<dyn Any>;

/// An effect of an instance whose logic is type-erased.
pub(crate) type InstanceEffect = Effect<Erased, Erased>;

/// Everything that an instance is started with, besides its logic.
#[derive(Clone, Debug)]
pub struct InstanceSpec {
    /// The index of its scheduler in [`World::groups`](crate::world::World::groups).
    pub group: usize,
    /// The instance's settings.
    pub config: Config,
    /// The `FrameworkInfo` with which the instance subscribes.
    pub info: FrameworkInfo,
    /// The masters' addresses.
    pub masters: Vec<String>,
}

/// A type-erased [`ReplicatedNode`]. The methods forward to the node.
pub trait Instance: fmt::Debug {
    /// The instance's driver.
    fn driver(&self) -> &SchedulerDriver;

    /// The logic, for downcasting to its type. `None` unless the instance leads.
    fn any_logic(&self) -> Option<&dyn Any>;

    /// The current term. `None` unless the instance leads.
    fn term(&self) -> Option<u64>;

    /// The address of the leader to which the instance would forward requests.
    fn leader(&self) -> Option<&str>;

    /// Whether the instance leads, and all its writes are stored.
    fn is_stored(&self) -> bool;

    /// The tasks that the logic considers active.
    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)>;

    /// The invariants of the instance and its logic that do not hold.
    fn violations(&self) -> Vec<Violation>;

    /// The time at which the instance next needs a tick.
    fn deadline(&self) -> Option<Time>;

    /// Handles one input. If the input is a request, it must have the logic's request type.
    fn handle(&mut self, now: Now, input: Input<Erased>) -> Vec<InstanceEffect>;
}

impl<L: Replicated + fmt::Debug> Instance for ReplicatedNode<L> {
    fn driver(&self) -> &SchedulerDriver {
        ReplicatedNode::driver(self)
    }

    fn any_logic(&self) -> Option<&dyn Any> {
        self.logic().map(|logic| logic as &dyn Any)
    }

    fn term(&self) -> Option<u64> {
        ReplicatedNode::term(self)
    }

    fn leader(&self) -> Option<&str> {
        ReplicatedNode::leader(self)
    }

    fn is_stored(&self) -> bool {
        ReplicatedNode::is_stored(self)
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        self.logic().map(L::tasks).unwrap_or_default()
    }

    fn violations(&self) -> Vec<Violation> {
        ReplicatedNode::violations(self, Cost::Linear)
    }

    fn deadline(&self) -> Option<Time> {
        Machine::deadline(self)
    }

    fn handle(&mut self, now: Now, input: Input<Erased>) -> Vec<InstanceEffect> {
        let mut fx = Outbox::new(Self::EFFECTS_MAX);
        Machine::handle(self, now, typed(input), &mut fx);
        fx.drain().map(erased).collect()
    }
}

fn typed<R: 'static>(input: Input<Erased>) -> Input<R> {
    match input {
        Input::Tick => Input::Tick,
        Input::Connected { peer } => Input::Connected { peer },
        Input::Disconnected { peer } => Input::Disconnected { peer },
        Input::FromMaster { peer, message } => Input::FromMaster { peer, message },
        Input::Request { id, request } => Input::Request {
            id,
            request: *request
                .downcast()
                .expect("the users' types match their logic"),
        },
        Input::Barrier { id } => Input::Barrier { id },
        Input::Abdicate => Input::Abdicate,
        Input::Stop => Input::Stop,
    }
}

fn erased<A: 'static, O: 'static>(effect: Effect<A, O>) -> InstanceEffect {
    match effect {
        Effect::Connect { peer, address } => Effect::Connect { peer, address },
        Effect::Close { peer } => Effect::Close { peer },
        Effect::ToMaster { peer, message } => Effect::ToMaster { peer, message },
        Effect::Answer { id, result } => Effect::Answer {
            id,
            result: result.map(|answer| Box::new(answer) as Erased),
        },
        Effect::Barrier { id, result } => Effect::Barrier { id, result },
        Effect::Output(output) => Effect::Output(Box::new(output)),
        Effect::Leader { address, is_self } => Effect::Leader { address, is_self },
        Effect::Notice(notice) => Effect::Notice(notice),
        Effect::Exit(exit) => Effect::Exit(exit),
    }
}
