//! Amounts of CPUs, memory and disk that are written with a unit.

use super::{Expanded, shown};
use crate::marathon::PROBLEMS_MAX;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::Value;
use tepui_apps::Problem;

/// A `mem` without a unit that reaches this number, 16 TiB, was probably meant as bytes.
const BYTES_LIKELY: f64 = (1 << 24) as f64;

/// What an amount measures.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Cpus,
    Mib,
    /// MiB, rounded up to a whole number.
    WholeMib,
}

impl Unit {
    /// How many CPUs or MiB a suffix stands for. `M`, `MB` and `Mi` all mean MiB, as they do in
    /// Docker and in the output of Tepui's commands.
    fn factor(self, suffix: &str) -> Option<f64> {
        if self == Unit::Cpus {
            return (suffix == "m").then_some(0.001);
        }
        let suffix = suffix.to_ascii_lowercase();
        let (prefix, rest) = suffix.split_at_checked(1)?;
        if !["", "b", "i", "ib"].contains(&rest) {
            return None;
        }
        match prefix {
            "k" => Some(1.0 / 1024.0),
            "m" => Some(1.0),
            "g" => Some(1024.0),
            "t" => Some(1024.0 * 1024.0),
            _ => None,
        }
    }

    fn parse(self, text: &str) -> Option<f64> {
        let text = text.trim();
        let amount = match text.parse::<f64>() {
            Ok(amount) => amount,
            Err(_) => {
                let end = text.find(|c: char| !c.is_ascii_digit() && c != '.')?;
                let (number, suffix) = text.split_at(end);
                let amount = number.parse::<f64>().ok()? * self.factor(suffix.trim_start())?;
                // Resources are counted in thousandths.
                libm::round(amount * 1e3) / 1e3
            }
        };
        amount.is_finite().then_some(amount)
    }

    /// Reads an amount as a plain number. The error says what is wrong, and how to write it.
    pub(super) fn read(self, value: &Value) -> Result<Value, String> {
        let text = value.as_str().unwrap_or_default();
        let Some(mut amount) = value.as_f64().or_else(|| self.parse(text)) else {
            let cause = if text.contains(',') {
                "has a comma, which may separate decimals or thousands"
            } else if text.starts_with(['$', '<', '{']) {
                "is a placeholder of a template that is not filled in"
            } else {
                "is invalid"
            };
            let form = match self {
                Unit::Cpus => "a number of CPUs such as 0.5, or thousandths such as 500m",
                _ => "a size such as 512Mi or 1.5Gi, or a number of MiB",
            };
            return Err(format!("{} {cause}: write {form}", shown(value)));
        };
        if self == Unit::WholeMib {
            amount = libm::ceil(amount);
        }
        let is_whole = amount % 1.0 == 0.0 && (0.0..1e15).contains(&amount);
        Ok(if is_whole {
            Value::from(amount as u64)
        } else {
            Value::from(amount)
        })
    }
}

impl Expanded {
    /// Converts `cpus`, `mem` and `disk` in the object at `path`.
    pub(super) fn resources(&mut self, path: &str) {
        self.amount(&format!("{path}/cpus"), Unit::Cpus);
        self.warn_of_bytes(&format!("{path}/mem"));
        self.amount(&format!("{path}/mem"), Unit::Mib);
        self.amount(&format!("{path}/disk"), Unit::Mib);
    }

    /// Converts the sizes of the persistent volumes in the list at `path`.
    pub(super) fn volume_sizes(&mut self, path: &str) {
        for index in 0..self.count(path) {
            for key in ["size", "maxSize"] {
                self.amount(&format!("{path}({index})/persistent/{key}"), Unit::WholeMib);
            }
        }
    }

    /// The length of the list at `path`.
    pub(super) fn count(&self, path: &str) -> usize {
        let list = self.definition.pointer(path).and_then(Value::as_array);
        list.map_or(0, Vec::len)
    }

    /// Warns if the memory at `path` looks like a number of bytes, as Kubernetes and Docker
    /// take it.
    fn warn_of_bytes(&mut self, path: &str) {
        let Some(value) = self.definition.pointer(&pointer(path)) else {
            return;
        };
        let quoted = || value.as_str()?.trim().parse().ok();
        let number: Option<f64> = value.as_f64().or_else(quoted);
        if let Some(number) = number.filter(|number| (BYTES_LIKELY..1e18).contains(number))
            && self.unlikely.len() < PROBLEMS_MAX
        {
            let meant = libm::ceil(number / f64::from(1 << 20));
            let message = format!("{number} is read as MiB, not as bytes. Did you mean {meant}Mi?");
            self.unlikely.push(Problem::new(path, message));
        }
    }

    /// Converts the value at `path` if it is a string.
    fn amount(&mut self, path: &str, unit: Unit) {
        let Some(value) = self.definition.pointer_mut(&pointer(path)) else {
            return;
        };
        let Some(text) = value.as_str() else {
            return;
        };
        let is_unlimited =
            path.contains("/resourceLimits/") && text.eq_ignore_ascii_case("unlimited");
        if text.is_empty() || is_unlimited {
            return;
        }
        match unit.read(value) {
            Ok(number) => *value = number,
            Err(_) if self.bad_amounts.len() >= PROBLEMS_MAX => {}
            Err(why) => self.bad_amounts.push(Problem::new(path, why)),
        }
    }
}

/// Converts a path to a JSON pointer: `/volumes(0)/size` becomes `/volumes/0/size`.
pub(super) fn pointer(path: &str) -> String {
    path.replace('(', "/").replace(')', "")
}
