//! Writes `backup`.

use super::{Number, Object};
use crate::marathon::read::{NAMED_PERIODS, PERIOD_UNITS};
use alloc::format;
use alloc::string::String;
use tepui_apps::BackupPolicy;

pub fn policy(json: &mut Object<'_>, policy: &BackupPolicy) {
    json.put("every", period(policy.every.as_secs()));
    let minutes = policy.at.as_secs() / 60;
    if minutes > 0 {
        json.put("at", format!("{:02}:{:02}", minutes / 60, minutes % 60));
    }
    json.put("keep", policy.keep);
    for (key, count) in [
        ("keepDaily", policy.calendar.daily),
        ("keepWeekly", policy.calendar.weekly),
        ("keepMonthly", policy.calendar.monthly),
    ] {
        json.put_some(key, Some(count).filter(|count| *count > 0));
    }
    json.put_some("command", policy.command.as_ref());
    json.put_some("restoreCommand", policy.restore_command.as_ref());
    if let Some(test) = &policy.test {
        json.object("test", |json| {
            json.put("every", period(test.every.as_secs()));
            json.put("command", &test.command);
        });
    }
    if policy.timeout != BackupPolicy::TIMEOUT {
        json.put("timeoutSeconds", Number::seconds(policy.timeout));
    }
}

fn period(seconds: u64) -> String {
    if let Some((name, _)) = NAMED_PERIODS.iter().find(|(_, length)| *length == seconds) {
        return String::from(*name);
    }
    let mut units = PERIOD_UNITS.into_iter();
    let fitting = units.find(|(_, length)| seconds.is_multiple_of(*length));
    let (unit, length) = fitting.unwrap_or(("s", 1));
    format!("{}{unit}", seconds / length)
}
