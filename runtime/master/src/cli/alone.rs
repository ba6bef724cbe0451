//! Prevents a master with an empty disk from creating a new cluster on its own, if it was one of
//! several masters before.

use super::{Flags, Member, member};
use tepui_process::cli::Failure;
use tepui_process::disk::SavedMasters;

impl Flags {
    /// Call this if this master's disk is empty. If it was one of several masters before, checks
    /// that `--masters` lists at least one of the others.
    pub(super) fn check_alone(&self, saved: &SavedMasters) -> Result<(), Failure> {
        let Some(masters) = saved.read() else {
            return Ok(());
        };
        let known: Result<Vec<Member>, _> = masters.split(',').map(member).collect();
        // If the saved list cannot be read, the master starts without this check.
        let Ok(known) = known else {
            return Ok(());
        };
        let given = self.members()?;
        let was_one = known.iter().any(|one| one.id == self.id);
        let others = known.iter().filter(|one| one.id != self.id);
        let mut others = others.peekable();
        let is_alone = others.peek().is_some()
            && !others.any(|one| given.iter().any(|other| other.id == one.id));
        if was_one && is_alone {
            return Err(Failure::usage(format!(
                "--work_dir={} is empty, but master {} was one of several: to join the others \
                 again, start it with --masters={masters}. To create a new cluster instead, \
                 remove {} first",
                self.work_dir.display(),
                self.id,
                saved.path().display()
            )));
        }
        Ok(())
    }
}
