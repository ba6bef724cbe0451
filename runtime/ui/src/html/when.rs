use super::Plain;
use askama::filters::Safe;
use std::fmt;
use tepui_api::time::{DAY, Moment, span};

/// A time that a page can show relative to the present. When its element gets the focus, a script
/// shows the exact time in the user's time zone.
#[derive(Clone, Copy, Debug)]
pub struct When {
    at: Moment,
    now: Moment,
    is_relative: bool,
}

/// Formats the time elapsed since `at`, as in `4 min`.
pub fn ago(at: impl Plain<Moment>, now: impl Plain<Moment>) -> Safe<When> {
    Safe(When {
        at: at.plain(),
        now: now.plain(),
        is_relative: true,
    })
}

/// Formats how long something has lasted since `at`: as a duration (`for 4 min`) if that is less
/// than a day, and otherwise as a date (`since 9 Dec 14:06`).
pub fn since(at: impl Plain<Moment>, now: impl Plain<Moment>) -> Safe<String> {
    let at = at.plain();
    let now = now.plain();
    let word = if at <= now && now.since(at) < DAY {
        "for"
    } else {
        "since"
    };
    Safe(format!("{word} {}", ago(at, now).0))
}

/// As in `14:06`: a time of day in UTC, with the date if that is not today's.
pub fn moment(at: impl Plain<Moment>, now: impl Plain<Moment>) -> Safe<When> {
    Safe(When {
        at: at.plain(),
        now: now.plain(),
        is_relative: false,
    })
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let When {
            at,
            now,
            is_relative,
        } = *self;
        let is_recent = is_relative && at <= now;
        let form = if is_recent { "ago" } else { "at" };
        let text = if is_recent {
            span(now.since(at))
        } else {
            at.near(now)
        };
        write!(
            f,
            r#"<time datetime="{at}" data-form="{form}" title="{at}">{text}</time>"#
        )
    }
}

/// Renders a time of day with seconds, as in `14:06:41`. Use this for events that follow one
/// another quickly.
pub fn exact(at: impl Plain<Moment>) -> Safe<String> {
    let at = at.plain();
    Safe(format!(
        r#"<time datetime="{at}" data-form="exact" title="{at}">{}</time>"#,
        at.clock()
    ))
}

/// How long ago something happened, or how soon it will, in words: `4 min ago`, `in 6 days`.
pub fn away(at: impl Plain<Moment>, now: impl Plain<Moment>) -> String {
    let at = at.plain();
    let now = now.plain();
    if at > now {
        format!("in {}", span(at.since(now)))
    } else {
        format!("{} ago", span(now.since(at)))
    }
}
