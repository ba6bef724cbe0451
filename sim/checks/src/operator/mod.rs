//! A simulated operator who runs every operator command in long random sequences, to find bugs in
//! the interaction of features.
//!
//! [`model`] draws the commands (orders) and checks what happens to data. It has only plain types,
//! and does not depend on the simulator. `simulated` executes the orders in the simulator, and
//! `runtime/tests/processes/data/soak` executes them on real processes.
//!
//! | invariant | checked |
//! |---|---|
//! | `data-is-deleted-by-order` | when a volume with data disappears from a disk |
//! | `deletions-are-reported` | at the same time: an event has reported the deletion |
//! | `apps-start-on-their-data` | at each launch on a volume |
//! | `versions-spread-by-order` | at each launch while a rolling update is paused or has a canary |
//! | `steps-run-once` | at each process of a step: no other has started for the same deployment |
//! | `steps-come-first` | continuously: no new task that awaits a step precedes its exit with 0 |
//! | `nothing-dead-counts-as-running` | between orders |
//! | `waits-name-their-host` | between orders, for volumes on hosts without power |
//! | `backups-leave-their-host` | at each copy |
//! | `backups-are-deleted-by-order` | when an agent deletes a backup: it was wiped or replaced |
//! | `backups-are-deleted-by-order` | when a backup expires: the newer ones can really be read |
//! | `backups-are-deleted-by-order` | at each poll: the retention spares what it must |
//! | `backups-are-deleted-by-order` | at each deployment: one that displaces backups needs `run` |
//! | `backups-follow-their-schedule` | at each poll: which attempts start, and where to |
//! | `backups-are-listed-truly` | at each result, and continuously against the disks |
//! | `backup-problems-are-reported` | at each poll: an app has a warning if it has a cause |
//! | `backups-are-made` | continuously: due, failed, lost and requested backups are made in time |
//! | `backups-expire` | continuously: surplus and wiped backups leave their disks in time |
//! | `volumes-expire` | continuously: kept volumes expire, and deleted ones leave their disks |
//! | `listed-backups-are-complete` | between orders |
//! | `restores-use-the-newest-backup` | between orders, and at each poll |
//! | `a-new-leader-continues` | between orders: the stored state gives the leader's views |
//!
//! After all faults are healed, the operator follows the advice of the warnings until all apps are
//! ready. Each volume with data and each backup must then be listed. Finally, the operator removes
//! everything, and no reservation or backup may remain.
//!
//! The orders about named volumes and all operations have their own logic, `site`, whose invariants
//! are in `docs/operations.md`.

pub mod model;
mod simulated;
mod wait;

pub(crate) use simulated::SimulatedOperator;
pub use simulated::script::{Script, definition, is_broken, overview, services_of};
pub use wait::Wait;
