//! Reads the state of the site, and decides what it still needs at the end of a run.

use super::Soak;
use super::observe::{list, text};
use super::site_file::{self, name_in_site, owner};
use crate::support::until;
use serde_json::Value;
use tepui_sim_checks::operator::model::{
    CopyRow, CopyState, Order, Overview, Owner, SITE, SiteFile, SiteOrder, SiteTask, SiteView,
    Storage, VolumeSpec,
};

/// `None` for a volume that has no host yet.
fn copy_row(volume: &Value) -> Option<CopyRow> {
    let state = match volume["state"].as_str().unwrap() {
        "unplaced" => return None,
        "used" | "idle" => CopyState::Current,
        "unused" => CopyState::Unused,
        "kept" if volume["name"].is_null() => CopyState::Unused,
        "kept" | "replaced" | "lost" => CopyState::Replaced,
        "creating" | "spare" => CopyState::Spare,
        "unknown" => CopyState::Disputed,
        other => panic!("a volume has the state {other}"),
    };
    Some(CopyRow {
        key: text(&volume["id"]).unwrap(),
        owner: owner(&volume["name"]).or_else(|| owner(&volume["appId"]))?,
        state,
        agent_id: text(&volume["agentId"]).unwrap(),
        host: text(&volume["host"]),
        size_mib: volume["paths"][0]["sizeMiB"].as_u64().unwrap_or(1),
        // The API does not show this. `false` only makes the model expect fewer refusals.
        is_confirmed: false,
    })
}

/// The last definition of a run. Each volume with data gets a writer of its own, so that no
/// combination of hosts is a reason to wait.
fn last_file(site: &SiteView) -> SiteFile {
    let mut file = site.file.clone();
    for copy in &site.copies {
        if let (Owner::Volume(name), CopyState::Unused) = (&copy.owner, copy.state) {
            file.volumes.entry(name.clone()).or_insert(VolumeSpec {
                size_mib: (copy.size_mib > 1).then_some(copy.size_mib),
                ..VolumeSpec::default()
            });
        }
    }
    file.apps.retain(|_, app| app.mounts().is_empty());
    for app in file.apps.values_mut() {
        app.is_broken = false;
        app.instances = app.instances.max(1);
        app.only_on = None;
    }
    for spec in file.volumes.values_mut() {
        spec.backup_app = None;
    }
    for name in Vec::from_iter(file.volumes.keys().cloned()) {
        site_file::add_writer(&mut file, &name);
    }
    file
}

impl Soak {
    fn read_file(&self) -> SiteFile {
        let cluster = &self.site.cluster;
        let path = format!("/v2/groups{SITE}?embed=tepui&embed=group.apps");
        until("the site's group is answered", || {
            let answer = cluster.operator().get(cluster.service(), &path);
            match answer.status {
                200 => Some(site_file::read(&answer.json())),
                404 => Some(SiteFile::default()),
                _ => None,
            }
        })
    }

    fn read_site(&self) -> SiteView {
        let service = self.site.cluster.service();
        let mut site = SiteView {
            file: self.read_file(),
            ..SiteView::default()
        };
        let listed = self.get(service, "/v2/volumes");
        let volumes = list(&listed["volumes"]).chain(list(&listed["namedVolumes"]));
        site.copies = volumes.filter_map(copy_row).collect();
        for app in list(&self.apps()) {
            let name = name_in_site(&app["id"]);
            let Some(name) = name.filter(|name| site.file.apps.contains_key(name)) else {
                continue;
            };
            site.tasks.extend(list(&app["tasks"]).map(|task| SiteTask {
                id: text(&task["id"]).unwrap(),
                app: name.clone(),
                host: text(&task["host"]).unwrap_or_default(),
                is_serving: task["state"] == "TASK_RUNNING",
            }));
        }
        for deployment in list(&self.get(service, "/v2/deployments")) {
            for app in list(&deployment["affectedApps"]).filter_map(name_in_site) {
                let id = text(&deployment["id"]).unwrap();
                site.deployments.insert(app, id);
            }
        }
        let listed = self.get(service, "/v2/backups");
        for backup in list(&listed["backups"]).chain(list(&listed["namedBackups"])) {
            let of = owner(&backup["volume"]).or_else(|| owner(&backup["appId"]));
            if backup["state"] != "deleting" {
                site.backups.extend(text(&backup["id"]).zip(of));
            }
        }
        site
    }

