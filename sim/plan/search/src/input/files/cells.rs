//! Parses reservations, attributes and prices, which lists and YAML files write in the same way.

use crate::InvalidValue;
use crate::cluster::roles::ANY;
use crate::input::size::split_unit;
use std::collections::BTreeMap;
use std::sync::Arc;
use tepui_core::placement::{Amounts, Capacity};

/// Checks that no more is reserved than the machine has, and removes the unreserved amounts under
/// `*`.
///
/// # Errors
/// If more of a resource is reserved than the machine has.
pub fn reservations(
    by_role: BTreeMap<Arc<str>, Amounts>,
    capacity: &Capacity,
) -> Result<BTreeMap<Arc<str>, Amounts>, InvalidValue> {
    let mut reserved = by_role;
    reserved.remove(ANY);
    let mut sum = Amounts::default();
    reserved.values().for_each(|amounts| sum += *amounts);
    let all = Amounts::of_capacity(capacity);
    for (resource, amount) in sum.iter() {
        if amount > all[resource] {
            return Err(InvalidValue::OverReserved {
                resource,
                reserved: amount,
                total: all[resource],
            });
        }
    }
    Ok(reserved)
}

/// Parses attributes such as `rack=r1;zone=z1`.
///
/// # Errors
/// If a part is not an attribute.
pub(super) fn attributes(text: &str) -> Result<BTreeMap<String, String>, String> {
    let mut all = BTreeMap::new();
    for part in text.split(';').filter(|part| !part.trim().is_empty()) {
        let pair = part
            .split_once('=')
            .map(|(name, value)| (name.trim(), value.trim()));
        match pair {
            Some((name, value)) if !name.is_empty() => {
                all.insert(name.to_owned(), value.to_owned());
            }
            _ => {
                return Err(format!(
                    "'{part}' is not an attribute: write rack=r1;zone=z1"
                ));
            }
        }
    }
    Ok(all)
}

/// The number in a price such as `$0.096 hourly` or `12,50 EUR/month`. Any other string is returned
/// unchanged.
pub(super) fn without_currency(text: &str) -> &str {
    let periods = "per h hr hour hourly day daily mo month monthly yr year yearly annually";
    let is_known = |word: &str| {
        let is_code = word.len() == 3 && word.bytes().all(|byte| byte.is_ascii_uppercase());
        is_code
            || word
                .trim_start_matches("US")
                .chars()
                .all(|sign| "$€£¥₹".contains(sign))
            || periods
                .split(' ')
                .any(|period| period.eq_ignore_ascii_case(word))
    };
    let (before, number, after) = split_unit(text);
    let mut words = before.split(' ').chain(after.split([' ', '/']));
    if words.all(is_known) && !number.is_empty() {
        number
    } else {
        text
    }
}

/// Parses a price into thousandths.
///
/// # Errors
/// If the text is invalid.
pub fn price(text: &str) -> Result<i64, InvalidValue> {
    match text.parse::<f64>() {
        Ok(price) if (0.0..=1e9).contains(&price) => Ok((price * 1000.0).round() as i64),
        _ => Err(InvalidValue::Price(text.to_owned())),
    }
}
