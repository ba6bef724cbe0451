//! The file that `--scenario` writes is the scenario that the rehearsal ran.

use super::{Arguments, Directory, shop};
use crate::change::Change;
use crate::scenario::{Stage, text};
use clap::Parser;
use serde_json::{Value, json};
use tepui_sim::explain;
use tepui_sim::run::Plan;
use tepui_sim::scenario::{Scenario, complete, parse};

/// Text that YAML would read as something else, reject, or change.
const HOSTILE: [&str; 9] = [
    "a: b # c, [d] {e} &f *g !h | > %i @j `k`",
    "\"quoted\" 'twice' \\n \\",
    " line\nbreak\r\n\t",
    "\0\u{1b}[2J\u{7f}\u{85}\u{9b}",
    "\u{2028}\u{202e}\u{feff}\u{ffff}\u{e0041} é 🦀",
    "<<",
    "null",
    "0x1f",
    "---",
];

/// Returns the scenario of a rehearsal as it was built, and as it is read from its file.
fn built_and_read(words: &str, file: Option<&Value>) -> [Scenario; 2] {
    let directory = Directory::with(|_| {});
    let copy = directory.path("copy.json");
    let start = ["rehearse", "--from", &copy];
    let flags = Arguments::parse_from(start.into_iter().chain(words.split(' '))).flags;
    let (cluster, _) = crate::read_cluster(&flags, file).unwrap();
    let stage = Stage {
        change: &Change::of(&flags, file, &cluster, None).unwrap(),
        cluster: &cluster,
        seed: 3,
    };
    let text = text(&stage.scenario());
    assert!(text.lines().all(tepui_render::is_plain), "{text}");
    let both = [complete("s", stage.scenario()), parse("s", &text)].map(Result::unwrap);
    assert_eq!(
        format!("{:?}", both[0]),
        format!("{:?}", both[1]),
        "{words}"
    );
    both
}

#[test]
fn the_file_has_every_kind_of_step() {
    let shop = shop(0.75);
    for (words, file) in [
        ("shop.json --never-healthy --within 90.0005s", Some(&shop)),
        ("shop.json --crashes-after 1500us..2s", Some(&shop)),
        ("--restart /shop --drain 127.0.0.14 --start-first", None),
        ("--scale /api=1 --drain 127.0.0.14", None),
        ("--lose-any rack", None),
    ] {
        built_and_read(words, file);
    }
}

#[test]
fn a_file_with_hostile_names_gives_the_same_run() {
    let mut shop = shop(0.75);
    let constraints = HOSTILE.map(|name| json!([name, "UNLIKE", "x"]));
    shop["constraints"] = constraints.into_iter().collect();
    let both = built_and_read("shop.json --lose 127.0.0.14 --within 1min", Some(&shop));
    let written = format!("{:?}", both[1].operations);
    for name in HOSTILE {
        assert!(
            written.contains(&format!("{name:?}")),
            "{name:?} in {written}"
        );
    }
    let [built, read] = both.map(|scenario| {
        let plan = Plan::new("s", scenario, &tepui_definitions::schedulers()).unwrap();
        explain::outcome(&plan, 3).trace_hash
    });
    assert_eq!(built, read);
}
