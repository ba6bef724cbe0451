//! Executes the simulated operator's orders about the site, other than operations.

use super::Soak;
use super::observe::{list, text};
use super::operations::Operation;
use super::site_file::{self, owner};
use serde_json::json;
use std::collections::BTreeSet;
use tepui_sim_checks::operator::model::{CopyState, JOB_VOLUMES, SITE, SiteFile, SiteOrder};

impl Soak {
    pub(super) fn change_site(&mut self, order: &SiteOrder) -> bool {
        match order {
            SiteOrder::Deploy {
                file,
                force,
                start_empty,
            } => self.deploy_site(file, *force, *start_empty),
            SiteOrder::Rollback(id) => {
                self.call("DELETE", &format!("/v2/deployments/{id}"), &json!({}))
            }
            SiteOrder::DestroyApp(name) => {
                let id = format!("{SITE}/{name}");
                self.attempt(&["destroy", &id, "--no-wait", "--force", "--yes"])
            }
            SiteOrder::Destroy => {
                let path = format!("/v2/groups{SITE}?force=true");
                self.call("DELETE", &path, &json!({}))
            }
            SiteOrder::Kill(task) => {
                let ids = json!({ "ids": [task] });
                self.call("POST", "/v2/tasks/delete?force=true", &ids)
            }
            SiteOrder::Wipe(key) => {
                let is_accepted = self.decide_on(key, &["wipe"]);
                if is_accepted {
                    self.rows.wipe(key);
                }
                is_accepted
            }
            SiteOrder::SetAside(key) => self.decide_on(key, &["set-aside"]),
            // The command finds the volume to replace, because each owner has one.
            SiteOrder::Undelete { key, .. } => {
                self.decide_on(key, &["undelete", "--force", "--timeout=3s"])
            }
            SiteOrder::MakeBackup(owner) => {
                self.attempt(&["volumes", "backup", &owner.full_name(), "--timeout=5s"])
            }
            SiteOrder::WipeBackup(id) => self.attempt(&["volumes", "wipe-backup", id, "--yes"]),
        }
    }

    /// Runs a subcommand of `tepui volumes` that may give the volume's owner other data.
    fn decide_on(&mut self, key: &str, words: &[&str]) -> bool {
        let copy = self.overview.site.copy(key).expect("it was listed");
        self.rows.release(&copy.owner);
        for operation in &self.operations.listed {
            // The operation may have swapped its volumes since they were listed.
            if operation.copies.iter().any(|one| one.key == key) && operation.is_open() {
                for owner in &operation.owners {
                    self.rows.release(owner);
                }
            }
        }
        self.attempt(&[&["volumes"], words, &[key, "--yes"]].concat())
    }

    /// Deploys a file, and checks the response against the manual's rules.
    fn deploy_site(&self, file: &SiteFile, force: bool, start_empty: bool) -> bool {
        let cluster = &self.site.cluster;
        let definition = site_file::write(file, self.has_network());
        let query = "partialUpdate=false&dryRun=true&force=true&embed=tepui";
        let path = format!("/v2/groups{SITE}?{query}");
        let preview = (cluster.operator()).call(cluster.service(), "PUT", &path, &definition);
        let is_valid = (200..300).contains(&preview.status);
        let report = match is_valid {
            true => preview.json()["tepui"].take(),
            false => json!({}),
        };
        let site = &self.overview.site;
        let is_calm = !self.operations.listed.iter().any(Operation::is_open)
            && (site.copies.iter()).all(|one| one.state != CopyState::Disputed);
        if is_valid && is_calm {
            let expected = site.expect(file);
            if let Some(problem) = expected.problem {
                let found = format!("the file is accepted, but {problem}");
                self.enforce(Err(("operator.invalid-changes-are-refused", found)));
            }
            let left = list(&report["leftBehind"]).filter_map(|one| owner(&one["owner"]));
            if !expected.left.is_subset(&BTreeSet::from_iter(left)) {
                let found = format!("{:?} is left behind, but: {report}", expected.left);
                self.enforce(Err(("operator.previews-name-the-data", found)));
            }
        }
        let unconfirmed = list(&report["startsEmpty"]).filter(|one| one["needsOrder"] == true);
        let unconfirmed = Vec::from_iter(unconfirmed.filter_map(|one| text(&one["owner"])));
        let path = self.site.file(&definition);
        let mut words = vec!["run", &path, "--no-wait", "--yes"];
        if force {
            words.push("--force");
        }
        if start_empty {
            for name in &unconfirmed {
                words.extend(["--start-empty", name]);
            }
        }
        self.attempt(&words)
    }

    /// Starts a one-off command that writes to a named volume, and does not wait for it.
    pub(super) fn start_writing_job(&mut self) {
        let name = JOB_VOLUMES[self.rng.below(JOB_VOLUMES.len() as u64) as usize];
        let mount = format!("--volume={SITE}/{name}:data");
        let script = "echo job >>data/rows; sleep 2; echo job >>data/rows";
        self.start_client(&["run", &mount, "--", script]);
    }
}
