//! Finds misspelled and misplaced keys. Both APIs ignore unknown keys, because their clients send
//! some.

use super::{Change, NAMED};
use crate::query::start;
use crate::schedulers::{apps::REDUNDANT, jobs::STATUS};
use serde_json::Value;

/// The keys of each kind of object. `KEY:KIND` holds such an object, or a list of them.
const KINDS: [(&str, &str); 29] = [
    (
        "group",
        "apps:app dependencies enforceRole groups:group id pods scaleBy version",
    ),
    (
        "app",
        "acceptedResourceRoles args backoffFactor backoffSeconds check cmd constraints \
         container:container cpus dependencies disk env executor executorResources fetch:file gpus \
         healthChecks:health id instances ipAddress:address killSelection labels \
         maxLaunchDelaySeconds mem networks:network portDefinitions:port readinessChecks:readiness \
         requirePorts residency:residency resourceLimits role secrets storeUrls \
         taskKillGracePeriodSeconds tty unreachableStrategy:unreachable upgradeStrategy:upgrade \
         user",
    ),
    (
        "container",
        "appc docker:docker linuxInfo:linux portMappings:mapping type volumes:volume",
    ),
    (
        "docker",
        "credential forcePullImage image network parameters:pair portMappings:mapping privileged \
         pullConfig",
    ),
    ("pair", "key value"),
    ("linux", "ipcInfo:ipc seccomp:seccomp"),
    ("ipc", "mode shmSize"),
    ("seccomp", "profileName unconfined"),
    (
        "mapping",
        "containerPort hostPort labels name networkNames protocol servicePort",
    ),
    (
        "volume",
        "containerPath external hostPath mode persistent:disk secret",
    ),
    ("disk", "constraints maxSize profileName size type"),
    ("file", "cache destPath executable extract outputFile uri"),
    (
        "health",
        "command:command delaySeconds gracePeriodSeconds ignoreHttp1xx intervalSeconds ipProtocol \
         maxConsecutiveFailures path port portIndex protocol timeoutSeconds",
    ),
    ("command", "value"),
    (
        "readiness",
        "httpStatusCodesForReady intervalSeconds name path portName preserveLastResponse protocol \
         timeoutSeconds",
    ),
    ("address", "discovery:discovery groups labels networkName"),
    ("discovery", "ports:discovered"),
    ("discovered", "labels name number protocol"),
    ("network", "labels mode name"),
    ("port", "labels name port protocol"),
    (
        "residency",
        "relaunchEscalationTimeoutSeconds taskLostBehavior",
    ),
    (
        "unreachable",
        "expungeAfterSeconds inactiveAfterSeconds unreachableExpungeAfterSeconds \
         unreachableInactiveAfterSeconds",
    ),
    ("upgrade", "maximumOverCapacity minimumHealthCapacity"),
    (
        "job",
        "arguments async catchUp command concurrent constraints container:job-container cpus \
         dataProcessingJobType description disabled disk environmentVariables:variable epsilon \
         executor executorFlags fetch:job-file highPriority manual maxCompletionTime mem name on \
         onLost owner ownerName parents retries retryDelay runAsUser schedule scheduleTimeZone \
         secrets shell softError taskInfoData uris",
    ),
    (
        "job-container",
        "forcePullImage image network networkInfos:job-network networkName parameters:pair \
         portMappings privileged pullConfig type volumes:job-volume",
    ),
    ("job-network", "labels:pair name portMappings protocol"),
    (
        "job-volume",
        "containerPath external hostPath mode persistent secret",
    ),
    ("job-file", "cache executable extract output_file uri"),
    ("variable", "name secret value"),
];

/// A sentence about the keys of a definition that have no effect.
pub(super) fn ignored(change: &Change) -> Option<String> {
    let (definition, kind, thing) = match change {
        Change::PutApp { definition } => (definition, "app", "an app"),
        Change::PutGroup { definition } => (definition, "group", "a group"),
        Change::PutJob { definition } => (definition, "job", "a job"),
        _ => return None,
    };
    let mut unknown = Vec::new();
    search(definition, kind, "", &mut unknown);
    let names = unknown.join(", ");
    (!unknown.is_empty())
        .then(|| format!("Check the spelling of {names}: {thing} has no such setting."))
}

/// serde_json limits the depth of documents, and so that of this recursion.
fn search(value: &Value, kind: &str, path: &str, unknown: &mut Vec<String>) {
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        search(item, kind, &format!("{path}[{index}]"), unknown);
    }
    let found = KINDS.iter().find(|(name, _)| *name == kind);
    let (_, keys) = found.expect("every kind that the table names is in it");
    let of_answers = match kind {
        "app" => &REDUNDANT[..],
        "job" => &STATUS[..],
        _ => &[],
    };
    let dot = if path.is_empty() { "" } else { "." };
    for (key, value) in value.as_object().into_iter().flatten() {
        let place = || format!("{path}{dot}{}", start(key, 40).escape_debug());
        let mut known = keys
            .split(' ')
            .map(|one| one.split_once(':').unwrap_or((one, "")));
        match known.find(|(name, _)| name == key) {
            Some((_, "")) => {}
            Some((_, inner)) => search(value, inner, &place(), unknown),
            None if of_answers.contains(&key.as_str()) || unknown.len() == NAMED => {}
            None => unknown.push(place()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_inner_kind_is_defined() {
        let keys = KINDS.iter().flat_map(|(_, keys)| keys.split(' '));
        for (_, kind) in keys.filter_map(|key| key.split_once(':')) {
            assert!(KINDS.iter().any(|(name, _)| *name == kind), "{kind}");
        }
    }

    #[test]
    fn unknown_keys_are_named_at_every_depth() {
        let app = json!({
            "id": "a", "env": { "ANY": "1" }, "labels": { "any": "1" }, "tasks": [{ "any": 1 }],
            "container": { "docker": { "image": "i", "volumes": [] } },
            "healthChecks": [{ "path": "/" }, { "url": "/" }], "unreachableStrategy": "disabled",
        });
        let definition = json!({ "id": "g", "groups": [{ "id": "h", "apps": [app] }] });
        assert_eq!(
            ignored(&Change::PutGroup { definition }).unwrap(),
            "Check the spelling of groups[0].apps[0].container.docker.volumes, \
             groups[0].apps[0].healthChecks[1].url: a group has no such setting."
        );
        let definition = json!({ "name": "j", "fetch": [{ "uri": "/a", "destPath": "b" }] });
        let text = ignored(&Change::PutJob { definition }).unwrap();
        assert!(text.contains(" fetch[0].destPath: a job"), "{text}");
    }
}
