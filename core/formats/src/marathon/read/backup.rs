//! Reads `backup`, from its key or from the label that stands for it.

use super::{Field, from_label};
use core::time::Duration;
use tepui_apps::{App, BackupPolicy, CalendarRetention, RestoreTest};

/// The label that contains `backup` as JSON, for clients that fail on unknown keys.
pub const BACKUP_LABEL: &str = "TEPUI_BACKUP";

/// The periods that have a name, in seconds.
pub const NAMED_PERIODS: [(&str, u64); 3] =
    [("hourly", 3600), ("daily", 86_400), ("weekly", 604_800)];
/// The units of other periods, in seconds, the largest first.
pub const PERIOD_UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

const KEYS: [&str; 5] = ["every", "at", "keep", "command", "timeoutSeconds"];
const CALENDAR_KEYS: [&str; 3] = ["keepDaily", "keepWeekly", "keepMonthly"];
const RESTORE_KEYS: [&str; 2] = ["restoreCommand", "test"];

/// Overwrites the setting of `app` if it is given. Call this after its labels were read.
pub fn apply(json: &Field<'_>, app: &mut App) {
    let label = app.labels.remove(BACKUP_LABEL);
    let given = json.at("backup");
    if !given.is_missing() {
        app.backup = policy(&given);
    } else if let Some(text) = label {
        app.backup = from_label(json, "backup", &text, policy).flatten();
    }
}

fn policy(json: &Field<'_>) -> Option<BackupPolicy> {
    policy_with(json, &[])
}

/// Reads the setting, which may have further keys that the caller reads.
pub fn policy_with(json: &Field<'_>, others: &[&str]) -> Option<BackupPolicy> {
    if json.is_empty() || *json.value() == false || *json.value() == "none" {
        return None;
    }
    if json.value().is_string() {
        return period(json).map(BackupPolicy::every);
    }
    if !json.value().is_object() {
        json.invalid("must be a period such as daily, an object with `every`, or none");
        return None;
    }
    json.refuse_unknown(&[&KEYS[..], &CALENDAR_KEYS, &RESTORE_KEYS, others].concat());
    let timeout = json.at("timeoutSeconds").seconds();
    let [daily, weekly, monthly] = CALENDAR_KEYS.map(|key| json.at(key).count().unwrap_or(0));
    Some(BackupPolicy {
        calendar: CalendarRetention {
            daily,
            weekly,
            monthly,
        },
        at: time_of_day(&json.at("at")).unwrap_or_default(),
        keep: json.at("keep").count().unwrap_or(BackupPolicy::KEEP),
        command: json.at("command").string(),
        restore_command: json.at("restoreCommand").string(),
        test: test(&json.at("test")),
        timeout: timeout.unwrap_or(BackupPolicy::TIMEOUT),
        every: period(&json.at("every").required())?,
    })
}

fn test(json: &Field<'_>) -> Option<RestoreTest> {
    if json.is_missing() {
        return None;
    }
    if !json.value().is_object() {
        json.invalid("must have a command, as in {every: weekly, command: ./check}");
        return None;
    }
    json.refuse_unknown(&["every", "command"]);
    Some(RestoreTest {
        every: period(&json.at("every")).unwrap_or(RestoreTest::EVERY),
        command: json.at("command").required().string()?,
    })
}

fn period(json: &Field<'_>) -> Option<Duration> {
    let seconds = period_seconds(&json.string()?.trim().to_ascii_lowercase());
    if seconds.is_none() {
        json.invalid("must be hourly, daily, weekly, or a period such as 30m, 6h or 2d");
    }
    seconds.map(Duration::from_secs)
}

fn period_seconds(text: &str) -> Option<u64> {
    if let Some((_, seconds)) = NAMED_PERIODS.iter().find(|(name, _)| *name == text) {
        return Some(*seconds);
    }
    PERIOD_UNITS.iter().find_map(|(unit, seconds)| {
        let count: u32 = text.strip_suffix(unit)?.trim_end().parse().ok()?;
        Some(u64::from(count) * seconds)
    })
}

fn time_of_day(json: &Field<'_>) -> Option<Duration> {
    let text = json.string()?;
    let parts = text.split_once(':');
    match parts.map(|(hours, minutes)| (hours.parse::<u64>(), minutes.parse::<u64>())) {
        Some((Ok(hours @ 0..24), Ok(minutes @ 0..60))) => {
            Some(Duration::from_secs(hours * 3600 + minutes * 60))
        }
        _ => {
            json.invalid("must be a time of day in UTC, such as \"03:30\"");
            None
        }
    }
}
