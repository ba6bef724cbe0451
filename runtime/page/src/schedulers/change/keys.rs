//! Finds misspelled keys. Both APIs ignore unknown keys, because their clients send some.

use super::{Change, NAMED};
use crate::query::start;
use crate::schedulers::{apps::REDUNDANT, jobs::STATUS};

const OF_APPS: &str = "acceptedResourceRoles args backoffFactor backoffSeconds cmd constraints \
    container cpus dependencies disk env executor fetch gpus healthChecks id instances \
    killSelection labels maxLaunchDelaySeconds mem networks portDefinitions readinessChecks \
    requirePorts role secrets storeUrls taskKillGracePeriodSeconds unreachableStrategy \
    upgradeStrategy user";

const OF_JOBS: &str = "arguments async catchUp command concurrent constraints container cpus \
    dataProcessingJobType description disabled disk environmentVariables epsilon executor \
    executorFlags fetch highPriority manual maxCompletionTime mem name on onLost owner ownerName \
    parents retries retryDelay runAsUser schedule scheduleTimeZone shell softError taskInfoData \
    uris";

/// A sentence about the outermost keys of a definition that have no effect.
pub(super) fn ignored(change: &Change) -> Option<String> {
    let (definition, settings, others, thing) = match change {
        Change::PutApp { definition } => (definition, OF_APPS, &REDUNDANT[..], "an app"),
        Change::PutJob { definition } => (definition, OF_JOBS, &STATUS[..], "a job"),
        _ => return None,
    };
    let is_known = |key: &str| others.contains(&key) || settings.split(' ').any(|one| one == key);
    let unknown = definition.as_object()?.keys().filter(|key| !is_known(key));
    let unknown: Vec<&str> = unknown.take(NAMED).map(|key| start(key, 40)).collect();
    let names = unknown.join(", ");
    (!unknown.is_empty())
        .then(|| format!("Check the spelling of {names}: {thing} has no such setting."))
}
