//! Simple date arithmetic for dates from 2026 on. A date is represented by the number of months
//! since January 2026 and the day of the month.

use crate::jobs::series::{DAY, NEW_YEAR};

#[derive(Clone, Copy, Debug)]
pub(super) struct Date {
    /// Months since January 2026.
    months: i64,
    /// The day of the month, starting at 1.
    pub day: i64,
}

/// The number of days in the month that is `months` months after January 2026. Correct until the
/// year 2099.
fn length_of(months: i64) -> i64 {
    match months % 12 + 1 {
        2 if (2026 + months / 12) % 4 == 0 => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

impl Date {
    /// The calendar date on which the local timestamp `local` falls.
    pub fn of(local: i64) -> Date {
        let mut months = 0;
        let mut days = (local - NEW_YEAR) / DAY;
        while days >= length_of(months) {
            days -= length_of(months);
            months += 1;
        }
        let day = days + 1;
        Date { months, day }
    }

    pub fn midnight(self) -> i64 {
        let before: i64 = (0..self.months).map(length_of).sum();
        NEW_YEAR + (before + self.day - 1) * DAY
    }

    pub fn year(self) -> i64 {
        2026 + self.months / 12
    }

    pub fn month(self) -> i64 {
        self.months % 12 + 1
    }

    /// The day of the week, where Sunday is 0.
    pub fn weekday(self) -> i64 {
        // 1 January 1970 was a Thursday.
        (self.midnight() / DAY + 4) % 7
    }

    /// Adds `count` months. If the day does not exist in the target month, the result is the last
    /// day of that month.
    pub fn months_later(self, count: i64) -> Date {
        let months = self.months + count;
        let day = self.day.min(length_of(months));
        Date { months, day }
    }
}
