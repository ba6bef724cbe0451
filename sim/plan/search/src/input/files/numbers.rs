//! Parses numbers in the formats of spreadsheets: `1,024.5`, `1.024,5`, `1 024`.

use super::grid::Separator::{self, Sign};
use std::borrow::Cow;

/// Converts a number to the form with a decimal point and without thousands separators. A string
/// that is not a number remains unchanged. `columns` is the list's cell separator, which helps to
/// tell the number format.
///
/// # Errors
/// If the number is ambiguous: `1.024` can be 1024 or a little more than 1.
pub(super) fn plain(text: &str, columns: Separator) -> Result<Cow<'_, str>, String> {
    let is_space = |c: char| matches!(c, ' ' | '\'' | '\u{a0}' | '\u{202f}');
    let text: Cow<'_, str> = match text.contains(is_space) {
        true => Cow::Owned(text.replace(is_space, "")),
        false => Cow::Borrowed(text),
    };
    let last = |sign: char| text.rfind(sign);
    match (last(','), last('.')) {
        (None, None) => Ok(text),
        (Some(comma), Some(point)) => {
            let (thousands, decimal) = if comma > point {
                (".", ",")
            } else {
                (",", ".")
            };
            let text = text.replace(thousands, "").replace(decimal, ".");
            Ok(Cow::Owned(text))
        }
        (Some(_), None) => {
            let is_usual = columns == Sign(b',');
            one_sign(text, ',', is_usual)
        }
        (None, Some(_)) => match columns {
            Sign(b';') => one_sign(text, '.', false),
            _ => Ok(text),
        },
    }
}

/// Converts a number whose only separator is `sign`, a comma or a point. A number such as `1,024`
/// is ambiguous: if `thousands` is set, the sign is read as a thousands separator, and otherwise
/// this fails. Callers set it for commas in comma-separated lists, which write decimals with a
/// point.
fn one_sign(text: Cow<'_, str>, sign: char, thousands: bool) -> Result<Cow<'_, str>, String> {
    let mut groups = text.split(sign);
    let first = groups.next().unwrap_or_default();
    let rest: Vec<&str> = groups.collect();
    let may_be_thousands =
        (1..=3).contains(&first.len()) && first != "0" && rest.iter().all(|group| group.len() == 3);
    let joined = || [&[first], rest.as_slice()].concat().concat();
    match rest.len() {
        1 if may_be_thousands && !thousands => Err(format!(
            "'{text}' may be {} or {first}.{}: write one of these",
            joined(),
            rest[0]
        )),
        1 if !may_be_thousands => Ok(Cow::Owned(format!("{first}.{}", rest[0]))),
        _ if may_be_thousands => Ok(Cow::Owned(joined())),
        _ => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_spreadsheets_are_understood_or_questioned() {
        for (text, columns, number) in [
            ("64", b',', "64"),
            ("0.125", b';', "0.125"),
            ("0,125", b';', "0.125"),
            ("2,5", b';', "2.5"),
            ("2,5", b',', "2.5"),
            ("1.024", b',', "1.024"),
            ("1,024", b',', "1024"),
            ("1,024.5", b'\t', "1024.5"),
            ("1.024,5", b';', "1024.5"),
            ("1.048.576", b';', "1048576"),
            ("1 024", b';', "1024"),
            ("many", b';', "many"),
        ] {
            assert_eq!(plain(text, Sign(columns)).as_deref(), Ok(number), "{text}");
        }
        let said = plain("1.024", Sign(b';')).unwrap_err();
        assert_eq!(said, "'1.024' may be 1024 or 1.024: write one of these");
    }
}
