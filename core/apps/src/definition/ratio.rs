//! `Ratio`: a non-negative factor in decimal fixed point, which avoids the rounding errors of
//! binary floating point.

use serde::{Deserialize, Serialize};

/// The internal value of 1, which gives nine decimal places.
const UNIT: u64 = 1_000_000_000;

/// A non-negative factor. It is decimal, because in binary floating point 100 x 1.15 is less than
/// 115.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Ratio(u64);

impl Ratio {
    /// The factor 0.
    pub const ZERO: Ratio = Ratio(0);
    /// The factor 1.
    pub const ONE: Ratio = Ratio(UNIT);

    /// The factor `percent` / 100.
    #[must_use]
    pub const fn percent(percent: u32) -> Ratio {
        Ratio(percent as u64 * (UNIT / 100))
    }

    /// Rounds to nine decimal places; `None` unless `value` is between 0 and one million.
    #[must_use]
    pub fn from_f64(value: f64) -> Option<Ratio> {
        let valid = (0.0..=1e6).contains(&value);
        valid.then_some(Ratio((value * UNIT as f64 + 0.5) as u64))
    }

    /// Converts the ratio to the nearest `f64`.
    #[must_use]
    pub fn to_f64(self) -> f64 {
        self.0 as f64 / UNIT as f64
    }

    /// The product with `count`, rounded up.
    #[must_use]
    pub fn ceil(self, count: u64) -> u64 {
        let product = u128::from(self.0) * u128::from(count);
        u64::try_from(product.div_ceil(u128::from(UNIT))).unwrap_or(u64::MAX)
    }

    /// The product with `count`, rounded down.
    #[must_use]
    pub fn floor(self, count: u64) -> u64 {
        let product = u128::from(self.0) * u128::from(count);
        u64::try_from(product / u128::from(UNIT)).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn products_are_exact() {
        let ratio = |value| Ratio::from_f64(value).expect("valid");
        assert_eq!(ratio(1.15).floor(100), 115);
        assert_eq!(ratio(0.07).ceil(100), 7);
        assert_eq!(ratio(0.6).ceil(3), 2);
        assert_eq!(ratio(1.15).to_f64(), 1.15);
        for bad in [-0.1, f64::NAN, f64::INFINITY] {
            assert_eq!(Ratio::from_f64(bad), None);
        }
    }
}
