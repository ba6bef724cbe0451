//! Tests that a run without progress fails instead of continuing forever.

use tepui_sim::framework::Schedulers;
use tepui_sim::run::{Options, Plan, Run, Verdict};
use tepui_sim::scenario::parse;

/// A scenario with a step that repeats at an interval of zero, so that time never advances.
const ENDLESS: &str = "
faults:
  - { at: 1s, heal: true, every: 0s }
liveness: { after: 20s }
";

#[test]
fn events_without_simulated_time_end_a_run() {
    let plan = Plan::new("test", parse("test", ENDLESS).unwrap(), &Schedulers::new()).unwrap();
    let (outcome, _) = Run::new(&plan, 1, Options::default()).finish();
    assert_eq!(outcome.verdict, Verdict::NoProgress);
    let found = &outcome.violations[0].found;
    assert!(found.contains("simulated time stood still"), "{found}");
}
