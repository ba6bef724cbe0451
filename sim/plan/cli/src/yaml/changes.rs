//! Reads the changes that `what-if` simulates from a file.

use serde::Deserialize;
use std::str::FromStr;
use tepui_plan::PlanError;
use tepui_what_if::Changes;

/// The contents of a YAML file that lists changes to a cluster. Each field holds the values of the
/// command-line flag of the same name.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Written {
    lose: Vec<String>,
    add: Vec<String>,
    grow: Vec<String>,
    quota: Vec<String>,
    weight: Vec<String>,
}

/// Parses a YAML file with the keys `lose`, `add`, `grow`, `quota` and `weight`. Each has a
/// list of values, in the same format as the flag of this name. `path` is used in error
/// messages.
///
/// # Errors
/// If the file is not valid YAML, or a value is invalid.
pub fn read_changes(path: &str, text: &str) -> Result<Changes, PlanError> {
    let bad = |why: String| PlanError::Mismatch(format!("{path}: {why}"));
    let written: Written = super::parse_file(path, text)?;
    fn all<T: FromStr<Err = String>>(key: &str, list: &[String]) -> Result<Vec<T>, String> {
        let parsed: Result<Vec<T>, String> = list.iter().map(|text| text.parse()).collect();
        parsed.map_err(|why| format!("{key}: {why}"))
    }
    Ok(Changes {
        lose: all("lose", &written.lose).map_err(bad)?,
        add: all("add", &written.add).map_err(bad)?,
        grow: all("grow", &written.grow).map_err(bad)?,
        quotas: all("quota", &written.quota).map_err(bad)?,
        weights: all("weight", &written.weight).map_err(bad)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_says_what_flags_say() {
        let read = read_changes("c.yaml", "lose: [rack=r1]\ngrow: [web+2]\n").unwrap();
        assert_eq!(read.lose, ["rack=r1".parse().unwrap()]);
        assert_eq!(read.grow, ["web+2".parse().unwrap()]);
        let bad = read_changes("c.yaml", "loose: [rack=r1]\n").unwrap_err();
        assert!(bad.to_string().starts_with("c.yaml, line 1: "), "{bad}");
        let bad = read_changes("c.yaml", "grow: [web]\n").unwrap_err();
        assert!(bad.to_string().contains("grow: 'web'"), "{bad}");
    }
}
