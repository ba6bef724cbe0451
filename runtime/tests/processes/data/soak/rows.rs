//! Checks the rows that the site's tasks append to their volumes, as the hosts' disks have them.
//!
//! Rows disappear only by an order, and an owner continues with its rows unless an order has given
//! it others.

use super::operations::Operation;
use super::{AGENTS, Soak};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;
use tepui_sim_checks::operator::model::{CopyState, Owner, SiteView, Verdict};

/// The contents of one volume's directory.
#[derive(Clone)]
struct Contents {
    host: usize,
    rows: String,
    /// The tasks that found the directory locked at their start.
    conflicts: String,
}

/// All directories, by the keys of their volumes.
type Disks = BTreeMap<String, Contents>;

/// The data with which an owner must continue.
struct Home {
    key: String,
    rows: String,
}

#[derive(Default)]
pub(super) struct Rows {
    /// The latest contents of each volume whose rows must not disappear.
    kept: Disks,
    homes: BTreeMap<Owner, Home>,
    wiped: BTreeSet<String>,
    /// The operations whose effects on `homes` are recorded.
    recorded: BTreeSet<String>,
    given_up: BTreeSet<String>,
}

/// The rows in an archive of a volume.
pub(super) fn rows_in(archive: &Path) -> String {
    let mut archive = tar::Archive::new(File::open(archive).unwrap());
    let mut rows = String::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        if entry.path().unwrap().ends_with("rows") {
            entry.read_to_string(&mut rows).unwrap();
        }
    }
    rows
}

impl Rows {
    pub(super) fn of(&self, key: &str) -> &str {
        self.kept.get(key).map_or("", |one| &one.rows)
    }

    /// A volume that has rows, but that the scheduler does not list.
    pub(super) fn unlisted(&self, site: &SiteView) -> Option<&String> {
        let mut keys = self.kept.keys();
        keys.find(|key| site.copy(key).is_none() && !self.wiped.contains(*key))
    }

    pub(super) fn wipe(&mut self, key: &str) {
        self.wiped.insert(key.to_owned());
    }

    pub(super) fn give_up(&mut self, operation: &str) {
        self.given_up.insert(operation.to_owned());
    }

    pub(super) fn lose_disk(&mut self, host: usize) {
        self.kept.retain(|_, one| one.host != host);
    }

    /// Lets an owner continue with whichever volume it has at the next observation.
    pub(super) fn release(&mut self, owner: &Owner) {
        self.homes.remove(owner);
    }

    /// The same for all owners.
    pub(super) fn release_all(&mut self) {
        self.homes.clear();
    }

    /// Records what an operation has done, once it has swapped its volumes. `restored` has the rows
    /// of its file or backup, if they are known.
    fn record_swap(&mut self, operation: &Operation, restored: Option<String>, site: &SiteView) {
        let first = &operation.copies[0];
        let rows = if operation.kind == "convert" {
            if self.wiped.contains(&first.key) {
                // The wipe was ordered between the swap and this observation.
                self.wiped.extend(first.replaces.clone());
            }
            let source = self.homes.get(&operation.owners[0]);
            source.map(|home| home.rows.clone())
        } else {
            restored
        };
        for owner in &operation.owners {
            self.release(owner);
        }
        let copy = site.copy(&first.key);
        let copy = copy.filter(|copy| copy.state == CopyState::Current);
        if let Some((copy, rows)) = copy.zip(rows) {
            let key = copy.key.clone();
            self.homes.insert(copy.owner.clone(), Home { key, rows });
        }
    }

    /// The first volume whose rows are on no disk any longer, although no order allows that.
    fn find_loss(&self, disks: &Disks) -> Option<&String> {
        let mut kept = self.kept.iter();
        let lost = kept.find(|(key, before)| {
            let mut all = disks.values();
            !self.wiped.contains(*key) && !all.any(|now| now.rows.starts_with(&before.rows))
        });
        lost.map(|(key, _)| key)
    }

    fn keep(&mut self, disks: &Disks, site: &SiteView) {
        let earlier = std::mem::take(&mut self.kept);
        for (key, now) in disks.iter().filter(|(_, now)| !now.rows.is_empty()) {
            let is_kept = match site.copy(key) {
                Some(copy) => copy.state != CopyState::Spare,
                None => earlier.contains_key(key),
            };
            if is_kept {
                self.kept.insert(key.clone(), now.clone());
            }
        }
        // During a conversion, a spare has the only copy.
        for (key, before) in earlier {
            let has_them = |now: &Contents| now.rows.starts_with(&before.rows);
            if !self.wiped.contains(&key) && !self.kept.values().any(has_them) {
                let spare = disks.iter().find(|(_, now)| has_them(now));
                (self.kept).extend(spare.map(|(key, now)| (key.clone(), now.clone())));
            }
        }
    }

