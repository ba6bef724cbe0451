//! Prints the scenario of a rehearsal as a file for `tepui sim run`. It knows only the keys that
//! [`Stage`](super::Stage) sets.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;
use tepui_sim::scenario::{
    Action, Agents, AppStep, Behaviour, Deploy, Liveness, OperatorStep, Scenario, Step, Trigger,
    Workload,
};
use tepui_sim::units::{Chance, SpanRange};

/// The file of a scenario that [`Stage::scenario`](super::Stage::scenario) has built.
pub fn text(scenario: &Scenario) -> String {
    let mut text =
        "# One run of `tepui rehearse`. The copy has no commands, variables or secrets.\n".into();
    let mut line = |start: &str, value: Value| push_line(&mut text, start, &value);
    line("seed:", scenario.seed.into());
    line("liveness:", liveness(&scenario.liveness));
    line("expect:", json!({ "serving": scenario.expect.serving }));
    let Agents::Groups(groups) = &scenario.cluster.agents else {
        unreachable!("a rehearsal names each host");
    };
    let lists: [(&str, Vec<Value>); 3] = [
        (
            "workload:",
            scenario.workload.iter().map(workload).collect(),
        ),
        (
            "operations:",
            scenario.operations.iter().map(step).collect(),
        ),
        ("faults:", scenario.faults.iter().map(step).collect()),
    ];
    for (key, entries) in lists {
        push_list(&mut text, key, &entries);
    }
    push_line(
        &mut text,
        "cluster:\n  masters:",
        &scenario.cluster.masters.into(),
    );
    let agents = groups
        .iter()
        .map(|one| json!({ "count": one.count, "hostname": one.hostname }));
    push_list(&mut text, "  agents:", &Vec::from_iter(agents));
    if let Some(copy) = &scenario.cluster.copy {
        push_line(&mut text, "  copy:", copy);
    }
    text
}

fn push_list(text: &mut String, key: &str, entries: &[Value]) {
    if !entries.is_empty() {
        let _ = writeln!(text, "{key}");
    }
    for entry in entries {
        push_line(text, "    -", entry);
    }
}

/// Writes a value as JSON, with YAML's escapes for the characters that JSON leaves as they are, but
/// that YAML rejects or a terminal hides.
fn push_line(text: &mut String, start: &str, value: &Value) {
    let _ = write!(text, "{start} ");
    for character in value.to_string().chars() {
        let is_unprintable = matches!(character, '\u{fffe}' | '\u{ffff}');
        if is_unprintable || tepui_render::symbol(character).is_some() {
            let _ = write!(text, "\\U{:08x}", u32::from(character));
        } else {
            text.push(character);
        }
    }
    text.push('\n');
}

fn time(time: Duration) -> Value {
    format!("{}ms", time.as_millis()).into()
}

fn range(SpanRange(least, most): SpanRange) -> Value {
    Value::Array(vec![time(least), time(most)])
}

fn liveness(liveness: &Liveness) -> Value {
    let mut written = json!({ "heal": liveness.heal, "within": time(liveness.within.0) });
    for (key, span) in [("after", liveness.after), ("steady", liveness.steady)] {
        if let Some(span) = span {
            written[key] = time(span.0);
        }
    }
    written
}

fn behave(all: &BTreeMap<String, Behaviour>) -> Value {
    let mut programs = json!({});
    for (name, behaviour) in all {
        let written = &mut programs[name];
        written["stops_after"] = range(behaviour.stops_after);
        if let Some(times) = behaviour.healthy_after {
            written["healthy_after"] = range(times);
        }
        if behaviour.never_healthy {
            written["never_healthy"] = true.into();
        }
        if let Some(times) = behaviour.runs_for {
            written["runs_for"] = range(times);
        }
        if behaviour.fails == Chance::ALWAYS {
            written["fails"] = "100%".into();
        }
    }
    programs
}

fn workload(workload: &Workload) -> Value {
    match workload {
        Workload::Apps(apps) => {
            json!({ "apps": { "schedulers": apps.schedulers, "behave": behave(&apps.behave) } })
        }
        Workload::Jobs(jobs) => {
            let behave = behave(&jobs.behave);
            let schedulers = jobs.schedulers;
            json!({ "jobs": { "schedulers": schedulers, "role": jobs.role, "behave": behave } })
        }
        _ => unreachable!("a rehearsal runs only apps and jobs"),
    }
}

fn deploy(deploy: &Deploy) -> Value {
    let mut written = json!({ "definitions": deploy.definitions });
    if !deploy.behave.is_empty() {
        written["behave"] = behave(&deploy.behave);
    }
    if deploy.waits {
        written["waits"] = true.into();
    }
    if deploy.in_order {
        written["in_order"] = true.into();
    }
    written
}

fn step(step: &Step) -> Value {
    let Trigger::When(condition) = &step.trigger else {
        unreachable!("the steps of a rehearsal wait for the apps");
    };
    let mut written = json!({ "when": condition.occurrence, "after": time(step.after) });
    written[step.action.name()] = match &step.action {
        Action::Apps(AppStep::Restart(app)) => app.as_str().into(),
        Action::Apps(AppStep::Scale(app, count)) => json!({ "app": app, "instances": count }),
        Action::Apps(AppStep::Deploy(definitions)) => deploy(definitions),
        Action::Operator(OperatorStep::DrainRoutedFirst(agents, ..)) => {
            json!({ "drain": agents.names(), "routed_first": true })
        }
        Action::Operator(OperatorStep::DrainStartFirst(agents, _)) => {
            json!({ "drain": agents.names(), "start_first": true })
        }
        Action::PowerCut(agents) => agents.names().into(),
        other => unreachable!("a rehearsal has no step `{}`", other.name()),
    };
    written
}
