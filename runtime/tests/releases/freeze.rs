//! Freezes a release: runs its binary, and stores its files and responses in a directory for later
//! compatibility tests.

use crate::nodes::{AGENTS, HOSTS, MASTERS, Nodes, SCHEDULERS};
use crate::probe::{self, Probe};
use crate::{archive, frozen, releases, secure};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tepui_testkit::support::needs::apart;

/// The user and the group `nobody`.
const ORDINARY_USER: u32 = 65534;

#[test]
#[ignore = "writes the directory of a release: see main.rs"]
fn freeze() {
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("set {name}"));
    let binary = fs::canonicalize(variable("TEPUI_FREEZE")).unwrap();
    let commit = variable("TEPUI_FREEZE_COMMIT");
    let is_root = nix::unistd::geteuid().is_root();
    assert!(is_root, "run as root, so that containers are isolated");
    let release = releases().join(&commit);
    assert!(!release.exists(), "{commit} is frozen already");
    if !apart(module_path!(), "freeze", "") {
        return;
    }

    // Work in a temporary directory, and rename it only when the frozen release is complete.
    let draft = tempfile::tempdir_in(releases()).unwrap();
    write_secure(&binary, draft.path());
    let mut contents = write_state(&binary, &commit, draft.path());
    let mut cluster = Vec::new();
    let mut commands = Vec::new();
    // Record several times, as root and as an ordinary user. Only facts that hold in every run are
    // frozen.
    for user in [None, Some(ORDINARY_USER), None] {
        let mut nodes = frozen::unpack(draft.path(), &binary);
        if let Some(id) = user {
            shell(&format!("chown -R {id}:{id} \"$1\""), &[nodes.directory()]);
            nodes.user = user;
        }
        nodes.start_all(&binary);
        record(&mut nodes, "contents", &mut contents);
        record(&mut nodes, "cluster", &mut cluster);
        record(&mut nodes, "commands", &mut commands);
    }
    save(draft.path(), "contents", &contents);
    save(draft.path(), "cluster", &cluster);
    save(draft.path(), "commands", &commands);
    copy_example(&commit, draft.path());
    fs::rename(draft.keep(), release).unwrap();
}

pub fn list(name: &str) -> Vec<Probe> {
    probe::parse(&fs::read_to_string(releases().join(format!("probes/{name}.txt"))).unwrap())
}

fn save(release: &Path, name: &str, recorded: &[Probe]) {
    let file = release.join(format!("{name}.txt.gz"));
    archive::write_text(&file, &probe::print(recorded));
}

/// Runs a list of probes, and keeps in `recorded` only the facts that all runs so far have in
/// common.
fn record(nodes: &mut Nodes, name: &str, recorded: &mut Vec<Probe>) {
    let mut answered = probe::run(nodes, &list(name));
    for (now, before) in answered.iter_mut().zip(&*recorded) {
        now.facts.retain(|fact| before.facts.contains(fact));
        // Do not freeze the reason for a wait. It is a description, which may be reworded.
        now.facts.retain(|fact| !fact.contains(".why = "));
        let has_contents = now.line.starts_with("values") || now.line.starts_with("words");
        let is_empty = now.facts.iter().all(|fact| fact.starts_with("Content-"));
        assert!(!(has_contents && is_empty), "always differs: {}", now.line);
    }
    *recorded = answered;
}

/// Fills a new cluster with data, and packs its files. Returns the recorded responses that describe
/// that data.
fn write_state(binary: &Path, commit: &str, release: &Path) -> Vec<Probe> {
    let mut nodes = Nodes::new(binary);
    let agent = with_another_boot(binary, release);
    nodes.masters = &MASTERS[..1];
    nodes.start(&[nodes.masters, &SCHEDULERS].concat(), binary);
    nodes.start(&AGENTS, &agent);
    // Store everything twice, so that one copy ends up in the snapshot and the other in the journal
    // after it.
    for round in ["early", "late"] {
        nodes.variables.insert("round".into(), round.into());
        probe::run(&mut nodes, &list("write"));
        if round == "early" {
            grow_from_snapshot(&mut nodes, binary);
        }
    }
    probe::run(&mut nodes, &list("files"));
    let mut contents = Vec::new();
    record(&mut nodes, "contents", &mut contents);
    nodes.stop(&[&SCHEDULERS[..], &AGENTS, &MASTERS].concat());
    // All releases have the checks' scenarios in the same directory.
    let scenarios = "git archive \"$1\" scenarios sim/checks/program/scenarios \
                     | tar -x -C \"$2\" --transform s,sim/checks/program,sim/schedulers,";
    shell(scenarios, &[Path::new(commit), nodes.directory()]);
    shell(
        "cd runtime/tests/releases/probes && cp -r *.yaml *.swf scenarios \"$1\"",
        &[nodes.directory()],
    );
    archive::pack(nodes.directory(), &release.join(frozen::STATE));

    // Restart the cluster, because only the agents can stop the tasks that are still running.
    nodes.start(&MASTERS, binary);
    nodes.start(&AGENTS, &agent);
    let waits = "status 200 GET <agent-1|agent-2> /metrics/snapshot => /slave~1registered=1.0";
    probe::run(&mut nodes, &probe::parse(waits));
    shell("rm \"$1\" \"$1.id\"", &[&agent]);
    contents
}

