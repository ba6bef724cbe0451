//! Random cron lines, and their scheduled times by the rules of crontab(5).

use super::dates::Date;
use super::{HORIZON, LISTED_MAX, Listing};
use crate::jobs::draw::pick;
use crate::jobs::series::{DAY, HOUR, MINUTE, Zone};
use std::collections::BTreeSet;
use tepui_core::rng::Rng;

const MONTHS: [&str; 12] = [
    "JAN", "feb", "Mar", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];
const WEEKDAYS: [&str; 7] = ["SUN", "mon", "Tue", "WED", "THU", "FRI", "SAT"];

/// The cron shorthands, each with the five fields that it stands for.
const SHORT_FORMS: [(&str, [&str; 5]); 7] = [
    ("@hourly", ["0", "*", "*", "*", "*"]),
    ("@daily", ["0", "0", "*", "*", "*"]),
    ("@midnight", ["0", "0", "*", "*", "*"]),
    ("@weekly", ["0", "0", "*", "*", "0"]),
    ("@monthly", ["0", "0", "1", "*", "*"]),
    ("@yearly", ["0", "0", "1", "1", "*"]),
    ("@annually", ["0", "0", "1", "1", "*"]),
];

struct Field {
    text: String,
    values: BTreeSet<i64>,
}

impl Field {
    /// Builds a cron field from `text`, which is `*` or a number.
    fn plain(text: &str) -> Field {
        let values = match text.parse() {
            Ok(value) => BTreeSet::from([value]),
            Err(_) => (0..60).collect(),
        };
        let text = text.to_owned();
        Field { text, values }
    }

    /// Generates a random field of a cron expression, with values from `min` to `max`. `names` are
    /// the names of those values, in order from `min`.
    fn draw(rng: &mut Rng, min: i64, max: i64, names: &[&str]) -> Field {
        let mut items = Vec::new();
        let mut values = BTreeSet::new();
        for _ in 0..*pick(rng, &[1, 1, 2, 3]) {
            let mut value = |from: i64| from + rng.below((max - from + 1).unsigned_abs()) as i64;
            let first = value(min);
            let last = value(first);
            let step = 1 + rng.below(5) as usize;
            let [from, to] = [first, last].map(|value| match names.get((value - min) as usize) {
                Some(name) if rng.chance(1, 2) => (*name).to_owned(),
                _ => value.to_string(),
            });
            let (text, range, step) = match rng.below(6) {
                0 => (format!("*/{step}"), min..=max, step),
                1 => (format!("{from}-{to}"), first..=last, 1),
                2 => (format!("{from}-{to}/{step}"), first..=last, step),
                3 => (format!("{from}/{step}"), first..=max, step),
                4 if max == 7 && first > 0 => (format!("{from}-SUN"), first..=max, 1),
                _ => (from, first..=first, 1),
            };
            items.push(text);
            values.extend(range.step_by(step));
        }
        let text = items.join(",");
        Field { text, values }
    }
}

fn draw_fields(rng: &mut Rng) -> [Field; 5] {
    let mut fields = [
        Field::draw(rng, 0, 59, &[]),
        Field::draw(rng, 0, 23, &[]),
        Field::draw(rng, 1, 31, &[]),
        Field::draw(rng, 1, 12, &MONTHS),
        Field::draw(rng, 0, 7, &WEEKDAYS),
    ];
    // Prefer the hours at which daylight saving time starts or ends.
    if rng.chance(1, 2) {
        let hour = *pick(rng, &["1", "2", "3", "*"]);
        fields[1] = Field::plain(hour);
    }
    for field in &mut fields[2..] {
        if rng.chance(3, 5) {
            *field = Field::plain("*");
        }
    }
    // If the line selects only days of the month after the 28th, allow every month. Otherwise the
    // selected months might lack those days, and the line would never match.
    if fields[2].values.first() > Some(&28) {
        fields[3] = Field::plain("*");
    }
    fields
}

pub(super) fn draw(rng: &mut Rng, zone: Zone, posted: i64) -> Listing {
    let mut fields = draw_fields(rng);
    let mut text = fields.each_ref().map(|field| &*field.text).join(" ");
    if rng.chance(1, 8) {
        let (short, line) = *pick(rng, &SHORT_FORMS);
        (text, fields) = (short.to_owned(), line.map(Field::plain));
    }
    let [minutes, hours, days, months, weekdays] = &fields;
    let is_either_enough = !days.text.starts_with('*') && !weekdays.text.starts_with('*');
    let is_every_hour = hours.values.range(..24).count() == 24;
    let mut times = BTreeSet::new();
    let mut midnight = posted / DAY * DAY - 2 * DAY;
    while midnight < HORIZON && times.len() < LISTED_MAX {
        midnight += DAY;
        let date = Date::of(midnight);
        let is_day = days.values.contains(&date.day);
        let is_weekday = weekdays.values.iter().any(|day| day % 7 == date.weekday());
        let matches = match is_either_enough {
            true => is_day || is_weekday,
            false => is_day && is_weekday,
        };
        if !matches || !months.values.contains(&date.month()) {
            continue;
        }
        for hour in hours.values.range(..24) {
            for minute in &minutes.values {
                let local = midnight + hour * HOUR + minute * MINUTE;
                times.insert(zone.instant(local));
                if is_every_hour {
                    times.extend(zone.instants(local));
                }
            }
        }
    }
    Listing {
        text,
        times: times.split_off(&posted).into_iter().collect(),
        count: None,
    }
}
