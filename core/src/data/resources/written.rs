//! Amounts as users write them on the command line, such as `cpus=0.5,mem=2Gi`.
//!
//! Every flag that takes resources reads this form. It also accepts Mesos' separators, as in
//! `cpus:0.5;mem:2048`, and Kubernetes' names, as in `cpu=500m,memory=2Gi`.

use super::parse::ParseError;
use super::{Resources, Role};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The names whose values never contain a semicolon.
const AMOUNTS: [&str; 6] = ["cpus", "mem", "disk", "gpus", "ports", "count"];

/// One entry of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// The entry as it was written.
    pub text: &'a str,
    /// Its name, in Tepui's spelling.
    pub name: &'a str,
    /// Its value. `None` if there is neither `=` nor `:`.
    pub value: Option<&'a str>,
}

impl Part<'_> {
    /// The value as a finite number: CPUs, MiB of `mem` and `disk`, or else a plain count.
    #[must_use]
    pub fn amount(&self) -> Option<f64> {
        let value = self.value?;
        let amount = match self.name {
            "cpus" => parse_cpus(value),
            "mem" | "disk" => parse_mib(value),
            _ => value.parse().ok(),
        }?;
        amount.is_finite().then_some(amount)
    }
}

/// Translates the name of a resource in Kubernetes or Slurm.
#[must_use]
pub fn usual_name(name: &str) -> &str {
    match name {
        "cpu" => "cpus",
        "memory" => "mem",
        "gpu" | "nvidia.com/gpu" => "gpus",
        name => name,
    }
}

/// Splits a list into its entries. A list in brackets or braces stays one value.
#[must_use]
pub fn parts(mut text: &str) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    loop {
        let name_end = text.find(['=', ':', ',', ';']).unwrap_or(text.len());
        let name = usual_name(text[..name_end].trim());
        let rest = text[name_end..].strip_prefix(['=', ':']);
        let mut end = name_end;
        if let Some(rest) = rest {
            end += 1 + value_length(name, rest);
        }
        parts.push(Part {
            text: text[..end].trim(),
            name,
            value: rest.map(|_| text[name_end + 1..end].trim()),
        });
        if end == text.len() {
            return parts;
        }
        text = &text[end + 1..];
    }
}

/// The length of the value at the start of `text`, up to the next separator.
fn value_length(name: &str, text: &str) -> usize {
    let is_list = text.trim_start().starts_with(['[', '{']);
    let start = match text.find([']', '}']) {
        Some(close) if is_list => close,
        _ => 0,
    };
    // Other values, such as the regular expression of a constraint, may contain a semicolon.
    let is_amount = is_list || AMOUNTS.contains(&usual_name(name.trim_start_matches("max.")));
    let end = text[start..].find(|c| c == ',' || (c == ';' && is_amount));
    end.map_or(text.len(), |end| start + end)
}

/// Rewrites a list in Mesos' text form, which [`Resources::parse`] reads. Text in that form is
/// returned unchanged, because there `cpu` and `memory` are the names of custom resources. So is
/// text in neither form.
#[must_use]
pub fn in_mesos_form(text: &str) -> String {
    let is_valid = |text: &str| Resources::parse(text, &Role::any()).is_ok();
    if is_valid(text) {
        return String::from(text);
    }
    let mut items = Vec::new();
    for part in parts(text) {
        let name = part.name;
        match (part.amount(), part.value) {
            (Some(amount), _) => items.push(format!("{name}:{amount}")),
            (None, Some(value)) => items.push(format!("{name}:{value}")),
            (None, None) => return String::from(text),
        }
    }
    items.join(";")
}

/// Parses resources in either form.
///
/// # Errors
/// When an item is invalid.
pub fn resources(text: &str) -> Result<Resources, ParseError> {
    in_mesos_form(text).parse()
}

