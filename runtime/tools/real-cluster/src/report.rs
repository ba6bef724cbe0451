//! Prints the results of the simulated and the real run beside each other.

use crate::Simulated;
use crate::goals::{JUDGED, RealOutcome};
use crate::timings::{TIMINGS, Timings};
use crate::watch::INVARIANTS;
use serde_json::{Value, json};
use tepui_render::say::sentence;
use tepui_render::{Table, say, say_part};
use tepui_sim::cli::word;
use tepui_sim::run::{Judged, Verdict};
use tepui_sim::scenario::Always;
use tepui_sim::scenario::invariants::known_invariants;

/// The invariants and goals that only the simulated run has checked.
fn only_simulated(simulated: &Simulated) -> (Vec<&str>, Vec<&str>) {
    let mut invariants = known_invariants();
    invariants.retain(|name| !INVARIANTS.contains(name));
    let goals = simulated.outcome.judged.iter().filter_map(|it| {
        it.expectation
            .strip_prefix("eventually: ")?
            .split(' ')
            .next()
    });
    (
        invariants,
        goals.filter(|goal| !JUDGED.contains(goal)).collect(),
    )
}

pub(crate) fn text(simulated: &Simulated, real: &RealOutcome) {
    let outcome = &simulated.outcome;
    let mut table = Table::new(&["expectation", "simulated", "real"]);
    let mut names: Vec<&str> = Vec::new();
    for judged in outcome.judged.iter().chain(&real.judged) {
        let name = judged.expectation.as_str();
        if !names.contains(&name) {
            names.push(name);
            table.row([
                name.into(),
                mark(&outcome.judged, name),
                mark(&real.judged, name),
            ]);
        }
    }
    say_part!("\n{}\n", table.plain());
    for (side, judged) in [("simulated", &outcome.judged), ("real", &real.judged)] {
        for Judged {
            expectation, found, ..
        } in judged.iter().filter(|judged| !judged.held)
        {
            sentence(&format!("FAIL {side}: {expectation}: {found}"));
        }
    }
    if [outcome.verdict, real.verdict] != [Verdict::Passed; 2] {
        say!("");
    }
    let timeline = &simulated.world.observer.timeline;
    let sides = [&Timings::of(timeline), &real.timings];
    let mut table = Table::new(&["median (samples)", "simulated", "real", "measured"]);
    for (name, definition) in TIMINGS {
        let [simulated, real] = sides.map(|side| median(&side.millis(name)));
        table.row([name.into(), simulated, real, definition.into()]);
    }
    say_part!("{}\n", table.plain());
    if let Some(last) = timeline.lines().last()
        && timeline.dropped() > 0
    {
        let seconds = last.at.as_secs_f64();
        say!("The simulated timings cover only the first {seconds:.0} s: the timeline is full.");
    }
    let [few, many] = [&outcome.counts, &real.counts].map(|counts| counts["elections"]);
    if many > few + 1 {
        say!(
            "The real run had {many} elections, and the simulated one {few}. If this host is busy, \
              raise the timeouts in cluster.master.log."
        );
    }
    let (mut invariants, goals) = only_simulated(simulated);
    say!("The real run checks {}.", INVARIANTS.join(", "));
    let others = format!("{} other invariants (--json lists them)", invariants.len());
    let always = &simulated.plan.scenario.expect.always;
    invariants
        .retain(|name| matches!(always, Some(Always::List(it)) if it.iter().any(|n| n == name)));
    let named = invariants.iter().map(|name| format!(", among them {name}"));
    let goals = goals.iter().map(|name| format!(", and the goal {name}"));
    say!(
        "Only the simulator checks {others}{}.\n",
        named.chain(goals).collect::<String>()
    );
    for (side, verdict) in [("simulated", outcome.verdict), ("real", real.verdict)] {
        let file = &outcome.scenario;
        let seed = outcome.seed;
        let verdict = word(verdict);
        sentence(&format!("{file} seed {seed}, {side}: {verdict}"));
    }
}

/// The table cell of an expectation. The details of a failure can be long, and get their own line.
fn mark(judged: &[Judged], expectation: &str) -> String {
    match judged.iter().find(|it| it.expectation == expectation) {
        Some(judged) if judged.held => format!("ok: {}", judged.found),
        Some(_) => String::from("FAIL"),
        None => String::from("-"),
    }
}

fn median(sorted: &[f64]) -> String {
    match sorted.len() {
        0 => String::from("-"),
        n => format!(
            "{:.1} ms ({n})",
            sorted[(n - 1) / 2].midpoint(sorted[n / 2])
        ),
    }
}

pub(crate) fn json(simulated: &Simulated, real: &RealOutcome) {
    let millis = |timings: &Timings| -> Value {
        let each = TIMINGS.into_iter();
        each.map(|(name, _)| (name, timings.millis(name))).collect()
    };
    let outcome = &simulated.outcome;
    let timeline = &simulated.world.observer.timeline;
    let (invariants, goals) = only_simulated(simulated);
    let object = json!({
        "scenario": outcome.scenario,
        "seed": outcome.seed,
        "simulated": {
            "verdict": outcome.verdict,
            "judged": outcome.judged,
            "counts": outcome.counts,
            "timings_ms": millis(&Timings::of(timeline)),
            "timings_complete": timeline.dropped() == 0,
        },
        "real": {
            "verdict": real.verdict,
            "judged": real.judged,
            "counts": real.counts,
            "timings_ms": millis(&real.timings),
        },
        "only_simulated": { "invariants": invariants, "goals": goals },
    });
    say!("{object}");
}
