//! Tests the upgrade after a crash at each of its steps, and on a full disk.

use super::{Old, files, until_converted};
use crate::support::{http_json, until};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use tepui_core::journal;
use tepui_testkit::disk::SmallDisk;

const RESOURCES: &str = "--resources=cpus:4;mem:1024;disk:1024";

/// Files, by their paths below a directory.
type Files = BTreeMap<String, Vec<u8>>;

fn below(directory: &str, files: &Files) -> Files {
    let one = |(name, bytes): (&String, &Vec<u8>)| (format!("{directory}/{name}"), bytes.clone());
    files.iter().map(one).collect()
}

fn write(directory: &Path, files: &Files) {
    for (name, bytes) in files {
        let path = directory.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}

/// Returns the states that a crash could leave during and after the copy of the `stored` files in
/// `directory`.
fn while_copied(directory: &str, stored: &Files) -> Vec<Files> {
    let cut = |length: usize| -> Files {
        let one = |(name, bytes): (&String, &Vec<u8>)| (name.clone(), bytes[..length].to_vec());
        stored.iter().map(one).collect()
    };
    let copies = [
        ("partial", cut(0)),
        ("partial", cut(100)),
        ("partial", stored.clone()),
        ("1cf39c78", stored.clone()),
    ];
    let state = |(name, copy): (&str, Files)| {
        let mut state = below(directory, stored);
        state.extend(below(&format!("{directory}.{name}"), &copy));
        state
    };
    copies.map(state).into()
}

/// Returns the state after each of `steps`, applied in order to `state`. Each step creates one
/// file.
fn followed_by(mut state: Files, steps: Vec<(String, Vec<u8>)>) -> Vec<Files> {
    let step = |(name, bytes)| {
        state.insert(name, bytes);
        state.clone()
    };
    steps.into_iter().map(step).collect()
}

#[test]
fn a_master_survives_a_crash_at_every_step() {
    const FIRST: &str = "journal-0000000001";
    let old = Old::unpack("busy");
    let stored = files(&old.path("lone/log"));
    // Keep a hard link to the old journal, so that the records appended to it can be read after the
    // master replaces it.
    fs::hard_link(old.path("lone/log").join(FIRST), old.path("mixed")).unwrap();
    let master = old.start("lone", 1, &["master"]);
    let weights = old.weights();
    assert_eq!((weights["kept"], weights["last"]), (2.5, 7.0));
    until_converted(&old.path("lone"), 1);
    drop(master);

    let mixed = fs::read(old.path("mixed")).unwrap();
    let new = files(&old.path("lone/log"));
    let scan = journal::scan(&mixed, 1);
    let appended = &scan.records[journal::scan(&stored[FIRST], 1).records.len()..];
    assert!(appended.len() >= 2, "a promise and a membership");
    // Simulate a crash at each appended record: the record is either missing, or cut off after its
    // header.
    let ends = appended
        .iter()
        .flat_map(|record| [record.at, record.at + journal::HEADER_BYTES]);
    let cut = |end: usize| {
        let mut bytes = mixed.clone();
        bytes[end..].fill(0);
        (format!("log/{FIRST}"), bytes)
    };
    let mut steps: Vec<_> = ends.chain([scan.end]).map(cut).collect();
    steps.extend([
        ("log/snapshot.new".into(), new["snapshot"][..40].to_vec()),
        ("log/snapshot".into(), new["snapshot"].clone()),
        ("log/spare".into(), new["journal-0000000002"].clone()),
        (
            "log/journal-0000000002".into(),
            new["journal-0000000002"].clone(),
        ),
    ]);
    let mut states = while_copied("log", &stored);
    states.extend(followed_by(states[3].clone(), steps));
    for (step, state) in states.iter().enumerate() {
        let name = format!("step-{step}");
        write(&old.path(&name), state);
        let _master = old.start(&name, 1, &["master"]);
        assert_eq!(old.weights(), weights, "step {step}");
        // Wait for the conversion, unless the crash came after the snapshot was written but before
        // the next journal file was created. In that case the old records remain until the next
        // snapshot, as they do after any crash at that point.
        if !state.contains_key("log/snapshot") || state.contains_key("log/journal-0000000002") {
            until_converted(&old.path(&name), 1);
        }
        assert!(
            files(&old.path(&name).join("log.1cf39c78")) == stored,
            "step {step}"
        );
    }
}

/// Waits until the agent shows its old id and its volume.
fn until_whole(old: &Old) {
    let state = until("the agent answers", || {
        http_json(&old.addresses[3], "/state")
    });
    assert_eq!(state["id"], old.id("agent"));
    let volume = &state["reserved_resources_full"]["db"][0];
    assert_eq!(volume["disk"]["persistence"]["id"], "v1");
}

#[test]
fn an_agent_survives_a_crash_at_every_step_and_a_torn_tail() {
    const NEXT: &str = "journal-0000000003";
    let old = Old::unpack("busy");
    let stored = files(&old.path("agent-1/meta/journal"));
    let mut containers = below("containers", &files(&old.path("agent-1/meta/containers")));
    let agent = old.agent("agent-1", &[RESOURCES]);
    until_whole(&old);
    drop(agent);

    let mut next = fs::read(old.path("agent-1/meta/journal").join(NEXT)).unwrap();
    let scan = journal::scan(&next, 3);
    next[scan.records.get(1).map_or(scan.end, |record| record.at)..].fill(0);
    let mut states = while_copied("journal", &stored);
    let copied = states[3].clone();
    let mut torn = stored["journal-0000000002"].clone();
    let end = journal::scan(&torn, 2).end;
    torn.copy_within(..20, end);
    states.push([("journal/journal-0000000002".into(), torn)].into());
    states
        .iter_mut()
        .for_each(|state| state.extend(containers.clone()));
    while containers.pop_first().is_some() {
        states.push(
            copied
                .clone()
                .into_iter()
                .chain(containers.clone())
                .collect(),
        );
    }
    let steps = vec![
        ("journal/spare".into(), next.clone()),
        (format!("journal/{NEXT}"), next),
    ];
    states.extend(followed_by(copied, steps));
    for (step, state) in states.iter().enumerate() {
        let name = format!("step-{step}");
        let meta = old.path(&name).join("meta");
        write(&meta, state);
        let _agent = old.agent(&name, &[RESOURCES]);
        until_whole(&old);
        assert!(
            files(&meta.join("journal.1cf39c78")) == stored,
            "step {step}"
        );
        assert!(meta.join("journal").join(NEXT).exists() && !meta.join("containers").exists());
    }
}

#[test]
fn a_full_disk_changes_nothing_and_the_next_start_continues() {
    let old = Old::empty();
    let disk = match SmallDisk::mount(&old.path("disk"), 96) {
        Ok(disk) => disk,
        Err(error) => return tepui_needs::skip(format!("cannot mount a small disk: {error}")),
    };
    old.unpack_into("busy", "disk");
    fs::copy(old.path("disk/agent-id"), old.path("agent-id")).unwrap();
    fs::write(old.path("disk/lone/master-id"), "1\n").unwrap();
    let directories = ["disk/lone/log", "disk/agent-1/meta/journal"].map(|name| old.path(name));
    let stored = directories.each_ref().map(|directory| files(directory));
    disk.fill().unwrap();
    let start = || {
        [
            old.start("disk/lone", 1, &["master"]),
            old.agent("disk/agent-1", &[RESOURCES]),
        ]
    };
    for mut node in start() {
        assert_eq!(node.wait(), 1);
        assert!(node.log_text().contains("cannot keep a copy"));
        assert!(node.log_text().contains("free some space"));
    }
    disk.free().unwrap();
    let _nodes = start();
    assert_eq!(old.weights()["last"], 7.0);
    until_whole(&old);
    for (directory, stored) in directories.iter().zip(stored) {
        assert!(files(&directory.with_extension("1cf39c78")) == stored);
    }
}
