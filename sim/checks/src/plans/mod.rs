//! Checks plans, by applying each intent that a user sends to copies of the scheduler:
//!
//! | invariant | checked |
//! |---|---|
//! | `plans.effects-are-exact` | a fresh plan's effects are what users can read afterwards |
//! | `plans.stale-plans-change-nothing` | with a wrong basis, and after a colleague's change |
//! | `plans.refusals-change-nothing` | the whole state stays the same, and nothing is sent |
//! | `plans.keys-have-one-effect` | a repetition gets the first result, also from a new leader |
//! | `plans.volume-changes-match-their-requests` | see [`volumes`] |

mod effects;
pub(crate) mod volumes;

use crate::successor;
use std::sync::Arc;
use tepui_apps::{
    Answer, App, AppChange, Change, Command, Config, Effect, Error, Event, Intent, Mode, Output,
    PathId, Plan, Receipt, Reply, Request, Services,
};
use tepui_core::access::Rights;
use tepui_core::scheduler::replicated::{Entries, Replicated, Step};
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_workload::{Basis, KeyError, RequestKey};

const EXACT: &str = "plans.effects-are-exact";
const STALE: &str = "plans.stale-plans-change-nothing";
const REFUSALS: &str = "plans.refusals-change-nothing";
const KEYS: &str = "plans.keys-have-one-effect";

/// The error holds the name of the violated invariant, and what was found.
pub(crate) type Verdict = Result<(), (&'static str, String)>;

/// The only change of a request that applies an intent.
pub(crate) fn change_of(request: &Request) -> Option<&Change> {
    match request {
        Request::Apply { intent, .. } if intent.changes.len() == 1 => intent.changes.first(),
        _ => None,
    }
}

/// The command of a request that applies an intent.
pub(crate) fn command_of(request: &Request) -> Option<&Command> {
    match request {
        Request::Apply { intent, .. } => intent.command.as_ref(),
        _ => None,
    }
}

/// What a new leader would start from.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub config: &'a Config,
    pub entries: &'a Entries,
}

/// Checks the intent of `request`, if it has one.
pub(crate) fn check(leader: &Services, stored: Stored<'_>, now: Now, request: &Request) -> Verdict {
    let Request::Apply { intent, rights, .. } = request else {
        return Ok(());
    };
    let mut before = Trial {
        services: leader.clone(),
        entries: stored.entries.clone(),
        now,
    };
    // What is due anyway must not count as an effect of the intent.
    before.tick();
    let order = Order { intent, rights };
    let plan = match before.services.plan(intent, rights, now) {
        Ok(plan) => plan,
        Err(error) => {
            let refusal = before.refusal(order.request(None, None), REFUSALS)?;
            return require(refusal == error, EXACT, || {
                format!("the plan fails with {error:?}, but applying it with {refusal:?}")
            });
        }
    };
    let needs_order = (plan.changed.iter()).any(|changed| !changed.data.unconfirmed.is_empty());
    if needs_order || plan.blocked_by.is_some() {
        before.refusal(order.request(Some(plan.basis), None), REFUSALS)?;
        return Ok(());
    }
    check_staleness(&mut before, order, &plan)?;

    let mut after = before.clone();
    let (answer, events) = after.ask(order.request(Some(plan.basis), Some(key(b"first"))));
    let applied = match answer {
        Ok(Reply::Applied(applied)) if applied.effects == plan.effects => applied,
        other => return Err((EXACT, format!("{:?} has become {other:?}", plan.effects))),
    };
    let outcome = effects::Outcome {
        before: &before.services,
        after: &after.services,
        events: &events,
        now,
    };
    let compared = outcome.compare(intent, &applied);
    compared.map_err(|found| {
        (
            EXACT,
            format!("{found}, but the plan has {:?}", plan.effects),
        )
    })?;

    let receipt = Receipt::of(&applied);
    check_repetition(&mut after, order, plan.basis, &receipt)?;
    let restored = successor::restore(stored.config, now, &after.entries);
    after.services = restored.map_err(|found| (KEYS, found))?;
    check_repetition(&mut after, order, plan.basis, &receipt)
}

fn require(holds: bool, invariant: &'static str, found: impl FnOnce() -> String) -> Verdict {
    if holds {
        Ok(())
    } else {
        Err((invariant, found()))
    }
}

