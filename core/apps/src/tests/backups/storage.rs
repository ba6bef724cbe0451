//! A place for backups that behaves like restic's repositories.

use super::*;
use alloc::collections::BTreeSet;
use tepui_core::time::Wall;

#[derive(Debug, Default)]
pub struct Storage {
    pub repositories: BTreeMap<Repository, Vec<StoredSnapshot>>,
    /// All snapshots of a repository share its data, including those that are made later.
    pub damaged: BTreeSet<Repository>,
    pub states: Vec<SavedState>,
    pub is_down: bool,
    pub is_superseded: bool,
}

const DOWN: &str = "the storage does not respond";

impl Storage {
    pub fn ids(&self) -> BTreeSet<Arc<str>> {
        let all = self.repositories.values().flatten();
        all.map(|one| Arc::clone(&one.label.id)).collect()
    }

    pub fn store(&mut self, copy: &BackupCopy) -> Result<(), CopyFailure> {
        if self.is_down {
            return Err(CopyFailure::Source(DOWN.into()));
        }
        let repository = copy.repository.clone().unwrap();
        (self.repositories.entry(repository).or_default()).push(StoredSnapshot {
            label: copy.label.clone(),
            is_manual: copy.is_manual,
            contents: copy.contents,
        });
        Ok(())
    }

    pub fn verify(&self, repository: &Repository, backup: &Backup) -> Verification {
        if self.is_down || !self.ids().contains(&backup.label.id) {
            Verification::Failed(DOWN.into())
        } else if self.damaged.contains(repository) {
            Verification::Damaged("a blob is missing".into())
        } else {
            Verification::Good(backup.bytes.max(9))
        }
    }

    pub fn carry_out(&mut self, job: PlaceJob, now: Wall) -> PlaceRequest {
        let reached = match self.is_down {
            true => Err(String::from(DOWN)),
            false => Ok(()),
        };
        match job {
            PlaceJob::List {
                repository, serial, ..
            } => PlaceRequest::Listed {
                serial,
                result: reached.map(|()| self.repositories.get(&repository).cloned()),
            },
            PlaceJob::Forget { backup, serial, .. } => {
                for snapshots in self.repositories.values_mut().filter(|_| reached.is_ok()) {
                    snapshots.retain(|one| one.label.id != backup.label.id);
                }
                let result = reached;
                PlaceRequest::Forgotten { serial, result }
            }
            PlaceJob::SaveState { serial, .. } if self.is_down || self.is_superseded => {
                let result = Err(StateFailure {
                    is_superseded: reached.is_ok(),
                    why: reached
                        .err()
                        .unwrap_or("another cluster has the place".into()),
                });
                PlaceRequest::StateSaved { serial, result }
            }
            PlaceJob::SaveState {
                serial, expired, ..
            } => {
                self.states.retain(|state| !expired.contains(&state.id));
                self.states.push(SavedState {
                    id: format!("state-{}", now.0).into(),
                    taken_at: now,
                });
                let result = Ok(self.states.clone());
                PlaceRequest::StateSaved { serial, result }
            }
        }
    }
}

impl Site {
    /// A single host, whose backups go to a place.
    pub fn with_place() -> Site {
        let mut site = Site::with(&[]);
        site.set_place(Some("/mnt/place"));
        site.run(15);
        site
    }

    pub fn set_place(&mut self, url: Option<&str>) {
        self.ask(BackupRequest::Place(PlaceRequest::Set(url.map(Arc::from))));
    }

    /// The state of each backup that is not being deleted, the newest of each volume first.
    pub fn states(&self) -> Vec<Availability> {
        let all = self.host.bench.services.backups().into_iter();
        let remaining = all.filter(|view| view.deletion.is_none());
        remaining.map(|view| view.availability).collect()
    }
}
