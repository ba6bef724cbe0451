//! Tests the exit status of commands after a deployment, and the handling of files with several
//! definitions.

use crate::schedulers::edited;
use crate::world::Place;
use serde_json::json;
use tepui_api::sample::Size;
use tepui_api::schedulers::{Call, Reply};

/// Responds as a scheduler on which every deployment of `/shop/web` fails with `outcome`.
fn ended(call: &Call, outcome: &str, successor: &str) -> Reply {
    let failed_deployment = json!({
        "deployment_id": "d-2", "outcome": outcome, "reason": "no progress", "is_current": true,
        "reverted_to": (outcome == "reverted").then_some("V1"), "successor_id": successor,
    });
    let status = r#""status":"running""#;
    edited(
        call,
        status,
        &format!(r#""setback":{failed_deployment},{status}"#),
    )
}

#[test]
fn the_exit_code_is_the_outcome() {
    type Scheduler = fn(&Call) -> Reply;
    let cases: [(Scheduler, u8, &str); 5] = [
        (
            |call| ended(call, "reverted", "d-3"),
            6,
            "rolled back to version V1: no progress.",
        ),
        // The deployment `d-1` never ends.
        (
            |call| ended(call, "reverted", "d-1"),
            124,
            "is being rolled back",
        ),
        (|call| ended(call, "failed", ""), 1, "failed: no progress."),
        (|call| ended(call, "cancelled", ""), 1, "was cancelled."),
        (|call| ended(call, "superseded", "d-1"), 1, "was superseded"),
    ];
    for (scheduler, code, wanted) in cases {
        let mut place = Place::new(Size::Small);
        place.fake.scheduler = scheduler;
        let ran = place.run(&["restart", "/shop/web", "--yes", "--timeout=2s"]);
        assert!(
            ran.code == code && ran.errors.contains(wanted),
            "{}: {}",
            ran.code,
            ran.errors
        );
    }
}

#[test]
fn only_canaries_that_need_a_command_end_the_wait() {
    fn held(call: &Call, seconds: &str) -> Reply {
        let rollout = format!(r#"{{"phase":"awaitingPromotion","promotes_in_seconds":{seconds}}}"#);
        let step = r#""instances":4,"every_agent":false,"serving":1"#;
        edited(call, step, &format!(r#"{step},"rollout":{rollout}"#))
    }
    let by_command: fn(&Call) -> Reply = |call| held(call, "null");
    for (scheduler, code) in [(by_command, 0), (|call| held(call, "30"), 124)] {
        let mut place = Place::new(Size::Small);
        place.fake.scheduler = scheduler;
        let ran = place.run(&["resume", "/shop", "--yes", "--timeout=2s"]);
        assert_eq!(ran.code, code, "{}", ran.errors);
        assert_eq!(
            ran.errors.contains("`tepui promote /shop/search`"),
            code == 0
        );
    }
}

#[test]
fn the_definitions_of_a_file_are_all_checked_and_then_deployed_in_their_order() {
    let file = tempfile::NamedTempFile::new().expect("a file for the test");
    let good = "\u{feff}# Both\r\nid: new\r\nenv: {V: 1.10}\r\n---\r\nname: new\r\ncommand: x\r\n";
    for (text, code, sent, error) in [
        (good, 0, &[r#"{"V":"1.10"}"#, "put-job"][..], ""),
        (
            "id: new\n---\nid: other\ncpus: 'x'",
            1,
            &[],
            ":4: cpus: \"x\" is invalid",
        ),
        ("id: new\n---\ncmd: x", 2, &[], "definition 2:"),
        ("id: new\n---\nid: b\n  cmd: x", 2, &[], "line 4 column"),
        ("{\"id\": 'new'}", 2, &[], "double quotation marks"),
    ] {
        std::fs::write(&file, text).expect("the file can be written");
        let mut place = Place::new(Size::Small);
        let path = file.path().to_str().expect("a plain path");
        let ran = place.run(&["run", path, "--no-wait"]);
        assert!(
            ran.code == code && ran.errors.contains(error),
            "{text}: {}",
            ran.errors
        );
        let acts = &place.fake.acts;
        assert_eq!(acts.len(), sent.len());
        assert!(
            acts.iter().zip(sent).all(|(act, part)| act.contains(part)),
            "{acts:?}"
        );
    }
}