    /// Checks that an owner's current volume continues the rows that it had.
    fn judge_home(&mut self, owner: &Owner, disks: &Disks, site: &SiteView) -> Verdict {
        let rows_of = |key: &str| disks.get(key).map_or("", |one| one.rows.as_str());
        let current = site.copies.iter();
        let current = current.filter(|one| one.owner == *owner && one.state == CopyState::Current);
        let keys = Vec::from_iter(current.map(|one| &one.key));
        if let Some(home) = self.homes.get_mut(owner) {
            // This includes the last row of a task that a move has stopped.
            if rows_of(&home.key).starts_with(&home.rows) {
                rows_of(&home.key).clone_into(&mut home.rows);
            }
        }
        let before = self.homes.get(owner);
        let same = keys
            .iter()
            .find(|key| before.is_some_and(|home| home.key == ***key));
        let Some(&key) = same.or(keys.first()) else {
            return Ok(());
        };
        let rows = rows_of(key);
        // A volume without rows may be on a lost disk, or have had no writer yet.
        if rows.is_empty() || self.wiped.contains(key) {
            return Ok(());
        }
        if let Some(home) = before.filter(|home| !rows.starts_with(&home.rows)) {
            let name = owner.full_name();
            let last = home.rows.lines().last().unwrap_or_default();
            let found = format!(
                "{name} uses {key}, which lacks rows of {}. Those end with {last:?}",
                home.key
            );
            return Err(("operator.apps-start-on-their-data", found));
        }
        let home = Home {
            key: key.clone(),
            rows: rows.to_owned(),
        };
        self.homes.insert(owner.clone(), home);
        Ok(())
    }
}

impl Soak {
    /// Reads the volumes of all hosts, including those on unmounted disks.
    fn read_rows(&self) -> Disks {
        let mut disks = Disks::new();
        for host in 0..=AGENTS {
            let mounted = self.site.volumes_directory(host);
            let unmounted = mounted.with_file_name("unmounted");
            for root in [mounted, unmounted] {
                let entries = fs::read_dir(root.join("roles/services"));
                for entry in entries.into_iter().flatten().flatten() {
                    let read = |file| fs::read_to_string(entry.path().join(file));
                    let name = entry.file_name().into_string().unwrap();
                    let contents = Contents {
                        host,
                        rows: read("rows").unwrap_or_default(),
                        conflicts: read("conflicts").unwrap_or_default(),
                    };
                    disks.insert(name.trim_suffix(".0").into(), contents);
                }
            }
        }
        disks
    }

    pub(super) fn has_directory(&self, key: &str) -> bool {
        (0..=AGENTS).any(|host| self.site.directory(host, key).exists())
    }

    /// The rows that a restore or an import has put into its first volume, if they are known.
    fn restored_rows(&self, operation: &Operation) -> Option<String> {
        let Some(backup) = &operation.backup else {
            return self.operations.uploads.get(&operation.id).cloned();
        };
        let file = self.site.cluster.path("backup.tar");
        let save = ["volumes", "save-backup", backup, file.to_str()?, "--force"];
        let is_saved = self.site.cluster.run(&save).status.success();
        is_saved.then(|| rows_in(&file))
    }

    /// Records the effects of operations. Returns the owners whose data may soon be replaced.
    fn record_operations(&mut self, site: &SiteView) -> BTreeSet<Owner> {
        let mut changing = BTreeSet::new();
        for operation in self.operations.listed.clone() {
            // A move gives no owner other data, so it needs no exception.
            let replaces_data = matches!(&*operation.kind, "restore" | "import" | "convert");
            if !replaces_data || self.rows.recorded.contains(&operation.id) {
                continue;
            }
            if operation.has_swapped {
                let restored = self.restored_rows(&operation);
                self.rows.record_swap(&operation, restored, site);
            } else if operation.is_open() {
                changing.extend(operation.owners);
                continue;
            } else if self.rows.given_up.contains(&operation.id) {
                for owner in &operation.owners {
                    self.rows.release(owner);
                }
            }
            self.rows.recorded.insert(operation.id);
        }
        changing
    }

    pub(super) fn judge_rows(&mut self, site: &SiteView) {
        let changing = self.record_operations(site);
        let mut disks = self.read_rows();
        if self.rows.find_loss(&disks).is_some() {
            // An agent may have exchanged two directories while they were read.
            disks = self.read_rows();
        }
        if let Some(key) = self.rows.find_loss(&disks) {
            let found = format!("the rows of {key} are gone, but it was not wiped");
            self.enforce(Err(("operator.data-is-deleted-by-order", found)));
        }
        if let Some((key, one)) = disks.iter().find(|(_, one)| !one.conflicts.is_empty()) {
            let found = format!("{key} had another writer at the start of {}", one.conflicts);
            self.enforce(Err(("operator.volumes-have-one-writer", found)));
        }
        self.rows.keep(&disks, site);
        let Rows { homes, wiped, .. } = &mut self.rows;
        homes.retain(|owner, home| {
            // An app that is created again starts empty, unless a conversion has taken its volume.
            let is_removed = matches!(owner, Owner::App(name) if !site.file.has_own_volume(name));
            let is_converted =
                changing.contains(owner) && site.file.apps.contains_key(owner.name());
            !wiped.contains(&home.key) && (!is_removed || is_converted)
        });
        let owners = BTreeSet::from_iter(site.copies.iter().map(|one| one.owner.clone()));
        for owner in owners.difference(&changing) {
            let verdict = self.rows.judge_home(owner, &disks, site);
            self.enforce(verdict);
        }
    }
}
