//! Gives the data of one volume to another, by renaming its directory.
//!
//! One `rename` moves the data, so the directories themselves show where it is after a crash. The
//! ledger records that the order was given. The emptied volume still counts as used, so no task
//! starts on it, not even if the scheduler or this agent is replaced by release 0.3.0.

use super::super::ledger::{Directory, Entry, Exchange, Ledger, key};
use super::super::removal::disk_of;
use super::super::{id_of, seeds};
use super::{Directories, LedgerState, create};
use crate::container::sandbox::create_passable;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The maximum number of exchanges between volumes that still exist.
const EXCHANGES_MAX: usize = 10_000;

/// The directories of the two volumes.
#[derive(Clone, Debug)]
pub(crate) struct Pair {
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
}

/// What a caller wants. Each order may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// Only find the data.
    Locate,
    /// Move the data to the second volume.
    Give,
    /// Move it back if necessary, and refuse to give it from now on.
    Revoke,
}

/// The volume that has the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    From,
    To,
}

/// Why an order was not carried out.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The order can be repeated when the task has ended.
    #[error("a task uses the volume")]
    InUse,
    /// A volume's disk may not be mounted.
    #[error("{0}")]
    Missing(String),
    /// A repetition would be refused too.
    #[error("{0}")]
    Refused(String),
    /// The data may be in either volume.
    #[error("{0}")]
    Io(#[from] io::Error),
}

fn has_files(directory: Option<Directory>) -> bool {
    directory.is_some_and(|found| found.has_files)
}

fn not_empty(volume_dir: &Path) -> Failure {
    Failure::Refused(format!("volume '{}' is not empty", id_of(volume_dir)))
}

impl Directories {
    /// Carries out an order, and returns where the data is once that is durable. `is_used` tells
    /// whether a task uses either volume. Blocks.
    pub(crate) fn exchange(
        &self,
        pair: &Pair,
        order: Order,
        is_used: &dyn Fn() -> bool,
    ) -> Result<Side, Failure> {
        // A launch takes this lock before it uses a directory. So either `is_used` notices it, or
        // it finds the result.
        let ledger = &mut *self.ledger.lock();
        let to = self.examine(&mut ledger.current, &pair.to);
        let to = to.map_err(Failure::Missing)?;
        let from = self.examine(&mut ledger.current, &pair.from);
        let record = self.record_of(&mut ledger.current, pair);
        let may_have_moved = has_files(to) || (record.is_some() && to.is_some());
        let from = match from {
            Err(_) if may_have_moved && Directory::at(&pair.from)?.is_none() => None,
            from => from.map_err(Failure::Missing)?,
        };
        let is_revoked = record.as_ref().is_some_and(|record| record.is_revoked);
        let side = match record {
            None if order == Order::Give && has_files(to) => return Err(not_empty(&pair.to)),
            // This also holds without a record, which release 0.3.0 would have dropped.
            _ if has_files(to) => Side::To,
            Some(_) if from.is_none() && to.is_some() => Side::To,
            _ => Side::From,
        };
        let result = match (order, side) {
            (Order::Give, _) if is_revoked => {
                return Err(Failure::Refused(String::from("the exchange was revoked")));
            }
            (Order::Locate, _) | (Order::Give, Side::To) => side,
            (Order::Revoke, Side::From) => {
                self.record(&mut ledger.current, pair, true)?;
                Side::From
            }
            (Order::Give, Side::From) | (Order::Revoke, Side::To) if is_used() => {
                return Err(Failure::InUse);
            }
            (Order::Give, Side::From) => {
                if disk_of(&pair.from)? != disk_of(&pair.to)? {
                    return Err(on_different_disks());
                }
                self.record(&mut ledger.current, pair, false)?;
                self.give(ledger, pair)?;
                Side::To
            }
            // A task has written to the emptied volume. A person must choose between the two.
            (Order::Revoke, Side::To) if has_files(from) => return Err(not_empty(&pair.from)),
            (Order::Revoke, Side::To) => {
                self.record(&mut ledger.current, pair, true)?;
                self.take_back(ledger, pair)?;
                Side::From
            }
        };
        // Also sync for a repeated order, whose first attempt may have failed just here.
        for parent in [&pair.from, &pair.to]
            .map(|one| one.parent())
            .into_iter()
            .flatten()
        {
            match File::open(parent) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                parent => parent?.sync_all()?,
            }
        }
        self.store_or_fail(ledger)?;
        Ok(result)
    }

    fn record_of<'a>(&self, ledger: &'a mut Ledger, pair: &Pair) -> Option<&'a mut Exchange> {
        let from = key(&self.root, &pair.from);
        let to = key(&self.root, &pair.to);
        let mut all = ledger.exchanges.iter_mut();
        all.find(|one| one.from == from && one.to == to)
    }

    fn record(&self, ledger: &mut Ledger, pair: &Pair, is_revoked: bool) -> io::Result<()> {
        if let Some(record) = self.record_of(ledger, pair) {
            record.is_revoked = is_revoked;
            return Ok(());
        }
        if ledger.exchanges.len() >= EXCHANGES_MAX {
            let why = "it has too many exchanges: wipe the volumes that they have emptied";
            return Err(io::Error::other(why));
        }
        ledger.exchanges.push(Exchange {
            from: key(&self.root, &pair.from),
            to: key(&self.root, &pair.to),
            is_revoked,
        });
        Ok(())
    }

    fn give(&self, ledger: &mut LedgerState, pair: &Pair) -> Result<(), Failure> {
        // With a directory in the ledger, the new volume counts as missing whenever the disk is, on
        // either side of the rename.
        create(&pair.to)?;
        let examined = self.examine(&mut ledger.current, &pair.to);
        examined.map_err(Failure::Missing)?;
        self.rename(ledger, &pair.from, &pair.to)
    }

    /// Afterwards the second volume counts as never used.
    fn take_back(&self, ledger: &mut LedgerState, pair: &Pair) -> Result<(), Failure> {
        pair.from.parent().map_or(Ok(()), create_passable)?;
        let volumes = &mut ledger.current.volumes;
        volumes.insert(key(&self.root, &pair.to), Entry::default());
        let renamed = self.rename(ledger, &pair.to, &pair.from);
        let examined = self.examine(&mut ledger.current, &pair.to);
        renamed.and(examined.map(drop).map_err(Failure::Missing))
    }

    /// Stores the ledger, and then replaces the empty or absent directory `target` with `source`.
    fn rename(
        &self,
        ledger: &mut LedgerState,
        source: &Path,
        target: &Path,
    ) -> Result<(), Failure> {
        seeds::complete(source)?;
        // Data is never mixed with the files of an image.
        seeds::unmark(target)?;
        self.store_or_fail(ledger)?;
        match fs::rename(source, target) {
            // A volume that was never used has no directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {
                return Err(on_different_disks());
            }
            renamed => renamed?,
        }
        let examined = self.examine(&mut ledger.current, target);
        examined.map(drop).map_err(Failure::Missing)
    }

    fn store_or_fail(&self, ledger: &mut LedgerState) -> io::Result<()> {
        self.store(ledger);
        match ledger.current == ledger.stored {
            true => Ok(()),
            false => Err(io::Error::other("it cannot store the state of its volumes")),
        }
    }
}

fn on_different_disks() -> Failure {
    let why = "the volumes are on different disks, so the data must be copied";
    Failure::Refused(String::from(why))
}
