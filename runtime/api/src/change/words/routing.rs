//! Words the plans about the network, load balancers, certificates and the backup place.

use crate::change::setup::{BalancerSettings, NetworkSettings};
use crate::change::{Change, Done, Planned};
use crate::query::start;
use crate::schedulers::protocol::Order;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tepui_apps::SetupEffect;
use tepui_core::model::BalancerHost;
use tepui_network::Settings;

/// The maximum length of a name or a URL in a sentence, in bytes.
const NAME_MAX: usize = 500;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Plan {
    pub basis: String,
    pub effect: SetupEffect,
}

/// The preview of a change that interrupts nothing.
fn harmless(title: &str, effects: &[&str]) -> Planned {
    Planned {
        only_adds: true,
        ..disruptive(title, effects)
    }
}

fn disruptive(title: &str, effects: &[&str]) -> Planned {
    let mut planned = Planned::default();
    planned.preview.title = title.to_string();
    planned.preview.effects = effects.iter().map(ToString::to_string).collect();
    planned
}

pub(super) fn preview(order: &Order, plan: &Plan) -> Planned {
    let mut planned = describe(&order.changes[0], &plan.effect);
    planned.preview.button = String::from("Apply");
    planned.preview.expect.clone_from(&plan.basis);
    planned
}

fn describe(change: &Change, effect: &SetupEffect) -> Planned {
    match effect {
        SetupEffect::EnableNetwork {
            before,
            after,
            interrupts,
        } => network(change, before.as_ref(), after, *interrupts),
        SetupEffect::DisableNetwork => disruptive(
            "Disable the cluster network?",
            &["Every host removes its tunnel. Jobs on it lose their connections."],
        ),
        SetupEffect::ForgetHost { hostname, .. } => disruptive(
            &format!("Take {} off the cluster network?", name(hostname)),
            &["Its subnet becomes free. If its agent still runs, the host joins again."],
        ),
        SetupEffect::AddBalancer { before, after, .. } => balancer(before.as_ref(), after),
        SetupEffect::RemoveBalancer {
            hostname, is_last, ..
        } => {
            let mut effects = vec!["Clients that connect to this host are refused."];
            if *is_last {
                effects.push("It is the only marked host.");
            }
            let title = format!("Stop the load balancer on {}?", name(hostname));
            disruptive(&title, &effects)
        }
        SetupEffect::EnableAcme { .. } => harmless(
            "Enable automatic certificates?",
            &["Every published domain with `tls: auto` gets a certificate from the CA."],
        ),
        SetupEffect::DisableAcme => disruptive(
            "Disable automatic certificates?",
            &["Existing certificates are served until they expire, and are not renewed."],
        ),
        SetupEffect::RetryOrder(domain) => {
            harmless(&format!("Retry the certificate of {}?", name(domain)), &[])
        }
        SetupEffect::SetBackupPlace { before, after } => {
            let takes_over = matches!(change, Change::EnableBackups(given) if given.take_over);
            backup_place(before.as_deref(), after.as_deref(), takes_over)
        }
        SetupEffect::SaveState => harmless("Save the cluster's state?", &[]),
        SetupEffect::ContinueRecovery => disruptive(
            "Restore the volumes now?",
            &["They are placed on the hosts that have joined so far."],
        ),
        SetupEffect::Nothing => harmless("Change nothing?", &["It is already disabled."]),
    }
}

fn name(text: &str) -> &str {
    start(text, NAME_MAX)
}

fn network(
    change: &Change,
    before: Option<&Settings>,
    after: &Settings,
    interrupts: bool,
) -> Planned {
    let given = match change {
        Change::EnableNetwork(given) => given,
        _ => &NetworkSettings::default(),
    };
    let verb = if before.is_some() { "Change" } else { "Enable" };
    let mut planned = harmless(&format!("{verb} the cluster network?"), &[]);
    let effects = &mut planned.preview.effects;
    let sets_port = given.port.is_some() || before.is_some_and(|before| before.port != after.port);
    for (key, is_set, value) in [
        ("tunnel", given.tunnel.is_some(), json!(after.tunnel.name())),
        (
            "subnet",
            given.subnet.is_some(),
            json!(after.subnet.to_string()),
        ),
        ("port", sets_port, json!(after.port)),
        ("mtu", given.mtu.is_some(), json!(after.mtu)),
    ] {
        if is_set {
            effects.push(format!("Sets {key} to {value}."));
        }
    }
    if interrupts {
        effects.push("Traffic between hosts stops until all of them have the new tunnel.".into());
        planned.only_adds = false;
    }
    planned
}

