//! An upgraded master saves the state from before the upgrade.

use crate::masters::cluster::{Masters, has_weight};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use tepui_core::journal;
use tepui_core::wire::Format;

fn saved_states(masters: &Masters) -> Vec<PathBuf> {
    let entries = fs::read_dir(masters.work_dir(1).join("before-upgrade"));
    let entries = entries.into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn the_state_before_an_upgrade_is_saved_once_and_can_be_restored() {
    let previous = Format::former().version();
    let mut masters = Masters::new(1);
    masters.0.master_flags = vec![format!("--wire_version={previous}")];
    for role in ["first", "before"] {
        masters.start(1, &[1]);
        masters.set_weight(role);
        masters.kill(1);
    }
    assert!(saved_states(&masters).is_empty());

    masters.0.master_flags.clear();
    for role in ["upgraded", "restarted"] {
        masters.start(1, &[1]);
        masters.set_weight(role);
        masters.kill(1);
    }
    let [file] = &saved_states(&masters)[..] else {
        panic!("{:?}", saved_states(&masters));
    };
    let shown = file.display().to_string();
    assert!(masters.0.masters[0].log_text().contains(&shown));
    assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
    let records = journal::scan(&fs::read(file).unwrap(), 0).records;
    assert!(records[0].payload.starts_with(&previous.to_le_bytes()));

    let new = masters.0.path("new");
    masters.masters(&[
        "rescue",
        &format!("--from={shown}"),
        &format!("--work_dir={}", new.display()),
        &format!("--master={}", masters.member(1)),
    ]);
    masters.start_in(1, &[1], &new);
    let weights = masters.weights();
    assert!(has_weight(&weights, "before") && !has_weight(&weights, "upgraded"));
}
