//! Formats times, in UTC. Ages use a compact format, because most tables have an age column.

use tepui_api::time::{DAY, HOUR, MINUTE, Moment, SECOND};

/// Formats a duration in its largest unit, as in `40s`, `6m`, `3h` or `12d`.
pub fn age(millis: u64) -> String {
    match millis {
        0..MINUTE => format!("{}s", millis / SECOND),
        MINUTE..HOUR => format!("{}m", millis / MINUTE),
        // Below two days, hours are clearer than "1d".
        HOUR..172_800_000 => format!("{}h", millis / HOUR),
        _ => format!("{}d", millis / DAY),
    }
}

/// A time of day, with the date if that is not today's: `14:06`, `9 Dec 14:06`.
pub fn clock(at: Moment, now: Moment) -> String {
    at.near(now)
}

/// Like [`clock`] with seconds: `14:06:41`, `9 Dec 14:06:41`.
pub fn day_clock(at: Moment, now: Moment) -> String {
    if at.0 / DAY == now.0 / DAY {
        return at.clock();
    }
    let date = at.near(now);
    // Strip the `HH:MM` that `near` appends. A date in another year has no time, and is used as it
    // is.
    let date = date
        .split_once(':')
        .map_or(&*date, |(day, _)| &day[..day.len() - 3]);
    format!("{date} {}", at.clock())
}
