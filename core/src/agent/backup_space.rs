//! Which backups of other hosts' volumes an agent accepts.

/// The maximum number of backups on one agent.
pub const BACKUPS_MAX: usize = 10_000;
/// Backups leave a tenth of the disk free for tasks, but no more than this.
const RESERVE_BYTES_MAX: u64 = 5 << 30;

/// The disk of the agent's work directory.
#[derive(Clone, Copy, Debug)]
pub struct Disk {
    /// Its size.
    pub total_bytes: u64,
    /// The space that the agent's user may still write.
    pub available_bytes: u64,
    /// The part of the volumes' sizes that their files do not use yet.
    pub promised_bytes: u64,
}

impl Disk {
    /// The space that backups may use.
    #[must_use]
    pub fn usable_bytes(self) -> u64 {
        let reserve = (self.total_bytes / 10).min(RESERVE_BYTES_MAX);
        let unpromised = self.available_bytes.saturating_sub(self.promised_bytes);
        unpromised.saturating_sub(reserve)
    }

    /// The space that an agent with this many backups reports to schedulers. They send no backup to
    /// an agent that reports none.
    #[must_use]
    pub fn reported_bytes(self, backups: usize) -> u64 {
        if backups < BACKUPS_MAX {
            self.usable_bytes()
        } else {
            0
        }
    }
}

/// What an agent does with the order to store a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It fetches the backup.
    Fetch,
    /// It confirms the backup that it has. A scheduler repeats an order whose result it has lost.
    Confirm,
    /// It refuses the order, because another backup has this id.
    Refuse,
}

impl Admission {
    /// `stored` is the label of the backup that already has the ordered id.
    #[must_use]
    pub fn of<Label: PartialEq>(ordered: &Label, stored: Option<&Label>) -> Admission {
        match stored {
            None => Admission::Fetch,
            Some(stored) if stored == ordered => Admission::Confirm,
            Some(_) => Admission::Refuse,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_leave_a_bounded_reserve_and_are_bounded_in_number() {
        let disk = |total: u64, available: u64| Disk {
            total_bytes: total << 30,
            available_bytes: available << 30,
            promised_bytes: 0,
        };
        assert_eq!(disk(20, 3).usable_bytes(), 1 << 30);
        assert_eq!(disk(20, 1).usable_bytes(), 0);
        assert_eq!(disk(900, 7).reported_bytes(BACKUPS_MAX - 1), 2 << 30);
        assert_eq!(disk(900, 7).reported_bytes(BACKUPS_MAX), 0);
        let with_volumes = Disk {
            promised_bytes: 6 << 30,
            ..disk(20, 9)
        };
        assert_eq!(with_volumes.usable_bytes(), 1 << 30);
    }
}
