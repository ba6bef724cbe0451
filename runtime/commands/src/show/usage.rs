//! The lines of `tepui apps APP` that say what the app uses.

use super::Facts;
use super::schedulers::Scheduler;
use crate::session::Session;
use crate::text::{cpus, mib};
use tepui_usage_history::AppUsage;

/// Adds an app's current usage, its restarts, and advice on its requests. Adds nothing if they are
/// not available: the rest is still worth showing.
pub fn add(session: &mut Session<'_, '_>, of: &Scheduler, id: &str, facts: &mut Facts) {
    let Ok(usage) = session.view::<AppUsage>(&of.path("usage", id)) else {
        return;
    };
    for (name, text) in lines(&usage) {
        facts.add(name, text);
    }
}

fn lines(usage: &AppUsage) -> Vec<(&'static str, String)> {
    let milli = |amount: f32| (f64::from(amount) * 1e3).round() as i64;
    let current = usage.current;
    let describe = |format: fn(i64) -> String, mean: f32, max: Option<f32>, requested: f32| {
        let mut text = format!("{} of {}", format(milli(mean)), format(milli(requested)));
        if let Some(max) = max
            && current.instances > Some(1.0)
        {
            text += &format!(" on average, at most {}", format(milli(max)));
        }
        text
    };
    let mut lines = Vec::new();
    if let Some(mean) = current.cpus {
        let text = describe(cpus, mean, current.cpus_max, usage.requested.cpus);
        lines.push(("CPU used", text));
    }
    if let Some(mean) = current.mem {
        let text = describe(mib, mean, current.mem_max, usage.requested.mem);
        lines.push(("memory used", text));
    }
    if let Some(rate) = current.requests {
        lines.push(("requests", format!("{rate:.1} per second")));
    }
    if usage.restarts_last_day > 0 {
        let count = usage.restarts_last_day;
        lines.push(("restarts", format!("{count} in the last day")));
    }
    let mismatches = usage.verdicts.iter().filter(|one| one.is_mismatch());
    lines.extend(mismatches.map(|one| ("advice", one.text.clone())));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn usage_is_shown_beside_the_request_and_only_mismatches_get_advice() {
        let usage = json!({
            "requested": { "cpus": 1, "mem": 512 },
            "current": { "instances": 2, "cpus": 0.25, "cpus_max": 0.5, "requests": 3.12 },
            "restarts_last_day": 4,
            "verdicts": [
                { "resource": "cpus", "fit": "too_little_data", "text": "Wait." },
                { "resource": "mem", "fit": "too_low", "text": "Raise it." },
            ],
        });
        let shown = lines(&serde_json::from_value(usage).unwrap());
        let shown = Vec::from_iter(shown.iter().map(|(name, text)| format!("{name}: {text}")));
        let expected = [
            "CPU used: 0.25 of 1 on average, at most 0.5",
            "requests: 3.1 per second",
            "restarts: 4 in the last day",
            "advice: Raise it.",
        ];
        assert_eq!(shown, expected);
        assert_eq!(lines(&AppUsage::default()), []);
    }
}
