//! Gives the same random inputs to a scheduler and to the [reference model](super::reference), and
//! compares them after each input.
//!
//! This scheduler runs outside the simulated cluster. The store, the master and the clocks are
//! scripted, so an input takes microseconds, and otherwise rare inputs such as a teardown can occur
//! often. Inputs arrive at whole seconds, and all durations are whole seconds, so inputs often hit
//! the exact millisecond at which a window or a limit ends.

mod calls;
mod compare;
mod definitions;
mod inputs;
mod mix;
mod offers;
mod statuses;
mod tasks;

use super::reference::{IDS_KEPT, News, Plans, Reference};
use super::series::{MINUTE, NEW_YEAR};
use super::{Broken, Context, millis, plans, report, require, words};
use crate::successor;
use calls::Master;
use inputs::{Input, Inputs};
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{FrameworkId, MasterId};
use tepui_core::invariant::{Cost, check};
use tepui_core::message::scheduler::Call;
use tepui_core::model::MasterInfo;
use tepui_core::rng::Rng;
use tepui_core::scheduler::Event;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::{Now, Time, Wall};
use tepui_jobs::{Apply, Config, Intent, Jobs, Output, Request};
use tepui_workload::SecretVersions;

const RULES: &str = "jobs.rules-are-followed";
const CONTINUES: &str = "jobs.a-new-leader-continues";
const PURPOSE: &str = "jobs.requests-achieve-their-purpose";

const SECOND: Duration = Duration::from_secs(1);
/// How many of the inputs before a violation the timeline shows.
const INPUTS_SHOWN: usize = 40;

struct Lockstep {
    jobs: Jobs,
    entries: Entries,
    reference: Reference,
    master: Master,
    /// The scheduler's outputs that have not been compared with the reference model yet.
    outputs: Vec<Output>,
    /// The time of the scheduler's latest step.
    stepped_at: Now,
    /// Whether this leader's clock was set back. Its queue may then have runs that are not due.
    was_set_back: bool,
    probes: BTreeSet<&'static str>,
}

/// Runs one sequence of inputs, from an empty store until the store is empty again.
pub(super) fn run(cx: &mut Context<'_>, rng: &mut Rng, has_drains: bool) {
    if let Err(error) = Jobs::check_posts(&[definitions::extreme(rng).into()]) {
        cx.violate(PURPOSE, format!("a valid job is rejected: {error}"));
    }
    let mut inputs = Inputs::new(rng, has_drains);
    let start = Wall(NEW_YEAR + 10 * MINUTE);
    let mut lockstep = Lockstep::new(inputs.config(), start);
    let mut given = Vec::new();
    let mut result = Ok(());
    while result.is_ok()
        && let Some(input) = inputs.next(&lockstep.reference)
    {
        let at = lockstep.now().wall;
        result = lockstep.handle(&input);
        given.push((at, input));
    }
    let result = result.and_then(|()| lockstep.check_that_nothing_is_left());
    if result.is_err() {
        cx.note(|| format!("lockstep with {:?}", lockstep.reference.shared.config));
        for (at, input) in &given[given.len().saturating_sub(INPUTS_SHOWN)..] {
            cx.note(|| format!("lockstep at {}: {input}", words::time(at.0)));
        }
    }
    report(cx, result);
    for probe in lockstep.probes {
        cx.probe(probe);
    }
}

impl Lockstep {
    fn new(config: Config, wall: Wall) -> Lockstep {
        let now = Now {
            mono: Time::ZERO,
            wall,
        };
        let entries = Entries::new();
        let jobs = successor::restore(&config, now, &entries).expect("there are no entries");
        let mut reference = Reference::default();
        reference.shared.config = config;
        reference.shared.now = now;
        Lockstep {
            jobs,
            entries,
            reference,
            master: Master::default(),
            outputs: Vec::new(),
            stepped_at: now,
            was_set_back: false,
            probes: BTreeSet::new(),
        }
    }

    fn now(&self) -> Now {
        self.reference.shared.now
    }

    fn framework_id(&self) -> FrameworkId {
        FrameworkId::new(&format!("F{}", self.reference.shared.framework)).expect("it is an id")
    }

