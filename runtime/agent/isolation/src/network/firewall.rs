//! Removes the firewall rules of a container whose network namespace is gone.
//!
//! The plug-ins write the container's id into the comments of their rules.

use super::plugin::search_path;
use super::program::{Children, run};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::process::Command;
use std::time::Duration;

/// Other programs may hold the lock of the rules for a while.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The chains that all containers share.
const SHARED: &str = "CNI-HOSTPORT-";

/// Removes the container's rules for address translation.
///
/// # Errors
/// When there are some, and they cannot be removed.
pub fn remove_rules(children: &dyn Children, container: &str) -> Result<(), String> {
    for family in ["iptables", "ip6tables"] {
        let call = |program: &str, arguments: &[&str], input: &str| {
            let mut command = Command::new(format!("{family}-{program}"));
            command.args(arguments).env("PATH", search_path());
            run(children, command, input, TIMEOUT)
        };
        // A host without these programs has no such rules.
        let Ok(rules) = call("save", &["-t", "nat"], "") else {
            continue;
        };
        let Some(script) = removal(&rules.stdout, container) else {
            continue;
        };
        let removed = call("restore", &["--noflush"], &script)?;
        if removed.status != 0 {
            let reason = removed.stderr.trim();
            return Err(format!(
                "cannot remove the firewall rules of container {container}: {reason}"
            ));
        }
    }
    Ok(())
}

/// The commands that remove the container's rules, and the chains to which only they lead. `None`
/// if there are no rules.
fn removal(rules: &str, container: &str) -> Option<String> {
    let comment = format!("id: \\\"{container}\\\"");
    let mut script = String::from("*nat\n");
    let mut chains = BTreeSet::new();
    let mut found = false;
    for line in rules.lines().filter(|line| line.contains(&comment)) {
        let Some(rule) = line.strip_prefix("-A ") else {
            continue;
        };
        found = true;
        let _ = writeln!(script, "-D {rule}");
        let target = line.rsplit_once(" -j ").map_or("", |(_, target)| target);
        if target.starts_with("CNI-") && !target.starts_with(SHARED) {
            chains.insert(target);
        }
    }
    for chain in chains {
        let _ = writeln!(script, "-F {chain}\n-X {chain}");
    }
    script.push_str("COMMIT\n");
    found.then_some(script)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_containers_rules_are_removed() {
        let rules = r#"*nat
:CNI-aa - [0:0]
-A POSTROUTING -s 10.9.0.2/32 -m comment --comment "name: \"t\" id: \"c1\"" -j CNI-aa
-A POSTROUTING -s 10.9.0.3/32 -m comment --comment "name: \"t\" id: \"c10\"" -j CNI-bb
-A CNI-aa ! -d 224.0.0.0/4 -m comment --comment "name: \"t\" id: \"c1\"" -j MASQUERADE
COMMIT
"#;
        let expected = r#"*nat
-D POSTROUTING -s 10.9.0.2/32 -m comment --comment "name: \"t\" id: \"c1\"" -j CNI-aa
-D CNI-aa ! -d 224.0.0.0/4 -m comment --comment "name: \"t\" id: \"c1\"" -j MASQUERADE
-F CNI-aa
-X CNI-aa
COMMIT
"#;
        assert_eq!(removal(rules, "c1").as_deref(), Some(expected));
        assert_eq!(removal(rules, "c2"), None);
    }
}
