//! Adds the firewall rules that CNI plugins omit, and removes the rules that they leave behind.
//!
//! Both the plugins and the agent put the container's id in the comment of each rule.

use super::plugin::search_path;
use super::program::{Children, Output, run};
use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::process::Command;
use std::time::Duration;

/// The timeout for iptables commands. Other programs may hold the xtables lock for a while.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The name prefix of the iptables chains that all containers share.
const SHARED: &str = "CNI-HOSTPORT-";

/// The iptables chain of the `firewall` plugin. It first jumps to `CNI-ADMIN`, which holds the
/// operator's own rules.
const OF_PLUGIN: &str = "CNI-FORWARD";

pub(super) fn call(
    children: &dyn Children,
    program: &str,
    arguments: &[&str],
    input: &str,
) -> Result<Output, String> {
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", search_path());
    run(children, command, input, TIMEOUT)
}

pub(super) fn restore(
    children: &dyn Children,
    family: &str,
    script: &str,
) -> Result<Output, String> {
    call(
        children,
        &format!("{family}-restore"),
        &["--noflush", "--wait"],
        script,
    )
}

/// Lets other hosts reach the mapped ports of a container with this address. Docker and ufw drop
/// forwarded packets by default, and the `firewall` plugin does not allow new incoming connections.
///
/// # Errors
/// If the host drops forwarded packets, and the rules cannot be added.
pub(crate) fn admit(
    children: &dyn Children,
    container: &str,
    address: IpAddr,
) -> Result<(), String> {
    let family = if address.is_ipv4() {
        "iptables"
    } else {
        "ip6tables"
    };
    // If iptables cannot be run, add no rules: such a host has no policy that drops forwarded
    // packets.
    let Ok(forward) = call(children, family, &["--wait", "-S", "FORWARD"], "") else {
        return Ok(());
    };
    // Add the rules even if the host does not drop forwarded packets yet, because Docker may start
    // later and change that.
    let chain = match forward.stdout.contains(&format!("-j {OF_PLUGIN}\n")) {
        true => OF_PLUGIN,
        false => "FORWARD",
    };
    let comment = format!(r#"-m comment --comment "published id: \"{container}\"""#);
    // `DNAT` matches both directions of the connections that came through a mapped port.
    let [to, from] = ["-d", "-s"].map(|side| {
        format!("-A {chain} {side} {address} -m conntrack --ctstate DNAT {comment} -j ACCEPT")
    });
    let added = restore(
        children,
        family,
        &format!("*filter\n{to}\n{from}\nCOMMIT\n"),
    );
    let reason = match added {
        Ok(output) if output.status == 0 => return Ok(()),
        Ok(output) => output.stderr.trim().to_owned(),
        Err(error) => error,
    };
    match forward.stdout.contains("-P FORWARD DROP") {
        true => Err(format!(
            "cannot open the ports of container {container} to other hosts: {reason}"
        )),
        false => Ok(()),
    }
}

/// Removes the container's rules from an iptables table. The plugins' rules are in `nat`, and the
/// rules of [`admit`] are in `filter`.
///
/// # Errors
/// If the container has rules that cannot be removed.
pub(crate) fn remove_rules(
    children: &dyn Children,
    table: &str,
    container: &str,
) -> Result<(), String> {
    for family in ["iptables", "ip6tables"] {
        // A host without the iptables tools has no rules to remove.
        let Ok(rules) = call(children, &format!("{family}-save"), &["-t", table], "") else {
            continue;
        };
        let Some(script) = removal(&rules.stdout, table, container) else {
            continue;
        };
        let removed = restore(children, family, &script)?;
        if removed.status != 0 {
            let reason = removed.stderr.trim();
            return Err(format!(
                "cannot remove the firewall rules of container {container}: {reason}"
            ));
        }
    }
    Ok(())
}

/// The iptables commands that remove the container's rules, and the chains that only those rules
/// jump to. `None` if the container has no rules.
fn removal(rules: &str, table: &str, container: &str) -> Option<String> {
    let comment = format!("id: \\\"{container}\\\"");
    let mut script = format!("*{table}\n");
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
        assert_eq!(removal(rules, "nat", "c1").as_deref(), Some(expected));
        assert_eq!(removal(rules, "nat", "c2"), None);
    }
}
