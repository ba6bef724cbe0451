//! Kills processes at random, and tests that containers of all kinds either survive or report the
//! correct terminal state. `tepui-reports kills` runs the same test with thousands of containers.

use crate::support::Directory;
use crate::support::needs::is_root;
use tepui_needs::skip;
use tepui_testkit::containers::{self, Options};

#[test]
fn no_container_is_lost_when_anything_is_killed() {
    if !is_root() {
        return;
    }
    let mut directory = Directory::new();
    let options = Options {
        binary: env!("CARGO_BIN_EXE_tepui").into(),
        directory: directory.path().to_owned(),
        seed: 1,
        containers: 300,
        at_once: 32,
    };
    let outcome = containers::run(&options).unwrap();
    outcome.left_out.iter().for_each(skip);
    println!(
        "{:?}",
        (
            outcome.seconds,
            &outcome.kinds,
            &outcome.kills,
            &outcome.ends
        )
    );
    if !outcome.failures.is_empty() {
        let logs = directory.keep();
        panic!("{}\nlogs: {}", outcome.failures.join("\n"), logs.display());
    }
}
