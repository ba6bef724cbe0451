//! Extracts the external scheduler from a scenario, and rejects faults that cannot be applied to
//! it.

use tepui_sim::scenario::{Kind, Outside, Role, Scenario, Target, Workload};

/// The faults that require control over the scheduler's process, and therefore cannot be applied to
/// an external scheduler.
const OF_PROCESSES: [&str; 7] = [
    "crash",
    "crash_scheduler",
    "pause",
    "power_cut",
    "resume",
    "rolling_restart",
    "start",
];

/// Faults that affect only the scheduler's connections, or that depend only on which nodes exist.
const OF_NETWORKS: [&str; 13] = [
    "clog",
    "delay",
    "drop",
    "duplicate",
    "halves",
    "hold",
    "isolate",
    "lossy",
    "one_way",
    "operator",
    "partition",
    "reset",
    "strand",
];

/// The faults that affect one framework. A scenario can choose it with the fault's key `of`.
const OF_FRAMEWORKS: [&str; 4] = ["crash_scheduler", "forget", "scale", "teardown"];

/// Removes the `outside` entry from the scenario's workload and returns it. If the workload has no
/// such entry, returns one that requires nothing.
pub(crate) fn take(scenario: &mut Scenario, has_command: bool) -> Result<Outside, String> {
    if scenario.cluster.kind == Kind::Log {
        return Err("cluster: a cluster of kind log has no scheduler API".into());
    }
    let mut found = Vec::new();
    scenario.workload.retain(|entry| match entry {
        Workload::Outside(outside) => {
            found.push(outside.clone());
            false
        }
        _ => true,
    });
    if found.len() > 1 {
        return Err("workload: the port serves one scheduler, so keep one `outside`".into());
    }
    let outside = found.pop().unwrap_or_default();
    check_entry(scenario, &outside)?;
    check_faults(scenario, &outside.name, has_command)?;
    Ok(outside)
}

fn check_entry(scenario: &Scenario, outside: &Outside) -> Result<(), String> {
    let name = &outside.name;
    let mut others = scenario.workload.iter().flat_map(Workload::framework_names);
    let is_of_cluster = name.starts_with("master-") || name.starts_with("agent-");
    if is_of_cluster || others.any(|other| other == *name) {
        return Err(format!(
            "outside: the name '{name}' is taken: choose another"
        ));
    }
    if let (Some(running), Some(most)) = (outside.running, outside.running_at_most)
        && running > most
    {
        return Err(format!(
            "{name}: `running: {running}` is more than `running_at_most: {most}`"
        ));
    }
    if let Some(goals) = &scenario.expect.eventually
        && outside.running.or(outside.finished).is_some()
        && !goals.iter().any(|one| one.goal == "tasks.all-running")
    {
        return Err(format!(
            "{name}: `running` and `finished` belong to the goal tasks.all-running: add it to \
             `eventually`"
        ));
    }
    Ok(())
}

fn check_faults(scenario: &Scenario, name: &str, has_command: bool) -> Result<(), String> {
    let steps = scenario.faults.iter().chain(&scenario.operations);
    let mut faults: Vec<&str> = steps
        .filter(|step| step.action.targets().iter().any(|of| may_select(of, name)))
        .map(|step| step.action.name())
        .collect();
    for (kind, rate) in scenario.random.iter().flat_map(|random| random.rates()) {
        let of = rate.of.as_ref();
        if of.map_or(OF_FRAMEWORKS.contains(&kind), |of| may_select(of, name)) {
            faults.push(kind);
        }
    }
    for fault in faults.iter().filter(|kind| !OF_NETWORKS.contains(kind)) {
        if !OF_PROCESSES.contains(fault) {
            return Err(format!(
                "`{fault}` may select '{name}', and cannot be done to a real process: name other \
                 nodes in its target"
            ));
        }
        if !has_command {
            return Err(format!(
                "`{fault}` may select '{name}', so the simulator must start its process: add \
                 `-- COMMAND` to the command line"
            ));
        }
    }
    Ok(())
}

fn may_select(target: &Target, name: &str) -> bool {
    match target {
        Target::Named(named) => named == name,
        Target::Random(_, role) | Target::Share(_, role) | Target::All(role) => {
            *role == Role::Framework
        }
        Target::Everyone => true,
        Target::List(list) => list.iter().any(|one| may_select(one, name)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(text: &str, has_command: bool) -> Result<Outside, String> {
        let mut scenario = tepui_sim::scenario::parse("x.yaml", text).unwrap();
        take(&mut scenario, has_command)
    }

    #[test]
    fn what_cannot_be_done_or_judged_is_refused() {
        let web = "workload: [ outside: { name: web, running: 2 } ]\n";
        for (more, says) in [
            ("faults: [ { at: 1s, crash: web } ]", "-- COMMAND"),
            (
                "random: { crash_scheduler: { per_minute: 1 } }",
                "-- COMMAND",
            ),
            ("faults: [ { at: 1s, wipe: [leader, web] } ]", "`wipe`"),
            ("faults: [ { at: 1s, stop: all frameworks } ]", "`stop`"),
            ("random: { forget: { per_minute: 1 } }", "`forget`"),
            ("expect: { eventually: [leader] }", "tasks.all-running"),
        ] {
            let refusal = taken(&format!("{web}{more}"), false).unwrap_err();
            assert!(refusal.contains(says), "{more}: {refusal}");
        }
        for (text, says) in [
            (
                "workload: [ outside: {}, outside: { name: b } ]",
                "keep one",
            ),
            ("workload: [ outside: { name: agent-1 } ]", "is taken"),
            ("cluster: { kind: log }", "kind log"),
        ] {
            assert!(taken(text, true).unwrap_err().contains(says), "{text}");
        }
    }

    #[test]
    fn a_fault_may_wait_for_the_scheduler_or_cut_it_off() {
        let text = "workload: [ outside: { name: web } ]\nfaults:\n\
                    - { when: subscribed, of: web, wipe: leader }\n\
                    - { at: 1s, partition: { isolate: web } }";
        assert_eq!(taken(text, false).unwrap().name, "web");
    }
}
