//! Checks that each incident scenario passes as written, and fails without the lines that are
//! marked with `# fix`.

use crate::{failures, incidents, passes, run};
use std::fs;

const WITHOUT_FIX: [(&str, &str); 16] = [
    ("app_behind_batch_work", "deployment_ms"),
    ("certificate_expires", "because its certificate has expired"),
    (
        "checks_across_a_partition",
        "serving: /api 4: 3 of /api ready at 9",
    ),
    (
        "database_takes_the_site_down",
        "reaches a ready instance of /web",
    ),
    (
        "drain_of_the_only_instance",
        "a task on node2.example receives SIGTERM",
    ),
    (
        "hoarded_offers",
        "2 of 6 instances of /web are ready. No offers come",
    ),
    ("hung_run_blocks_its_job", "waits for an earlier run to end"),
    ("job_scheduler_down_at_a_scheduled_time", "job_runs_missed"),
    ("killed_while_starting", "its health check failed"),
    ("old_version_stops_too_soon", "receives SIGTERM; at worst 0"),
    ("large_job_behind_small_ones", "has not started in time"),
    (
        "one_port_on_every_host",
        "port 31080 is not offered by 5 agents",
    ),
    ("only_load_balancer_lost", "no answer for 60s from 30s on"),
    ("rack_without_power", "rack:MAX_PER:2 rule out"),
    ("site_cut_off", "serving: /shop 4: 3 of /shop ready at 126"),
    (
        "why_waiting",
        "not done. No offer fits: too few cpus on 3 agents",
    ),
];

#[test]
fn every_incident_passes_and_needs_its_fix() {
    let mut fixed = 0;
    for entry in fs::read_dir(incidents()).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(passes(&text, 1).trace_hash, passes(&text, 1).trace_hash);
        let Some((name, says)) = WITHOUT_FIX
            .iter()
            .find(|(name, _)| path.file_stem().unwrap() == *name)
        else {
            assert!(!text.contains("# fix"), "list {}", path.display());
            continue;
        };
        let lines: Vec<&str> = text
            .lines()
            .filter(|line| !line.ends_with("# fix"))
            .collect();
        let found = failures(&run(&lines.join("\n"), 1));
        assert!(found.contains(says), "{name}: {found}");
        fixed += 1;
    }
    assert_eq!(fixed, WITHOUT_FIX.len());
}

#[test]
fn a_rollback_survives_failovers() {
    let text = fs::read_to_string(incidents().join("bad_version_rolled_back.yaml")).unwrap();
    for seed in 2..8 {
        passes(&text, seed);
    }
}

#[test]
fn the_scenario_of_the_guide_passes() {
    let guide = include_str!("../../../docs/apps.md");
    let example = guide
        .split("```")
        .find_map(|block| block.strip_prefix("yaml\n"));
    assert_eq!(passes(example.unwrap(), 1).counts["deployments"], 1);
}

#[test]
fn the_scenario_of_the_guide_to_sharing_passes() {
    let mut blocks = include_str!("../../../docs/sharing.md").split("```");
    let example = blocks.find_map(|block| block.strip_prefix("yaml\n"));
    assert_eq!(passes(example.unwrap(), 1).counts["tasks_preempted"], 6);
}

#[test]
fn a_scheduler_that_returns_may_get_offers_again() {
    let file = incidents().join("job_scheduler_down_at_a_scheduled_time.yaml");
    let text = fs::read_to_string(file).unwrap();
    for seed in 2..=12 {
        passes(&text, seed);
    }
}