/// How many effects every preview of `add-balancer` has. Each further one is a setting that the
/// change resets.
pub const BALANCER_EFFECTS: usize = 2;

fn balancer(before: Option<&BalancerHost>, after: &BalancerHost) -> Planned {
    let ports = format!(
        "It listens on port {} for HTTP and port {} for HTTPS.",
        after.http_port, after.https_port
    );
    let effects: [&str; BALANCER_EFFECTS] = [
        &ports,
        "The host may view all apps, and read their certificates with the private keys.",
    ];
    let title = format!("Run a load balancer on {}?", name(&after.hostname));
    let mut planned = harmless(&title, &effects);
    let effects = &mut planned.preview.effects;
    let Some(before) = before else {
        return planned;
    };
    if let (Some(ip), None) = (before.ip.as_deref(), &after.ip)
        && !["0.0.0.0", "::"].contains(&ip)
    {
        let ip = name(ip);
        effects.push(format!("Without --ip {ip}, it listens on all addresses."));
    }
    if after.trusted_proxies.is_empty() && !before.trusted_proxies.is_empty() {
        let proxies = before.trusted_proxies.join(",");
        effects.push(format!(
            "Without --trusted-proxies {proxies}, it trusts no proxy."
        ));
    }
    planned
}

fn backup_place(before: Option<&str>, after: Option<&str>, takes_over: bool) -> Planned {
    let Some(url) = after else {
        return match before {
            Some(url) => disruptive(
                &format!("Stop storing backups in {}?", name(url)),
                &[
                    "Backups of volumes go to other hosts again, and the state is no longer saved.",
                    "The backups in the place stay there, but are no longer listed.",
                ],
            ),
            None => harmless("Delete any credentials of an earlier place?", &[]),
        };
    };
    let mut planned = disruptive(
        &format!("Store backups in {}?", name(url)),
        &[
            "Backups of volumes and of the cluster's state go there, encrypted. Each host needs \
           restic.",
        ],
    );
    let effects = &mut planned.preview.effects;
    if let Some(before) = before
        && before != url
    {
        effects.push(format!(
            "The backups in {} stay there, but are no longer listed.",
            name(before)
        ));
    }
    if takes_over {
        effects.push("Another cluster that uses this place stops making backups.".into());
        effects.push("`tepui init --restore` then restores this cluster's state.".into());
    }
    planned
}

/// The result of a change of [`crate::change::Noun::Routing`]. It depends only on the change, so a
/// repeated request gets the same one.
#[must_use]
pub fn done(change: &Change, repeated: bool) -> Done {
    let done = match change {
        Change::EnableNetwork(_) => "Stored the settings of the cluster network.".into(),
        Change::DisableNetwork {} => "Disabled the cluster network.".into(),
        Change::ForgetHost { host } => format!("Took {} off the cluster network.", name(host)),
        Change::AddBalancer(BalancerSettings { host, .. }) => {
            format!("Marked {} as a load balancer.", name(host))
        }
        Change::RemoveBalancer { host } => format!("{} is no longer a load balancer.", name(host)),
        Change::EnableAcme(_) => "Enabled automatic certificates.".into(),
        Change::DisableAcme {} => "Disabled automatic certificates.".into(),
        Change::RetryCertificate { domain } => format!(
            "Ended the backoff of {}. `tepui domains` shows the result.",
            name(domain)
        ),
        // The scheduler has refused a URL that contains credentials.
        Change::EnableBackups(place) => format!("Backups go to {} now.", name(place.url.trim())),
        Change::DisableBackups {} => "Backups go to other hosts of the cluster.".into(),
        Change::SaveState {} => "Requested a backup of the cluster's state.".into(),
        Change::ContinueRestore {} => {
            "The cluster restores its volumes. `tepui backups` shows the progress.".into()
        }
        _ => unreachable!("another module words this change"),
    };
    Done {
        done,
        repeated,
        ..Done::default()
    }
}