    fn handle(&mut self, input: &Input) -> Result<(), Broken> {
        match input {
            Input::Wait(seconds) => {
                for _ in 0..*seconds {
                    let now = self.now().mono;
                    // Start windows close on a whole second, so their results are due 1 ms later.
                    // Stop at that moment too.
                    self.run_until(now + Duration::from_millis(1))?;
                    self.run_until(now + SECOND)?;
                }
            }
            Input::Pause { seconds, jump } => self.pause(*seconds, *jump),
            Input::BeforeTimers { seconds, input } => {
                self.pause(*seconds, 0);
                return self.handle(input);
            }
            Input::FailOver { outage, jump } => self.fail_over(*outage, *jump)?,
            Input::Teardown => {
                self.fail_over(1, 0)?;
                self.reference.shared.framework += 1;
            }
            Input::Subscribe => self.subscribe()?,
            Input::Disconnect => {
                self.reference.shared.subscribed_at = None;
                let calls = self.event(&Event::Disconnected);
                self.check_calls(&calls)?;
            }
            Input::Offer(rooms) => self.offer(rooms)?,
            Input::Update(status, news) => {
                let task_id = &status.task_id;
                let agent_id = status.agent_id.as_ref();
                self.reference.on_news(task_id, agent_id, news.clone());
                let status = Arc::clone(status);
                let calls = self.event(&Event::Update { status });
                self.check_calls(&calls)?;
            }
            Input::Drop(task_ids) => {
                for task_id in task_ids {
                    self.reference.on_news(task_id, None, News::Dropped);
                }
                let task_ids = task_ids.clone();
                let calls = self.event(&Event::LaunchDropped { task_ids });
                self.check_calls(&calls)?;
            }
            Input::Intent(intent, plans) => self.apply(intent, plans)?,
            Input::Secrets {
                versions,
                is_partial,
            } => self.set_secrets(versions, *is_partial)?,
        }
        self.run_until(self.now().mono)?;
        self.compare_jobs()?;
        match check(Jobs::INVARIANTS, &self.jobs, Cost::Linear).first() {
            Some(violation) => Err((RULES, format!("{violation:?}"))),
            None => Ok(()),
        }
    }

    /// Stores the writes of a step, and returns its calls.
    fn finish(&mut self, step: Step<Output>) -> Vec<Call> {
        successor::store(&mut self.entries, &step);
        self.outputs.extend(step.outputs);
        self.stepped_at = self.now();
        step.calls
    }

    fn event(&mut self, event: &Event) -> Vec<Call> {
        let mut step = Step::default();
        self.jobs.on_event(self.now(), event, &mut step);
        self.finish(step)
    }

    fn move_clock(&mut self, mono: Time) {
        let wall = self.now().wall_at(mono);
        self.reference.shared.now = Now { mono, wall };
    }

    /// Advances time to `end`. The scheduler gets only the ticks that it requests, which exposes a
    /// missing timer.
    fn run_until(&mut self, end: Time) -> Result<(), Broken> {
        let mut ticks = 0;
        while let Some(at) = self.jobs.deadline()
            && at <= end
        {
            ticks += 1;
            require(ticks < 100, RULES, || "the scheduler spins".into())?;
            self.move_clock(at.max(self.now().mono));
            let missing = self.missing_secrets();
            let mut step = Step::default();
            self.jobs.on_tick(self.now(), &mut step);
            compare::check_sentences(&missing, &step.outputs)?;
            let calls = self.finish(step);
            self.let_time_take_effect();
            self.check_calls(&calls)?;
        }
        self.move_clock(end);
        self.let_time_take_effect();
        self.compare_progress()?;
        self.check_that_no_call_is_missing()
    }

    fn let_time_take_effect(&mut self) {
        let jobs = &self.jobs;
        self.reference.on_time(|model| {
            let status = jobs.job(model.job.name.as_str());
            status.is_some_and(|status| compare::is_in_step(model, status))
        });
    }

    /// Pauses the scheduler for `seconds`, and additionally moves its wall clock by `jump` seconds.
    fn pause(&mut self, seconds: u32, jump: i64) {
        self.move_clock(self.now().mono + SECOND * seconds);
        if jump < 0 {
            self.was_set_back = true;
            let until = self.now().wall.0 + millis(SECOND);
            for model in self.reference.jobs.values_mut() {
                model.rests_until = model.rests_until.max(until);
            }
        }
        self.reference.shared.now.wall.0 += jump * millis(SECOND);
    }

