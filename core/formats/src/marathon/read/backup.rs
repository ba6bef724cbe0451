//! Reads `backup`, from its key or from the label that stands for it.

use super::{Field, from_label};
use alloc::format;
use core::time::Duration;
use serde_json::Value;
use tepui_services::{App, BackupPolicy, CalendarRetention, RestoreTest};

/// The label that contains `backup` as JSON, for clients that fail on unknown keys.
pub const BACKUP_LABEL: &str = "TEPUI_BACKUP";

/// The periods that have a name, in seconds.
pub const NAMED_PERIODS: [(&str, u64); 3] =
    [("hourly", 3600), ("daily", 86_400), ("weekly", 604_800)];
/// The units of other periods, in seconds, the largest first.
pub const PERIOD_UNITS: [(&str, u64); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

const KEYS: [&str; 5] = ["every", "at", "keep", "command", "timeoutSeconds"];
/// On their own, these do not make `backup` a setting, because release 0.3.0 ignored it then.
const CALENDAR_KEYS: [&str; 3] = ["keepDaily", "keepWeekly", "keepMonthly"];
/// The same holds for these.
const RESTORE_KEYS: [&str; 2] = ["restoreCommand", "test"];

/// Overwrites the setting of `app` if it is given. Call this after its labels were read.
pub fn apply(json: &Field<'_>, app: &mut App) {
    let label = app.labels.remove(BACKUP_LABEL);
    let given = json.at("backup");
    let is_setting = match given.value() {
        // Releases before 0.3.0 ignored this key, so it may name a place for another program.
        Value::String(text) if text.contains('/') => json.defaults().has_0_4(),
        Value::String(_) | Value::Bool(false) => true,
        Value::Object(all) => all.is_empty() || KEYS.iter().any(|key| all.contains_key(*key)),
        _ => false,
    };
    if is_setting {
        app.backup = policy(&given);
        return;
    }
    // Only give a hint: unknown keys are accepted, so this key may be meant for another program.
    if !given.is_missing() {
        let text = "backup is ignored, and NO backups are made: write `backup: daily`, or an \
                    object with `every`";
        json.hint(&app.id, text);
    }
    if let Some(text) = label {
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
    refuse_unknown(
        json,
        &[&KEYS[..], &CALENDAR_KEYS, &RESTORE_KEYS, others].concat(),
    );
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

fn refuse_unknown(json: &Field<'_>, known: &[&str]) {
    for (key, field) in json.entries() {
        if !known.contains(&key) {
            field.invalid(format!("is unknown: use {}", known.join(", ")));
        }
    }
}

fn test(json: &Field<'_>) -> Option<RestoreTest> {
    if json.is_missing() {
        return None;
    }
    if !json.value().is_object() {
        json.invalid("must have a command, as in {every: weekly, command: ./check}");
        return None;
    }
    refuse_unknown(json, &["every", "command"]);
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

#[test]
fn only_an_older_cluster_ignores_a_place_for_backups() {
    use tepui_workload::Defaults;
    for (defaults, value, is_accepted) in [
        (Defaults::V0_3, "s3://bucket/db", true),
        (Defaults::V0_3, "dayly", false),
        (Defaults::V0_4, "s3://bucket/db", false),
    ] {
        let problems = super::Problems::with(defaults);
        let mut app = App::new(tepui_services::PathId::root());
        let keys = serde_json::json!({ "backup": value });
        apply(&problems.root(&keys), &mut app);
        assert_eq!(app.backup, None);
        assert_eq!(problems.or(()).is_ok(), is_accepted, "{value}");
    }
}
