//! A scheduler as it might be written in another crate: it matches every event and every field
//! exhaustively, and implements only the required methods.
//!
//! If this file no longer compiles, then such external schedulers are broken too. Do not adapt this
//! file. Deliver the new information through a provided trait method instead (see
//! `tepui_sim::author`).

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use tepui_sim::author::{Action, AgentId, Event, Logic, Now, Outbox, Schedulers, Simulated};
use tepui_sim::author::{TaskId, wire};
use tepui_sim::run::{Options, Plan, Run, Verdict};

/// Records which kinds of events it has received.
#[derive(Debug, Default)]
struct Exhaustive(BTreeSet<&'static str>);

#[derive(Default, Serialize, Deserialize)]
struct NoSettings {}

impl Logic for Exhaustive {
    #[rustfmt::skip]
    fn on_event(&mut self, _: Now, event: &Event, _: &mut Outbox<Action>) {
        self.0.insert(match event {
            Event::Subscribed { framework_id: _, master: _ } => "subscribed",
            Event::Disconnected => "disconnected",
            Event::Offers(_) => "offers",
            Event::Rescind { offer_id: _ } => "rescind",
            Event::Update { status: _ } => "update",
            Event::LaunchDropped { task_ids: _ } => "launch dropped",
            Event::Message { agent_id: _, executor_id: _, data: _ } => "message",
            Event::Failure { agent_id: _, executor_id: _, status: _ } => "failure",
            Event::Reconciled => "reconciled",
            Event::InverseOffers(_) => "inverse offers",
            Event::RescindInverseOffer { offer_id: _ } => "rescind inverse offer",
            Event::Operation { status: _ } => "operation",
        });
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        wire::encode(&())
    }

    fn restore(&mut self, _: Now, snapshot: &[u8]) -> Result<(), wire::DecodeError> {
        wire::decode(snapshot)
    }
}

impl Simulated for Exhaustive {
    fn missing(&self) -> Option<String> {
        let mut wanted = ["subscribed", "offers", "disconnected"].into_iter();
        let kind = wanted.find(|kind| !self.0.contains(kind))?;
        Some(format!("no event '{kind}' was received"))
    }
}

#[test]
fn a_scheduler_with_an_exhaustive_match_follows_a_failover() {
    let text = "cluster: { masters: 3, agents: 1 }\n\
                workload: [ { scheduler: { logic: exhaustive } } ]\n\
                faults: [ { at: 10s, crash: leader, for: 2s } ]\n\
                liveness: { after: 20s, within: 60s }\n";
    let schedulers = Schedulers::new().with("exhaustive", |_: &NoSettings| Exhaustive::default());
    let scenario = tepui_sim::scenario::parse("exhaustive", text).unwrap();
    let plan = Plan::new("exhaustive", scenario, &schedulers).unwrap();
    let (outcome, _) = Run::new(&plan, 1, Options::default()).finish();
    assert_eq!(outcome.verdict, Verdict::Passed, "{:?}", outcome.violations);
}

/// Checks that the import paths that the guide used before the `author` module existed still work.
/// Two glob imports of the same name compile only if both refer to the same item.
#[expect(unused_imports, reason = "it is enough that the paths resolve")]
mod earlier_paths {
    mod earlier {
        pub use tepui_core::frameworks::{Interest, Room, Script, TaskTemplate, answer};
        pub use tepui_core::scheduler::replicated::Replicated;
        pub use tepui_core::scheduler::{Action, Event, Logic};
        pub use tepui_sim::framework::{Finished, Schedulers, Simulated};
        pub use tepui_sim::replicated::{Context, Process, Users};
        pub use tepui_sim::{check, cli::run_with};
    }
    mod both {
        pub use super::earlier::*;
        pub use tepui_sim::author::{replicated::*, *};
    }
    use both::{Action, Context, Event, Finished, Interest, Logic, Process, Replicated, Room};
    use both::{Schedulers, Script, Simulated, TaskTemplate, Users, answer, check, run_with};
}
