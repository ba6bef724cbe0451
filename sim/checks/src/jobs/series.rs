//! The scheduled times of schedules, computed without the scheduler's code and without its zone
//! rules. Times are milliseconds since 1970. The results are valid from 2026 to February 2027.

pub(super) const MINUTE: i64 = 60_000;
pub(super) const HOUR: i64 = 60 * MINUTE;
pub(super) const DAY: i64 = 24 * HOUR;

/// The start of every simulation run: 2026-01-01T00:00:00Z.
pub(super) const NEW_YEAR: i64 = 1_767_225_600_000;

const MONTH_DAYS: [i64; 12] = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/// A zone whose clocks change twice in 2026, or not at all.
#[derive(Clone, Copy, Debug)]
pub(super) struct Zone {
    pub(super) name: &'static str,
    /// The UTC offset in January.
    pub(super) january: i64,
    /// The UTC offset in July. It applies between the two clock changes in `changes`.
    pub(super) july: i64,
    pub(super) changes: [i64; 2],
}

pub(super) const UTC: Zone = Zone::new("", [0, 0], [(0, 0), (0, 0)]);
pub(super) const KOLKATA: Zone = Zone::new("Asia/Kolkata", [330, 330], [(0, 0), (0, 0)]);
pub(super) const ZONES: [Zone; 6] = [
    UTC,
    KOLKATA,
    Zone::new("America/New_York", [-300, -240], [(66, 420), (304, 360)]),
    Zone::new("Europe/London", [0, 60], [(87, 60), (297, 60)]),
    Zone::new("Australia/Sydney", [660, 600], [(93, 960), (275, 960)]),
    Zone::new("Australia/Lord_Howe", [660, 630], [(93, 900), (275, 930)]),
];

impl Zone {
    /// Creates a zone. The offsets are in minutes. Each clock change is given as a number of days
    /// and minutes after [`NEW_YEAR`].
    const fn new(name: &'static str, offsets: [i64; 2], changes: [(i64, i64); 2]) -> Zone {
        let [first, second] = changes;
        Zone {
            name,
            january: offsets[0] * MINUTE,
            july: offsets[1] * MINUTE,
            changes: [
                NEW_YEAR + first.0 * DAY + first.1 * MINUTE,
                NEW_YEAR + second.0 * DAY + second.1 * MINUTE,
            ],
        }
    }

    pub(super) fn offset(self, at: i64) -> i64 {
        match (self.changes[0]..self.changes[1]).contains(&at) {
            true => self.july,
            false => self.january,
        }
    }

    /// The instants at which the zone's clock shows a local time.
    pub(super) fn instants(self, local: i64) -> impl Iterator<Item = i64> {
        let instants = [local - self.january, local - self.july].into_iter();
        instants.filter(move |at| at + self.offset(*at) == local)
    }

    /// Converts a local time to an instant. An ambiguous time resolves to its first occurrence, and
    /// a skipped time moves forward by the gap.
    pub(super) fn instant(self, local: i64) -> i64 {
        let shown = self.instants(local).min();
        shown.unwrap_or(local - self.january.min(self.july))
    }
}

/// The interval between two scheduled times.
#[derive(Clone, Copy, Debug)]
pub(super) enum Period {
    /// A number of milliseconds of elapsed time.
    Real(i64),
    /// A number of calendar days in the zone.
    Days(i64),
    /// One calendar month in the zone.
    Month,
}

/// The scheduled times of one schedule.
#[derive(Clone, Copy, Debug)]
pub(super) struct Series {
    pub(super) zone: Zone,
    /// The first scheduled time. With [`Period::Month`], its local time is in January 2026.
    pub(super) start: i64,
    pub(super) period: Period,
    /// The number of scheduled times, or `None` for no limit.
    pub(super) count: Option<u64>,
}

impl Series {
    pub(super) fn local_start(self) -> i64 {
        self.start + self.zone.january
    }

    pub(super) fn nth(self, index: u64) -> Option<i64> {
        if self.count.is_some_and(|count| index >= count) {
            return None;
        }
        let days = match self.period {
            Period::Real(millis) => return Some(self.start + millis * index.cast_signed()),
            Period::Days(days) => days * index.cast_signed(),
            Period::Month => {
                let day = (self.local_start() - NEW_YEAR) / DAY;
                let mut lengths = MONTH_DAYS.into_iter().cycle();
                let before: i64 = lengths.by_ref().take(index as usize).sum();
                before + day.min(lengths.next()? - 1) - day
            }
        };
        Some(self.zone.instant(self.local_start() + days * DAY))
    }

    pub(super) fn index_of(self, due: i64) -> Option<u64> {
        let usual = match self.period {
            Period::Real(millis) => millis,
            Period::Days(days) => days * DAY,
            Period::Month => 365 * DAY / 12,
        };
        let rounded = u64::try_from((due - self.start + usual / 2) / usual).ok()?;
        (self.nth(rounded) == Some(due)).then_some(rounded)
    }
}
