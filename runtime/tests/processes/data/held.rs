//! A restore of the masters repeats no work that waited at their backup.

use super::Site;
use crate::support::{Running, until};
use serde_json::json;
use std::fs;

#[test]
fn work_that_waited_at_the_backup_needs_a_release() {
    let mut site = Site::start(0, &[]);
    let rows = site.cluster.path("rows");
    fs::write(&rows, "").unwrap();
    fs::set_permissions(&rows, std::os::unix::fs::PermissionsExt::from_mode(0o666)).unwrap();
    let append = |word: &str| format!("echo {word} >> {}", rows.display());
    let lines = || Vec::from_iter(fs::read_to_string(&rows).unwrap().lines().map(String::from));
    let agents = site.output(&["agents", "--json"]);
    let agent = serde_json::from_str::<serde_json::Value>(agents.lines().next().unwrap()).unwrap();
    let agent = agent["agent_id"].as_str().unwrap();
    site.cluster.says(&["deactivate", agent, "--yes"]);
    let job = json!({ "name": "report", "command": append("job"), "manual": true });
    site.cluster.says(&["run", &site.file(&job), "--yes"]);
    site.cluster
        .says(&["run", "--job", "report", "--no-wait", "--yes"]);
    site.cluster
        .says(&["queue", "submit", "--yes", "--", &append("queued")]);
    let mut command = site.cluster.command();
    command.args(["run", "--yes", "--", &append("once")]);
    let mut caller = Running::start(&mut command, &site.cluster.path("once.log"));
    until("the command waits", || {
        let jobs = site.output(&["jobs"]);
        let is_waiting = |line: &str| line.starts_with("run-") && line.contains("queued");
        jobs.lines().any(is_waiting).then_some(())
    });
    site.save_masters();
    site.cluster.says(&["reactivate", agent, "--yes"]);
    assert_eq!(caller.wait(), 0, "{}", caller.log_text());
    until("all work has run", || (lines().len() == 3).then_some(()));

    site.rescue();
    site.until_output(&["agents"], "deactivated");
    site.cluster.says(&["reactivate", agent, "--yes"]);
    // Held work would have started before this submission.
    site.until_output(&["queue"], "waiting");
    let id = site
        .cluster
        .says(&["queue", "submit", "--yes", "--", &append("new")]);
    site.cluster.says(&["queue", "wait", id.trim()]);
    assert_eq!(lines()[3..], ["new"]);
    assert!(id.trim().parse::<u64>().unwrap() > 1_000_000, "{id}");
    let status = site.until_output(&["status"], "Submission 1 is held after a restore");
    assert!(status.contains("A run of job report is held"), "{status}");
    assert!(status.contains("lost in a restore"), "{status}");

    site.cluster.says(&["release", "report", "--yes"]);
    until("the job has run", || (lines().len() == 5).then_some(()));
    site.cluster.says(&["queue", "release", "1", "--yes"]);
    site.cluster.says(&["queue", "wait", "1"]);
    assert_eq!(lines()[3..], ["new", "job", "queued"]);
    assert!(!site.output(&["status"]).contains("is held"));
    assert!(
        site.output(&["release", "report", "--yes"])
            .contains("has no held run")
    );
}
