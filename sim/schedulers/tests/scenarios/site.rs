//! Runs the simulated site.

use super::{reach, reach_in};
use std::fs;

#[test]
fn the_whole_site_keeps_its_invariants_with_any_features() {
    let probes = [
        "site.apps-beside-the-group",
        "site.changes-combined",
        "site.plan-stale",
        "site.second-click-answered",
        "site.lost-answer-repeated",
    ];
    reach("operator/whole_site", 4, &probes);
}

#[test]
fn each_preset_of_the_site_passes_a_scenario_of_its_logic() {
    let scenarios = [("combined", "operator", "operator.backup-made")];
    for (name, logic, probe) in scenarios {
        let text = fs::read_to_string(format!("scenarios/operator/{name}.yaml")).unwrap();
        let (before, rest) = text.split_once(&format!("logic: {logic},")).unwrap();
        let rest = match rest.lines().next().unwrap().contains("settings") {
            true => rest.replacen("settings: {", &format!("settings: {{ preset: {logic},"), 1),
            false => format!(" settings: {{ preset: {logic} }},{rest}"),
        };
        let path = format!("{}/preset-{name}.yaml", env!("CARGO_TARGET_TMPDIR"));
        fs::write(
            &path,
            format!("{before}logic: whole_site, name: {logic},{rest}"),
        )
        .unwrap();
        reach_in(&path, 1, &[probe]);
    }
}
