//! The simulated users of a replicated scheduler.

use super::context::{Action, Context, Process};
use super::{ClusterEvent, Cue, Erased, Finding, Instance, InstanceSpec};
use crate::world::World;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::Arc;
use tepui_core::message::scheduler::Call;
use tepui_core::model::FrameworkInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{Failure, Replicated, ReplicatedNode};
use tepui_core::time::Now;

/// The request type of the scheduler logic that the simulated users `U` send requests to.
pub type RequestOf<U> = <<U as Users>::Logic as Replicated>::Request;
/// The type of the answers that the scheduler logic of the simulated users `U` returns.
pub type AnswerOf<U> = <<U as Users>::Logic as Replicated>::Answer;
/// The output type of the scheduler logic that the simulated users `U` send their requests to.
pub type OutputOf<U> = <<U as Users>::Logic as Replicated>::Output;

/// Simulated users: they send requests to a replicated scheduler, and check its invariants against
/// what really happens in the cluster. A single value of this type exists for the whole run, and no
/// fault affects it.
#[expect(unused_variables, reason = "the names document the parameters")]
pub trait Users: fmt::Debug + Sized + 'static {
    /// The scheduler's logic.
    type Logic: Replicated + fmt::Debug;
    /// What scenarios may set in `settings`, with the defaults.
    type Settings: Default + Serialize + DeserializeOwned + Send + Sync + 'static;

    /// Creates the users of one run. `rng` depends on the run's seed.
    fn new(settings: &Self::Settings, rng: Rng) -> Self;

    /// The configuration of the scheduler's logic. Called each time a scheduler instance starts.
    fn config(&self) -> <Self::Logic as Replicated>::Config;

    /// Internal to Tepui: like [`Self::config`], for a logic that needs its own `FrameworkInfo`.
    #[doc(hidden)]
    fn config_for(&self, info: &FrameworkInfo) -> <Self::Logic as Replicated>::Config {
        self.config()
    }

    /// Customises the `FrameworkInfo` with which the instances subscribe.
    fn describe(&self, info: &mut FrameworkInfo) {}

    /// Called at the start of the run with the token 0, and afterwards for each wake-up that
    /// [`Context::wake_after`] has requested.
    fn on_wake(&mut self, cx: &mut Context<'_, Self::Logic>, token: u64);

    /// Called exactly once for each request, with its result. If the scheduler replica that is
    /// handling the request dies, the result is [`Failure::UnknownOutcome`].
    fn on_answer(
        &mut self,
        cx: &mut Context<'_, Self::Logic>,
        id: u64,
        result: Result<AnswerOf<Self>, Failure>,
    );

    /// Called when the scheduler's leader in `term` has emitted an output, such as an event.
    fn on_output(&mut self, cx: &mut Context<'_, Self::Logic>, term: u64, output: OutputOf<Self>) {}

    /// Called when the scheduler's leader of `term` has sent `call` to the master.
    fn on_call(&mut self, cx: &mut Context<'_, Self::Logic>, term: u64, call: &Call) {}

    /// Called when a new leader has restored its logic, before that logic runs its first step.
    fn on_leader(&mut self, cx: &mut Context<'_, Self::Logic>, term: u64) {}

    /// Called after each input that the scheduler's newest leader has handled, which is very often.
    fn on_handled(&mut self, cx: &mut Context<'_, Self::Logic>) {}

    /// Called when the process of a task has started. [`Context::processes`] already contains that
    /// process.
    fn on_process_start(&mut self, cx: &mut Context<'_, Self::Logic>, process: &Process) {}

    /// A task's process has ended. `status` is its exit code or 128 plus a signal; `None` if it
    /// ended with its container or its host.
    fn on_process_end(
        &mut self,
        cx: &mut Context<'_, Self::Logic>,
        process: &Process,
        status: Option<i32>,
    ) {
    }

    /// Called when all faults have been healed. No more faults follow.
    fn on_healed(&mut self, cx: &mut Context<'_, Self::Logic>) {}

    /// Describes what has not converged yet, such as `2 of 5 instances run`. Called every 100 ms
    /// after all faults are healed, as long as the scheduler has a leader. The run passes once this
    /// returns `None` and the cluster's other goals are reached.
    fn missing(&self, cx: &Context<'_, Self::Logic>) -> Option<String>;

    /// Internal to Tepui: handles a notification that the simulation run sends to these simulated
    /// users.
    #[doc(hidden)]
    fn on_cue(&mut self, cx: &mut Context<'_, Self::Logic>, cue: Cue<'_>) {}

    /// Internal to Tepui: handles an event in the masters, or in another scheduler's tasks.
    #[doc(hidden)]
    fn on_cluster(&mut self, cx: &mut Context<'_, Self::Logic>, event: ClusterEvent<'_>) {}

    /// Internal to Tepui: describes the app if too few of its instances are ready.
    #[doc(hidden)]
    fn shortfall(&self, cx: &Context<'_, Self::Logic>, app: &str) -> Option<String> {
        None
    }

    /// Internal to Tepui: returns the results of the users' assertions, at the end of the run.
    #[doc(hidden)]
    fn findings(&self, cx: &Context<'_, Self::Logic>) -> Vec<Finding> {
        Vec::new()
    }

    /// Returns how much these simulated users add to the counter `name`, on which a scenario can
    /// set bounds. Only for use inside Tepui.
    #[doc(hidden)]
    fn count(&self, name: &str) -> u64 {
        0
    }
}

/// A notification for the users. Each variant corresponds to a method of [`Users`].
pub(crate) enum Happening<'a> {
    Wake(u64),
    Answer(u64, Result<Erased, Failure>),
    Output(u64, Erased),
    Call(u64, &'a Call),
    Leader(u64),
    Handled,
    ProcessStart(&'a Process),
    ProcessEnd(&'a Process, Option<i32>),
    Healed,
    Cue(Cue<'a>),
    Cluster(ClusterEvent<'a>),
}

/// Type-erased [`Users`].
pub(crate) trait AnyUsers: fmt::Debug {
    fn start(&self, spec: &InstanceSpec, rng: &Rng, now: Now) -> Box<dyn Instance>;
    fn inform(&mut self, world: &World, group: usize, what: Happening<'_>) -> Vec<Action>;
    fn missing(&self, world: &World, group: usize) -> Option<String>;
    fn shortfall(&self, world: &World, group: usize, app: &str) -> Option<String>;
    fn findings(&self, world: &World, group: usize) -> Vec<Finding>;
    fn count(&self, name: &str) -> u64;
}

impl<U: Users> AnyUsers for U {
    fn start(&self, spec: &InstanceSpec, rng: &Rng, now: Now) -> Box<dyn Instance> {
        let config = spec.config.clone();
        let masters = spec.masters.clone();
        let mut info = spec.info.clone();
        self.describe(&mut info);
        let logic = self.config_for(&info);
        let node = ReplicatedNode::<U::Logic>::new(config, logic, info, rng, masters, now);
        Box::new(node)
    }

    fn inform(&mut self, world: &World, group: usize, what: Happening<'_>) -> Vec<Action> {
        const FITS: &str = "the users' types match their logic";
        let mut context = Context::new(world, group);
        let cx = &mut context;
        match what {
            Happening::Wake(token) => self.on_wake(cx, token),
            Happening::Answer(id, result) => {
                self.on_answer(cx, id, result.map(|any| *any.downcast().expect(FITS)));
            }
            Happening::Output(term, any) => self.on_output(cx, term, *any.downcast().expect(FITS)),
            Happening::Call(term, call) => self.on_call(cx, term, call),
            Happening::Leader(term) => self.on_leader(cx, term),
            Happening::Handled => self.on_handled(cx),
            Happening::ProcessStart(process) => self.on_process_start(cx, process),
            Happening::ProcessEnd(process, status) => self.on_process_end(cx, process, status),
            Happening::Healed => self.on_healed(cx),
            Happening::Cue(cue) => self.on_cue(cx, cue),
            Happening::Cluster(event) => self.on_cluster(cx, event),
        }
        context.into_actions()
    }

    fn missing(&self, world: &World, group: usize) -> Option<String> {
        Users::missing(self, &Context::new(world, group))
    }

    fn shortfall(&self, world: &World, group: usize, app: &str) -> Option<String> {
        Users::shortfall(self, &Context::new(world, group), app)
    }

    fn findings(&self, world: &World, group: usize) -> Vec<Finding> {
        Users::findings(self, &Context::new(world, group))
    }

    fn count(&self, name: &str) -> u64 {
        Users::count(self, name)
    }
}

/// A factory for the simulated users that test a replicated scheduler logic, configured with a
/// scenario's settings.
#[derive(Clone)]
pub struct ReplicatedLogic(Arc<dyn Fn(Rng) -> Box<dyn AnyUsers> + Send + Sync>);

impl ReplicatedLogic {
    /// Creates the replicated logic that the users `U` test, with these settings.
    #[must_use]
    pub fn new<U: Users>(settings: U::Settings) -> ReplicatedLogic {
        ReplicatedLogic(Arc::new(move |rng| Box::new(U::new(&settings, rng))))
    }

    pub(super) fn users(&self, rng: Rng) -> Box<dyn AnyUsers> {
        (self.0)(rng)
    }
}

impl fmt::Debug for ReplicatedLogic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReplicatedLogic")
    }
}
