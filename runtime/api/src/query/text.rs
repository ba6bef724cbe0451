use std::cmp::Ordering;
pub use tepui_core::words::start;

/// Only this many bytes of a string are compared or searched, so that a huge name cannot slow down
/// a list.
pub const BYTES: usize = 1024;

/// Whether `text` contains `part`, which must be in lower case. Ignores the case of ASCII letters.
#[must_use]
pub fn contains(text: &str, part: &str) -> bool {
    let text = &text.as_bytes()[..text.len().min(BYTES)];
    let part = part.as_bytes();
    let Some((first, rest)) = part.split_first() else {
        return true;
    };
    let starts = text.len().saturating_sub(rest.len());
    let upper = first.to_ascii_uppercase();
    (0..starts).any(|at| {
        (text[at] == *first || text[at] == upper)
            && text[at + 1..at + part.len()].eq_ignore_ascii_case(rest)
    })
}

/// Compares strings in natural order, ignoring case: `cart.9` sorts before `cart.10`.
#[must_use]
pub fn natural(left: &str, right: &str) -> Ordering {
    let mut left = left.as_bytes();
    let mut right = right.as_bytes();
    loop {
        let digits_left = digits(left);
        let digits_right = digits(right);
        if digits_left > 0 && digits_right > 0 {
            let numbers = (
                trimmed(&left[..digits_left]),
                trimmed(&right[..digits_right]),
            );
            let order = numbers
                .0
                .len()
                .cmp(&numbers.1.len())
                .then(numbers.0.cmp(numbers.1));
            if order.is_ne() {
                return order;
            }
            (left, right) = (&left[digits_left..], &right[digits_right..]);
            continue;
        }
        match (left.split_first(), right.split_first()) {
            (Some((a, rest_left)), Some((b, rest_right))) => {
                let order = a.to_ascii_lowercase().cmp(&b.to_ascii_lowercase());
                if order.is_ne() {
                    return order;
                }
                (left, right) = (rest_left, rest_right);
            }
            (a, b) => return a.is_some().cmp(&b.is_some()),
        }
    }
}

fn digits(text: &[u8]) -> usize {
    text.iter().take_while(|byte| byte.is_ascii_digit()).count()
}

/// Strips a number's leading zeros.
fn trimmed(digits: &[u8]) -> &[u8] {
    let zeros = digits.iter().take_while(|digit| **digit == b'0').count();
    &digits[zeros..]
}
