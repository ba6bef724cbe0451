//! The contents of the volumes on the hosts' disks, and the rule for data: the next user of a
//! volume finds every row that its last one wrote, unless the operator has ordered otherwise.

use crate::operator::model::{Owner, Verdict};
use crate::site::driver::view::owner_of_key;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) type RowSet = BTreeSet<u32>;

/// What one volume contains.
#[derive(Clone, Debug, Default)]
pub(crate) struct Content {
    pub host: String,
    pub rows: RowSet,
    /// Whether only an order may delete it.
    pub is_precious: bool,
    /// Whether the operator has chosen these rows in place of the current ones.
    pub is_chosen: bool,
    /// Whether an archive was unpacked into it.
    pub is_filled: bool,
    /// Whether a move has copied it, and no task has started on it since.
    pub is_copied: bool,
    /// Whether an exchange has given its rows to another volume.
    pub is_emptied: bool,
}

/// The data that an owner has last used.
#[derive(Debug)]
struct Lineage {
    key: String,
    host: String,
    rows: RowSet,
    /// Whether the operator has let the owner continue on another volume.
    is_released: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Rows {
    /// By the volume's key. A volume that nothing has touched may have no entry.
    pub disks: BTreeMap<String, Content>,
    lineages: BTreeMap<Owner, Lineage>,
    /// The volumes whose rows the operator no longer expects to find.
    given_up: BTreeSet<String>,
    pub wiped: BTreeSet<String>,
    /// The chosen volumes that have no entry in `disks`. They may be lost with their disk.
    chosen: BTreeSet<String>,
    /// The own volumes of removed apps.
    pub expiring: BTreeSet<String>,
    last_row: u32,
}

impl Rows {
    pub fn content(&mut self, key: &str, host: &str) -> &mut Content {
        self.disks.entry(key.to_owned()).or_insert_with(|| Content {
            host: host.to_owned(),
            is_chosen: self.chosen.remove(key),
            ..Content::default()
        })
    }

    pub fn rows_of(&self, key: &str) -> RowSet {
        let content = self.disks.get(key);
        content.map(|one| one.rows.clone()).unwrap_or_default()
    }

    pub fn new_row(&mut self) -> u32 {
        self.last_row += 1;
        self.last_row
    }

    pub fn write(&mut self, key: &str, host: &str) {
        let row = self.new_row();
        let content = self.content(key, host);
        content.rows.insert(row);
        content.is_precious = true;
        if let Some(lineage) = self.lineages.get_mut(&owner_of_key(key))
            && lineage.key == key
        {
            lineage.rows.insert(row);
        }
    }

    /// Lets the volume's owner continue without it. `is_current` says whether it would use it.
    pub fn give_up(&mut self, key: &str, is_current: bool) {
        self.given_up.insert(key.to_owned());
        if is_current {
            self.release(&owner_of_key(key));
        }
    }

    pub fn is_given_up(&self, key: &str) -> bool {
        self.given_up.contains(key)
    }

    pub fn release(&mut self, owner: &Owner) {
        if let Some(lineage) = self.lineages.get_mut(owner) {
            lineage.is_released = true;
        }
    }

    /// Records that the operator wants the volume's owner to use it.
    pub fn choose(&mut self, key: &str) {
        match self.disks.get_mut(key) {
            // Its rows are in the volume that a conversion has filled.
            Some(content) if content.is_emptied => return,
            Some(content) => content.is_chosen = true,
            None => drop(self.chosen.insert(key.to_owned())),
        }
        self.given_up.remove(key);
    }

    /// The host of the data that the owner has last used.
    pub fn last_host(&self, owner: &Owner) -> Option<&str> {
        Some(&self.lineages.get(owner)?.host)
    }

    /// Checks that the volume's owner may use it from now on.
    pub fn start_using(&mut self, key: &str, host: &str) -> Verdict {
        let owner = owner_of_key(key);
        let content = self.content(key, host);
        content.is_precious = true;
        content.is_copied = false;
        content.is_emptied = false;
        let is_chosen = std::mem::take(&mut content.is_chosen);
        let mut next = Lineage {
            key: key.to_owned(),
            host: host.to_owned(),
            rows: content.rows.clone(),
            is_released: false,
        };
        if let Some(last) = self.lineages.get(&owner) {
            let is_other = last.key != key;
            let is_ordered =
                self.given_up.contains(&last.key) || (is_other && (is_chosen || last.is_released));
            let lost = last.rows.difference(&next.rows).count();
            if lost > 0 && !is_ordered {
                let found = format!(
                    "{} continues on {key}, which lacks {lost} of the {} rows of {}",
                    owner.full_name(),
                    last.rows.len(),
                    last.key
                );
                return Err(("site.no-row-is-lost", found));
            }
            // The order may take effect only afterwards.
            next.is_released = last.is_released && !is_other;
            self.content(key, host).is_chosen = is_chosen && !is_other;
        }
        self.lineages.insert(owner, next);
        Ok(())
    }

    /// Moves all rows of a volume to another one on the same host.
    pub fn hand_over(&mut self, from: &str, to: &str, host: &str) {
        let emptied = Content {
            host: host.to_owned(),
            is_emptied: true,
            ..Content::default()
        };
        let content = std::mem::replace(self.content(from, host), emptied);
        self.disks.insert(to.to_owned(), content);
    }

    /// Checks that a volume may have left its disk.
    pub fn delete(&mut self, key: &str) -> Verdict {
        let is_precious = self.disks.remove(key).is_some_and(|one| one.is_precious);
        if is_precious && !self.wiped.contains(key) && !self.expiring.contains(key) {
            let found = format!("{key} is deleted, but was not wiped");
            return Err(("site.only-a-wipe-deletes-data", found));
        }
        Ok(())
    }
}