/// Packs the files of a new secure cluster, and saves the responses that the cluster gives every
/// time it is started from these files.
fn write_secure(binary: &Path, release: &Path) {
    let host = with_another_boot(binary, release);
    let mut recorded = Vec::new();
    let mut nodes = secure::create(binary, &host);
    record(&mut nodes, secure::PROBES, &mut recorded);
    secure::pack(nodes, release);
    let mut changes = Vec::new();
    for _ in 0..2 {
        let mut nodes = secure::unpack(release, binary);
        nodes.start(&HOSTS, binary);
        record(&mut nodes, secure::PROBES, &mut recorded);
        record(&mut nodes, secure::CHANGES, &mut changes);
    }
    save(release, secure::PROBES, &recorded);
    save(release, secure::CHANGES, &changes);
}

/// Writes a script that runs the binary with a fake boot id. Agents store the boot id, and the
/// tests must always see a rebooted host, even on the host that froze the release.
fn with_another_boot(binary: &Path, directory: &Path) -> PathBuf {
    let script = directory.join("agent");
    let id = "00000000-0000-4000-8000-000000000000\n";
    fs::write(script.with_extension("id"), id).unwrap();
    let text = format!(
        "#!/bin/sh\nexec unshare --mount sh -c 'mount --bind \"$0\" \
         /proc/sys/kernel/random/boot_id && exec \"$@\"' \"$0.id\" '{}' \"$@\"\n",
        binary.display()
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    script
}

/// Rescues the only master from its saved registry, and then adds the other masters, so that each
/// has a snapshot. A snapshot taken in normal operation would come with thousands of log entries,
/// which do not compress.
fn grow_from_snapshot(nodes: &mut Nodes, binary: &Path) {
    // A scheduler that keeps its leadership would leave the search for volumes to every test.
    nodes.stop(&SCHEDULERS);
    frozen::rescue(nodes, "saved-early.tepui");
    nodes.start(&MASTERS[..1], binary);
    nodes.masters = &MASTERS;
    nodes.start(&MASTERS[1..], binary);
    let add = "status 0 tepui masters add 2=@master-2@ 3=@master-3@";
    probe::run(nodes, &probe::parse(add));
    nodes.start(&SCHEDULERS, binary);
    for name in MASTERS {
        assert!(nodes.directory().join(name).join("log/snapshot").exists());
    }
}

/// Copies the example scheduler and the guide that its tests read. Only the manifest is replaced,
/// because two packages cannot have the same name.
fn copy_example(commit: &str, release: &Path) {
    let copy = "git archive \"$1\":sim own-scheduler SCHEDULERS.md | tar -x -C \"$2\"";
    shell(copy, &[Path::new(commit), release]);
    let manifest = release.join("own-scheduler/Cargo.toml");
    let text = fs::read_to_string(&manifest).unwrap();
    let text = text.replace("\"own-scheduler\"", &format!("\"own-scheduler-{commit}\""));
    let targets = "autobins = false\nautotests = false\n\n\
                   [lib]\npath = \"../example.rs\"\ndoctest = false\n\n[dependencies]";
    let text = text.replace("\n[dependencies]", targets);
    // Remove the workspace lints, because lints added later must not apply to frozen code.
    let text = text.replace("[lints]\nworkspace = true\n", "[lints]\n");
    fs::write(manifest, text).unwrap();
    fs::write(release.join("example.rs"), EXAMPLE.trim_start()).unwrap();
}

/// The root of the package that [`copy_example`] makes.
const EXAMPLE: &str = r#"
//! The example scheduler of this release, compiled against today's packages.
#![cfg(test)]
#![allow(warnings, clippy::all)]

extern crate self as own_scheduler;

#[rustfmt::skip]
#[path = "own-scheduler/src/lib.rs"]
mod library;
#[rustfmt::skip]
#[path = "own-scheduler/src/main.rs"]
mod program;
#[rustfmt::skip]
#[path = "own-scheduler/tests/failures.rs"]
mod failures;

pub use library::*;
"#;

/// Runs a script in the top directory of the repository.
fn shell(script: &str, arguments: &[&Path]) {
    let mut command = Command::new("sh");
    command.args(["-c", script, "sh"]).args(arguments);
    let status = command.current_dir(releases().join("../../..")).status();
    assert!(status.unwrap().success(), "{script} {arguments:?}");
}