    fn fail_over(&mut self, outage: u32, jump: i64) -> Result<(), Broken> {
        self.pause(outage, jump);
        let config = &self.reference.shared.config;
        let next = successor::restore::<Jobs>(config, self.now(), &self.entries)
            .map_err(|why| (CONTINUES, why))?;
        successor::compare_jobs(&self.jobs, &next).map_err(|found| (CONTINUES, found))?;
        let bytes = [&self.jobs, &next].map(Jobs::history_bytes);
        require(bytes[0] == bytes[1], CONTINUES, || {
            format!("the leader and its successor count {bytes:?} bytes of results")
        })?;
        self.jobs = next;
        self.reference.on_new_leader();
        self.master = Master::default();
        self.stepped_at = self.now();
        self.was_set_back = false;
        Ok(())
    }

    fn subscribe(&mut self) -> Result<(), Broken> {
        self.reference.shared.subscribed_at = Some(self.now().wall);
        self.master = Master::default();
        let calls = self.event(&Event::Subscribed {
            framework_id: self.framework_id(),
            master: MasterInfo {
                id: MasterId(1),
                address: String::new(),
            },
        });
        self.check_first_question(&calls)?;
        self.check_calls(&calls)
    }

    fn set_secrets(&mut self, versions: &SecretVersions, is_partial: bool) -> Result<(), Broken> {
        let request = if is_partial {
            self.reference.secrets = self.reference.secrets.updated(versions);
            Request::ChangedSecrets(versions.clone())
        } else {
            self.reference.secrets = versions.clone();
            Request::Secrets(versions.clone())
        };
        let mut step = Step::default();
        let answer = self.jobs.on_request(self.now(), request, &mut step);
        require(answer.is_ok(), PURPOSE, || {
            format!("secrets get {answer:?}")
        })?;
        let calls = self.finish(step);
        self.check_calls(&calls)
    }

    fn apply(&mut self, intent: &Intent, plans: &Plans) -> Result<(), Broken> {
        let now = self.now();
        plans::check(&self.jobs, now, intent)?;
        if matches!(intent, Intent::Run { .. }) {
            let config = &self.reference.shared.config;
            plans::check_next_leader(&self.jobs, config, &self.entries, now, intent)?;
        }
        // Timers may be overdue here, which must not make a fresh plan stale.
        let plan = plans::plan(&self.jobs, now, intent);
        let request = Request::Apply(Apply {
            basis: plan.ok().map(|plan| plan.basis),
            ..Apply::from(intent.clone())
        });
        // A full store must reject posts, and must still accept deletions.
        let is_post = matches!(intent, Intent::Post(_));
        require(Jobs::grows_state(&request) == is_post, PURPOSE, || {
            "a full store would reject the wrong requests".into()
        })?;
        let objections = self.reference.objections(intent);
        let mut step = Step::default();
        let answer = self.jobs.on_request(now, request, &mut step);
        if let Err(error) = &answer {
            self.probes.insert("jobs.lockstep-request-rejected");
            let mut kinds = objections.iter().map(discriminant);
            let is_right = kinds.any(|kind| kind == discriminant(error));
            self.stepped_at = self.now();
            return require(is_right && step == Step::default(), PURPOSE, || {
                format!("a request is rejected ({error}), with {step:?}; expected: {objections:?}")
            });
        }
        require(objections.is_empty(), PURPOSE, || {
            format!("a request is accepted despite {objections:?}")
        })?;
        let expected = Ok(self.reference.on_intent(intent, plans));
        require(answer == expected, PURPOSE, || {
            format!("the answer is {answer:?}, not {expected:?}")
        })?;
        let calls = self.finish(step);
        self.check_calls(&calls)
    }

    /// Checks that the store is empty after all jobs were deleted and all tasks have terminated.
    fn check_that_nothing_is_left(&mut self) -> Result<(), Broken> {
        self.run_until(self.now().mono + IDS_KEPT)?;
        require(self.entries.is_empty(), PURPOSE, || {
            let keys = words::list(self.entries.keys().cloned());
            format!("these entries stay after all jobs were deleted: {keys}")
        })
    }
}