    /// Adds the site and the operations to `overview`, and checks the site's data.
    pub(super) fn observe_site(&mut self, overview: &mut Overview) {
        // An operation may swap volumes at any time. So read the operations before the volumes,
        // and those before the disks.
        overview.operations = self.observe_operations();
        overview.site = self.read_site();
        let agents = self.get(self.site.cluster.master(), "/tepui/v1/agents");
        for agent in list(&agents["items"]) {
            if agent["state"] == "deactivated" || agent["state"] == "drained" {
                overview.inactive_agents.extend(text(&agent["agent_id"]));
            }
        }
        self.judge_rows(&overview.site);
    }

    /// Describes what the site still lacks, or returns `None` if it is repaired.
    pub(super) fn site_trouble(&self) -> Option<String> {
        let site = &self.overview.site;
        if let Some(operation) = self.operations.listed.iter().find(|one| one.is_open()) {
            return Some(format!("{} has not ended", operation.id));
        }
        for copy in &site.copies {
            if matches!(copy.state, CopyState::Spare | CopyState::Disputed) {
                return Some(format!("{} is left as {:?}", copy.key, copy.state));
            }
        }
        if last_file(site).apps != site.file.apps {
            return Some("the last definition is not accepted".into());
        }
        for (name, app) in &site.file.apps {
            let owner = match &app.storage {
                Storage::None => continue,
                Storage::Own => Owner::App(name.clone()),
                Storage::Mounts(mounts) => Owner::Volume(mounts[0].volume.clone()),
            };
            let rows = site.home(&owner).map_or("", |home| self.rows.of(&home.key));
            let mut tasks = site.tasks.iter().filter(|task| task.app == *name);
            if !tasks.any(|task| task.is_serving && rows.contains(&task.id)) {
                let why = self.site.output(&["why", &format!("{SITE}/{name}")]);
                return Some(format!("no task of {name} writes to its volume: {why}"));
            }
        }
        let unlisted = self.rows.unlisted(site);
        unlisted.map(|key| format!("{key} has data, and is not listed"))
    }

    /// The next order of an operator who follows the cluster's advice.
    pub(super) fn site_advice(&self) -> Option<Order> {
        let site = &self.overview.site;
        if let Some(operation) = self.operations.listed.iter().find(|one| one.is_open()) {
            // Only a conversion whose disk is lost needs a person.
            let mut sources = operation
                .copies
                .iter()
                .filter_map(|one| one.replaces.as_ref());
            let is_lost = !operation.is_running && sources.any(|key| !self.has_directory(key));
            return is_lost.then(|| Order::GiveUp(operation.id.clone()));
        }
        if let Some(copy) = (site.copies.iter()).find(|one| one.state == CopyState::Disputed) {
            let key = copy.key.clone();
            return Some(Order::Site(match self.rows.of(&key).is_empty() {
                true => SiteOrder::SetAside(key),
                false => SiteOrder::Undelete { key, replace: None },
            }));
        }
        let file = last_file(site);
        if file.apps != site.file.apps {
            return Some(Order::Site(SiteOrder::Deploy {
                file,
                force: true,
                start_empty: true,
            }));
        }
        for copy in &site.copies {
            if copy.state != CopyState::Current || self.has_directory(&copy.key) {
                continue;
            }
            let app = match &copy.owner {
                Owner::Volume(_) => format!("{}-writer", copy.owner.full_name()),
                Owner::App(_) => copy.owner.full_name(),
            };
            if self.site.output(&["why", &app]).contains("set-aside") {
                return Some(Order::Site(SiteOrder::SetAside(copy.key.clone())));
            }
        }
        None
    }
}
