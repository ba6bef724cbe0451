//! Prepares the load balancers, the certificates and the assertions about domains.

use crate::apps::agent_node;
use crate::sources::unknown;
use std::collections::BTreeMap;
use tepui_sim::scenario::{Action, Apps, Scenario};
use tepui_sim_workloads::own::DomainScript;

/// `published` has the domains of all definitions, and whether each has a certificate.
pub(crate) fn script(
    scenario: &Scenario,
    entry: &Apps,
    published: &BTreeMap<String, bool>,
) -> Result<DomainScript, String> {
    let fails_ca = (scenario.steps()).any(|step| matches!(step.action, Action::FailCa));
    let expires = !entry.certificates_expire.is_empty();
    let mut script = DomainScript {
        has_acme: fails_ca || expires,
        ..DomainScript::default()
    };
    if entry.balancers.is_empty() {
        let keys = [
            ("answering", !scenario.expect.answering.is_empty()),
            ("certificates_expire", expires),
            ("fail_ca", fails_ca),
        ];
        return match keys.into_iter().find(|(_, is_used)| *is_used) {
            Some((key, _)) => Err(format!(
                "`{key}` needs a load balancer: add `balancers: [agent-1]` to the workload `apps`"
            )),
            None => Ok(script),
        };
    }
    let agents = scenario.cluster.agent_names();
    for host in &entry.balancers {
        let node = agent_node("balancers", host, &agents)?;
        script.balancers.push(node);
    }
    let has_certificate = |key: &str, domain: &String| {
        let names = || Vec::from_iter(published.keys().cloned());
        let found = published.get(domain).copied();
        found.ok_or_else(|| unknown(key, domain, &names()))
    };
    for (domain, expiry) in &entry.certificates_expire {
        if !has_certificate("certificates_expire", domain)? {
            return Err(format!(
                "certificates_expire: {domain} has no certificate, because it has `tls: none`"
            ));
        }
        script.expiries.insert(domain.clone(), expiry.0);
    }
    for (domain, tolerated) in &scenario.expect.answering {
        has_certificate("answering", domain)?;
        script.answering.insert(domain.clone(), tolerated.0);
    }
    Ok(script)
}