/// Splits `$0.096 hourly` into what stands before the number, the number, and its unit.
#[must_use]
pub fn split_unit(text: &str) -> (&str, &str, &str) {
    let start = text.find(|c: char| c.is_ascii_digit() || "+-.".contains(c));
    let (before, rest) = text.split_at(start.unwrap_or(text.len()));
    let is_in_number = |c: char| c.is_ascii_digit() || c.is_whitespace() || "+-.,'".contains(c);
    let (number, unit) = rest.split_at(rest.find(|c| !is_in_number(c)).unwrap_or(rest.len()));
    match rest.trim().parse::<f64>() {
        // The `E` of `1.5E+06` is not a unit.
        Ok(_) => (before.trim(), rest.trim(), ""),
        Err(_) => (before.trim(), number.trim(), unit.trim()),
    }
}

/// The number of MiB in one `unit`. GB is read as GiB, because memory is sold in GiB.
#[must_use]
pub fn mib_in(unit: &str) -> Option<f64> {
    let power = match &*unit.to_ascii_lowercase() {
        "bytes" => -2,
        "k" | "kb" | "ki" | "kib" => -1,
        "m" | "mb" | "mi" | "mib" => 0,
        "g" | "gb" | "gi" | "gib" => 1,
        "t" | "tb" | "ti" | "tib" => 2,
        _ => return None,
    };
    Some(libm::ldexp(1.0, 10 * power))
}

/// The number of thousandths of a cpu in one `unit`.
#[must_use]
pub fn milli_in(unit: &str) -> Option<f64> {
    match unit.to_ascii_lowercase().trim_end_matches('s') {
        "cpu" | "vcpu" | "core" | "vcore" | "thread" => Some(1e3),
        "milli" | "millicore" | "millicpu" => Some(1.0),
        _ => (unit == "m").then_some(1.0),
    }
}

fn parse(text: &str, factor: impl Fn(&str) -> Option<f64>) -> Option<f64> {
    match split_unit(text) {
        ("", number, "") => number.parse().ok(),
        ("", number, unit) => Some(number.parse::<f64>().ok()? * factor(unit)?),
        _ => None,
    }
}

/// Parses an amount into MiB: `2048`, `2048MB`, `2GB`, `1.5 TiB`, `15031208Ki`.
#[must_use]
pub fn parse_mib(text: &str) -> Option<f64> {
    parse(text, mib_in)
}

/// Parses a number of cpus: `1.5`, `3920m`, `4 vCPUs`.
#[must_use]
pub fn parse_cpus(text: &str) -> Option<f64> {
    parse(text, |unit| Some(milli_in(unit)? / 1e3))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn sizes_have_units() {
        let sizes = ["2048", "2048MB", "2GB", "2 gib", "1.5T"].map(parse_mib);
        let expected = [2048.0, 2048.0, 2048.0, 2048.0, 1_572_864.0].map(Some);
        assert_eq!(sizes, expected);
        assert_eq!(["2XB", "GB", "", "2b"].map(parse_mib), [None; 4]);
    }

    #[test]
    fn all_forms_give_the_same_resources() {
        let expected: Resources = "cpus:0.5;mem:2048;ports:[1-2,5-6]".parse().unwrap();
        for text in [
            "cpus=0.5,mem=2Gi,ports=[1-2,5-6]",
            "ports:[1-2,5-6];cpus:0.5;mem:2g",
            "cpu=500m, memory=2048Mi, ports=[1-2,5-6]",
        ] {
            assert_eq!(resources(text).as_ref(), Ok(&expected), "{text}");
        }
        for text in ["cpus", "cpus=1,5", "mem=2XB", "cpus=-1", "cpus=1,,mem=2"] {
            assert!(resources(text).is_err(), "{text}");
        }
        assert_eq!(resources("cpu:1").unwrap().to_string(), "cpu:1");
    }

    #[test]
    fn a_constraint_keeps_its_colons_and_semicolons() {
        let found = parts("cpus=1;constraint=rack:LIKE:a;b,count=2");
        let values = Vec::from_iter(found.iter().filter_map(|part| part.value));
        assert_eq!(values, ["1", "rack:LIKE:a;b", "2"]);
    }
}