fn key(request: &[u8]) -> RequestKey {
    RequestKey::new("checker", "key", request).expect("it is a key")
}

#[derive(Clone, Copy)]
struct Order<'a> {
    intent: &'a Intent,
    rights: &'a Arc<Rights>,
}

impl Order<'_> {
    fn request(self, basis: Option<Basis>, key: Option<RequestKey>) -> Request {
        Request::Apply {
            intent: self.intent.clone(),
            rights: Arc::clone(self.rights),
            basis,
            key,
        }
    }
}

/// A copy of the scheduler, with its stored entries.
#[derive(Clone)]
struct Trial {
    services: Services,
    entries: Entries,
    now: Now,
}

impl Trial {
    fn tick(&mut self) {
        let mut step = Step::default();
        self.services.on_tick(self.now, &mut step);
        successor::store(&mut self.entries, &step);
    }

    fn ask(&mut self, request: Request) -> (Answer, Vec<Event>) {
        let mut step = Step::default();
        let answer = self.services.on_request(self.now, request, &mut step);
        successor::store(&mut self.entries, &step);
        let mut events = Vec::new();
        for output in step.outputs {
            if let Output::Event(_, event) = output {
                events.push(event);
            }
        }
        (answer, events)
    }

    /// Sends a request that must be refused without any effect.
    fn refusal(
        &mut self,
        request: Request,
        invariant: &'static str,
    ) -> Result<Error, (&'static str, String)> {
        let state = wire::encode(&self.services);
        let mut step = Step::default();
        let error = match self.services.on_request(self.now, request, &mut step) {
            Ok(Reply::Applied(plan)) => {
                return Err((invariant, format!("{:?} was applied", plan.effects)));
            }
            Ok(reply) => return Err((invariant, format!("the answer is {reply:?}"))),
            Err(error) => error,
        };
        let is_silent = step.writes.is_empty() && step.calls.is_empty() && step.outputs.is_empty();
        let is_same = is_silent && wire::encode(&self.services) == state;
        require(is_same, invariant, || format!("{error:?} had an effect"))?;
        Ok(error)
    }
}

fn check_staleness(before: &mut Trial, order: Order<'_>, plan: &Plan) -> Verdict {
    let refusal = before.refusal(order.request(Some(Basis::of("wrong")), None), STALE)?;
    let has_plan = matches!(&refusal, Error::Stale(current) if current.effects == plan.effects);
    require(has_plan, STALE, || {
        format!("a wrong basis gets {refusal:?}")
    })?;

    let updated = plan.effects.iter().find_map(|effect| match effect {
        Effect::Update(app) | Effect::Remove { app, .. } => before.services.app(app),
        _ => None,
    });
    let Some(view) = updated else { return Ok(()) };
    let mut app = App::clone(&view.definition.app);
    app.labels.insert("colleague".into(), "was here".into());
    let change = Change::Apps {
        apps: vec![(app.id.clone(), AppChange::Replace(Arc::new(app)))],
        mode: Mode::Update,
    };
    let mut later = before.clone();
    let (answer, _) = later.ask(Request::apply(Intent::of(change, false)));
    let Some(changed) = answer.ok().and_then(Reply::into_changed) else {
        return Ok(());
    };
    // Without the colleague's deployment, only the app's version shows the change.
    let cancel = Command::Cancel(changed.deployment.id.clone());
    drop(later.ask(Request::command(cancel)));
    later.refusal(order.request(Some(plan.basis), None), STALE)?;
    Ok(())
}

fn check_repetition(
    trial: &mut Trial,
    order: Order<'_>,
    basis: Basis,
    receipt: &Receipt,
) -> Verdict {
    trial.tick();
    let root = PathId::root();
    let versions = trial.services.group_versions(&root);
    let (answer, _) = trial.ask(order.request(Some(basis), Some(key(b"first"))));
    let is_repeated = matches!(&answer, Ok(Reply::Repeated(again)) if again == receipt);
    let is_same = trial.services.group_versions(&root) == versions;
    require(is_repeated && is_same, KEYS, || {
        format!("the repetition of {receipt:?} gets {answer:?}")
    })?;
    let refusal = trial.refusal(order.request(None, Some(key(b"second"))), KEYS)?;
    require(refusal == Error::Key(KeyError::Reused), KEYS, || {
        format!("another request with the same key gets {refusal:?}")
    })
}
