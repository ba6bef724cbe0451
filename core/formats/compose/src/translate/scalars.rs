//! What a program gets under Compose for a value without quotes, which YAML gives a type.

use std::ops::RangeInclusive;

/// `None` if Compose reads `text` as a string.
pub(super) fn as_compose_writes(text: &str) -> Option<String> {
    if matches!(text, "True" | "TRUE" | "False" | "FALSE") {
        return Some(text.to_ascii_lowercase());
    }
    number(text).or_else(|| timestamp(text))
}

fn number(text: &str) -> Option<String> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return None;
    }
    let plain = text.replace('_', "");
    let digits = plain.trim_start_matches(['+', '-']);
    let (radix, body) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, digits),
        _ => (10, digits),
    };
    if let Ok(number) = u64::from_str_radix(body, radix)
        && plain.len() <= digits.len() + 1
    {
        let sign = if plain.starts_with('-') && number != 0 {
            "-"
        } else {
            ""
        };
        return Some(format!("{sign}{number}"));
    }
    let number: f64 = plain
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite())?;
    let scientific = format!("{number:e}");
    let (mantissa, exponent) = scientific.split_once('e')?;
    Some(match exponent.parse::<i32>().ok()? {
        -4..6 => number.to_string(),
        exponent => format!("{mantissa}e{exponent:+03}"),
    })
}

/// Rewrites `2024-1-5`, `2024-01-05 10:11:12.5` or `2024-01-05T10:11:12+02:00` as Go prints a time.
fn timestamp(text: &str) -> Option<String> {
    let (date, time, zone) = if let Some((date, rest)) = text.split_once(['T', 't']) {
        let (time, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
        (date, time, zone)
    } else {
        let (date, time) = text.split_once(' ').unwrap_or((text, "0:0:0"));
        (date, time, "Z")
    };
    Some(format!(
        "{} {} {}",
        calendar_date(date)?,
        time_of_day(time)?,
        time_zone(zone)?
    ))
}

fn calendar_date(text: &str) -> Option<String> {
    let [year, month, day] = Vec::from_iter(text.split('-'))[..] else {
        return None;
    };
    let year = field(year, 4..=4, 0..=9999)?;
    let month = field(month, 1..=2, 1..=12)?;
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let days = match month {
        2 if is_leap => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    let day = field(day, 1..=2, 1..=days)?;
    Some(format!("{year:04}-{month:02}-{day:02}"))
}

fn time_of_day(text: &str) -> Option<String> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let [hour, minute, second] = Vec::from_iter(whole.split(':'))[..] else {
        return None;
    };
    if !is_digits(fraction) {
        return None;
    }
    let hour = field(hour, 1..=2, 0..=23)?;
    let minute = field(minute, 1..=2, 0..=59)?;
    let second = field(second, 1..=2, 0..=59)?;
    let fraction = format!(".{fraction:.9}");
    let fraction = fraction.trim_end_matches(['0', '.']);
    Some(format!("{hour:02}:{minute:02}:{second:02}{fraction}"))
}

fn time_zone(text: &str) -> Option<String> {
    if matches!(text, "Z" | "+00:00" | "-00:00") {
        return Some("+0000 UTC".into());
    }
    let (hours, minutes) = text.strip_prefix(['+', '-'])?.split_once(':')?;
    field(hours, 2..=2, 0..=24)?;
    field(minutes, 2..=2, 0..=60)?;
    let offset = text.replace(':', "");
    Some(format!("{offset} {offset}"))
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn field(text: &str, digits: RangeInclusive<usize>, range: RangeInclusive<u32>) -> Option<u32> {
    let number = text.parse().ok()?;
    (is_digits(text) && digits.contains(&text.len()) && range.contains(&number)).then_some(number)
}
