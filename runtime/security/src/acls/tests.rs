use super::*;
use serde_json::json;
use tepui_core::access::{Object, Rights};

fn entity(text: &str) -> Value {
    match text {
        "ANY" | "NONE" => json!({ "type": text }),
        names => json!({ "values": names.split_whitespace().collect::<Vec<_>>() }),
    }
}

fn list(key: &str, entries: &[(&str, &str)]) -> Value {
    let entry =
        |(who, what): &(&str, &str)| json!({ "principals": entity(who), key: entity(what) });
    entries.iter().map(entry).collect()
}

fn allows(file: &Value, principal: &str, action: Action, name: &str) -> bool {
    let rights = Rights {
        acls: Some(AclFile::parse(file).unwrap().of(principal)),
        ..Rights::default()
    };
    let object = Object {
        user: Some(name),
        ..Object::role(name)
    };
    rights.allows(action, &object)
}

#[test]
fn the_first_entry_that_matches_decides() {
    let entries = [
        ("ana", "NONE"),
        ("bo cy", "eng/% ops"),
        ("NONE", "eng/ci ops"),
        ("ANY", "web"),
    ];
    for permissive in [true, false] {
        let roles = list("roles", &entries);
        let file = json!({ "permissive": permissive, "register_frameworks": roles });
        for (principal, role, expected) in [
            ("ana", "web", false),
            ("bo", "eng/ci", true),
            ("cy", "eng/a/b", true),
            ("cy", "ops", true),
            ("bo", "eng", permissive),
            ("bo", "english/x", permissive),
            ("di", "ops", false),
            ("di", "web", true),
            ("di", "db", permissive),
        ] {
            let found = allows(&file, principal, Action::RegisterFrameworks, role);
            assert_eq!(found, expected, "{principal} {role} {permissive}");
        }
        assert_eq!(allows(&file, "ana", Action::RunTasks, "root"), permissive);
    }
}

#[test]
fn a_nested_container_needs_both_of_its_lists() {
    let (action, parent) = UNDER_PARENT[1];
    let file = json!({ parent: list("users", &[("ana", "www"), ("ANY", "NONE")]) });
    assert!(allows(&file, "ana", action, "www"));
    assert!(!allows(&file, "ana", action, "root") && !allows(&file, "bo", action, "www"));
    let file = json!({
        "permissive": "false",
        action.name(): list("users", &[("ANY", "ANY")]),
        parent: list("users", &[("ana", "ANY")]),
    });
    assert!(allows(&file, "ana", action, "root") && !allows(&file, "bo", action, "www"));
}

#[test]
fn notes_name_what_has_no_effect() {
    let entries = [
        ("ana", "eng/%"),
        ("bo", "ANY"),
        ("ana bo", "eng/ci eng/x/%"),
        ("ana", "eng"),
        ("ANY", "NONE"),
        ("cy", "web"),
    ];
    let file = json!({
        "view_roles": list("roles", &entries),
        "register_agents": [],
        "run_task": [],
        "administer": [],
    });
    let mut notes = AclFile::parse(&file).unwrap().notes;
    notes.sort();
    let starts = [
        "`permissive` is on",
        "administer is ignored",
        "entry 3 of view_roles is never reached",
        "entry 6 of view_roles is never reached",
        "register_agents has no meaning",
        "run_task is ignored",
    ];
    assert_eq!(notes.len(), starts.len(), "{notes:#?}");
    for (note, start) in notes.iter().zip(starts) {
        assert!(note.starts_with(start), "{note}");
    }
}

#[test]
fn invalid_entries_are_refused_with_their_place() {
    let lower = json!({ "principals": { "type": "none" }, "users": entity("root") });
    for (file, text) in [
        (json!([]), "not a JSON object"),
        (json!({ "permissive": "no" }), "true or false"),
        (json!({ "run_tasks": lower }), "needs \"principals\""),
        (
            json!({ "run_tasks": list("roles", &[("a", "b")]) }),
            "entry 1 of run_tasks needs \"users\"",
        ),
        (
            json!({ "view_flags": list("flags", &[("a", "b")]) }),
            "ANY or NONE",
        ),
    ] {
        let error = AclFile::parse(&file).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
    }
}
