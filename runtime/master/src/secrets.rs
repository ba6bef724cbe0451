//! The routes for the secrets of tasks. Values are encrypted (sealed) before they reach the log,
//! and only [`fetch`], [`certificates`], [`sealing`], [`crate::acme_account`], [`crate::notify`]
//! and [`crate::backups`] decrypt them.

use crate::http::api::audit;
use crate::http::leader::to_leader;
use crate::http::master::MasterHttp;
use crate::security::json_body;
use crate::{certificates, sealing};
use axum::body::Body;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;
use tepui_core::access::{
    Access, Action, Change, Mode, Object, SEALING_KEY_PREFIX, SECRET_BYTES_MAX, SECRET_HISTORY_MAX,
    SECRET_VERSION_LABEL, Sealed, Secret, check_secret_name,
};
use tepui_core::agent::gang;
use tepui_core::ids::FrameworkId;
use tepui_core::model::TaskInfo;
use tepui_http::secure::Name;
use tepui_http::server::Routes;
use tepui_mesos::secrets::names;
use tepui_mesos::{protobuf, v1};
use tepui_notify::api::SECRET as NOTIFY_SECRET;
use tepui_process::access::{Caller, Need};
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Parameters, empty, json, text};
use tepui_restic::state::SECRET as PLACE_SECRET;
use tepui_security::seal::{ClusterKey, secret_context};
use tepui_security::secrets::{self as api, Delete, Fetch, List, Listed, Set, Value, Values};

/// The maximum body size, enough for the largest value in Base64.
const BODY_BYTES_MAX: usize = 2 * SECRET_BYTES_MAX;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a list request waits for a change. It is below our clients' timeout of 10 s.
const WAIT_MAX: Duration = Duration::from_secs(7);

type Answer = Result<Response, Response>;

/// Reads `--secret_history`.
pub(crate) fn history_length(text: &str) -> Result<u8, String> {
    match text.parse() {
        Ok(length) if length <= SECRET_HISTORY_MAX => Ok(length),
        _ => Err(format!("must be from 0 to {SECRET_HISTORY_MAX}")),
    }
}

/// The routes of [`tepui_security::secrets`].
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route(api::LIST, get(list))
        .route(api::SET, post(set))
        .route(api::DELETE, post(delete))
        .route(api::SEAL, post(sealing::serve))
        .route(api::FETCH, post(fetch))
        .route(certificates::PATH, post(certificates::serve))
        .route(api::ACME_ACCOUNT, get(crate::acme_account::serve))
        .with_state(master)
}

/// The authorization that a request for `path` requires. `None` if `path` is not one of the routes
/// for secrets.
pub fn need(path: &str) -> Option<Need> {
    match path {
        // Require only authentication: scheduler instances need the list, but have no permission
        // that covers it.
        api::LIST => Some(Need::Named),
        api::SET | api::DELETE => Some(Need::Partly(Action::UpdateSecrets)),
        api::SEAL => Some(Need::Partly(Action::UpdateApps)),
        api::FETCH => Some(Need::Node),
        api::ACME_ACCOUNT => Some(Need::Master),
        certificates::PATH => Some(Need::Partly(Action::ViewSecrets)),
        _ => None,
    }
}

/// Reads and decodes the JSON body of a request. If this master is not the leader, the error is a
/// redirect to the leader.
pub async fn read<T: DeserializeOwned>(
    master: &MasterHttp,
    head: &Parts,
    body: Body,
) -> Result<T, Response> {
    let body = json_body(master, head, body, BODY_BYTES_MAX, BODY_TIMEOUT).await?;
    master.elsewhere(head.uri.path()).map_or(Ok(()), Err)?;
    // Use a fixed message instead of the JSON decoder's error, which could quote the value of a
    // secret.
    let invalid = "The body is not the JSON of this route. A value must be Base64.";
    serde_json::from_slice(&body).map_err(|_| text(StatusCode::BAD_REQUEST, invalid))
}

/// Stores a change, and adds `done` to the log and the timeline.
async fn store(
    master: &MasterHttp,
    head: &Parts,
    change: Change,
    done: &str,
) -> Result<(), Response> {
    let stored = master.security.change(vec![change]).await;
    stored.map_err(IntoAnswer::into_answer)?;
    tracing::info!("{done}");
    audit::record(&master.mirror, &audit::caller(head), done);
    Ok(())
}

fn listing<'a>(access: &Access, shown: impl Iterator<Item = (&'a str, &'a Secret)>) -> List {
    let listed = shown.map(|(name, secret)| Listed {
        name: name.to_owned(),
        version: secret.version,
        changed: secret.changed,
        history: secret.history.keys().copied().collect(),
    });
    let secrets: Vec<Listed> = listed.collect();
    let newest = secrets.iter().map(|one| one.version).max().unwrap_or(0);
    List {
        stamp: stamp(secrets.len(), newest),
        is_open: access.mode != Mode::Secure,
        secrets,
        total_values: None,
    }
}

/// Every new value gets a higher version than all before it. So the number of secrets and the
/// highest version together identify the state of a list.
fn stamp(count: usize, newest: u64) -> String {
    format!("{count}-{newest}")
}

fn newest_in(stamp: &str) -> Option<u64> {
    stamp.split_once('-')?.1.parse().ok()
}

/// The partial list of the secrets with a higher version than `known`, for a caller that sees all.
fn changes_after(access: &Access, known: u64) -> List {
    let secrets = &access.secrets;
    let changed = (secrets.newest_first()).take_while(|(_, secret)| secret.version > known);
    let by_name: BTreeMap<&str, &Secret> = changed.collect();
    let newest = secrets.newest_first().next();
    List {
        stamp: stamp(
            secrets.len(),
            newest.map_or(0, |(_, secret)| secret.version),
        ),
        total_values: Some(secrets.value_count()),
        ..listing(access, by_name.into_iter())
    }
}

async fn list(State(master): State<MasterHttp>, caller: Caller, uri: Uri) -> Answer {
    let is_instance = matches!(caller.node(), Some(Name::Instance { .. }));
    if !is_instance && !caller.rights().allows_some(Action::ViewSecrets) {
        caller.require(Action::ViewSecrets, &Object::CLUSTER)?;
    }
    let path = uri.path_and_query().map_or(api::LIST, |all| all.as_str());
    master.elsewhere(path).map_or(Ok(()), Err)?;
    let is_shown =
        |name: &str| is_instance || caller.may(Action::ViewSecrets, &Object::secret(name));
    let asked = Parameters::of(uri.query());
    let sees_all = is_instance || caller.rights().is_admin();
    let known = match asked.get("after") {
        Some(stamp) if sees_all && asked.get("changes") == Some("true") => newest_in(stamp),
        _ => None,
    };
    let mut changes = master.security.subscribe();
    let end = tokio::time::Instant::now() + WAIT_MAX;
    loop {
        let access = master.security.access();
        let list = if let Some(known) = known {
            changes_after(&access, known)
        } else {
            let all = access.secrets.iter().map(|(name, one)| (&**name, one));
            listing(&access, all.filter(|(name, _)| is_shown(name)))
        };
        if asked.get("after") != Some(&list.stamp) {
            return Ok(json(&list, None));
        }
        // Changes of principals, tokens and hosts do not affect the list.
        let changed = changes.wait_for(|new| !new.secrets.is_clone_of(&access.secrets));
        if !matches!(tokio::time::timeout_at(end, changed).await, Ok(Ok(_))) {
            return Ok(json(&list, None));
        }
    }
}

/// Checks that `name` is a valid secret name and that the caller may change that secret. Returns
/// the name without a leading `/`, which is how it is stored.
fn writable<'a>(caller: &Caller, name: &'a str) -> Result<&'a str, Response> {
    let name = name.trim_prefix('/');
    check_secret_name(name).map_err(|why| text(StatusCode::BAD_REQUEST, why.0))?;
    caller.require(Action::UpdateSecrets, &Object::secret(name))?;
    if name == PLACE_SECRET {
        let why = "This secret opens the backups. Change it with `tepui backups enable`.";
        return Err(text(StatusCode::CONFLICT, why));
    }
    if name == NOTIFY_SECRET {
        let why = "This secret has the addresses for notifications. Change it with `tepui notify`.";
        return Err(text(StatusCode::CONFLICT, why));
    }
    if name == api::SEALING_SECRET {
        let why = "This secret opens the sealed values of all apps, so it cannot be changed.";
        return Err(text(StatusCode::CONFLICT, why));
    }
    Ok(name)
}

/// Whether the value of this secret must not leave the masters, whatever the caller's permissions
/// are.
pub(crate) fn stays_on_masters(name: &str) -> bool {
    [PLACE_SECRET, NOTIFY_SECRET, api::SEALING_SECRET].contains(&name)
}

async fn set(State(master): State<MasterHttp>, caller: Caller, head: Parts, body: Body) -> Answer {
    let Set { name, value } = read(&master, &head, body).await?;
    let name = writable(&caller, &name)?;
    if value.0.len() > SECRET_BYTES_MAX {
        let why = format!("A secret has at most {SECRET_BYTES_MAX} bytes.");
        return Err(text(StatusCode::PAYLOAD_TOO_LARGE, why));
    }
    let security = &master.security;
    let context = secret_context(name);
    // Ignore an unchanged value: a script that stores all its secrets again must not restart their
    // apps.
    let stored = security
        .access()
        .secrets
        .get(name)
        .cloned()
        .and_then(|one| security.unseal(&context, &one.value).ok());
    if stored.is_none_or(|stored| stored != value.0) {
        let sealed = security.seal(&context, &value.0).await;
        let sealed = sealed.map_err(IntoAnswer::into_answer)?;
        let change = set_secret(&master, name, sealed);
        store(&master, &head, change, &format!("Set the secret {name}.")).await?;
    }
    let access = security.access();
    let stored = access.secrets.get(name).map(|secret| (name, secret));
    Ok(json(&listing(&access, stored.into_iter()), None))
}

fn set_secret(master: &MasterHttp, name: &str, value: Sealed) -> Change {
    let keep = master.security.secret_history();
    let name = name.to_owned();
    let at = master.clock.now().wall;
    match keep {
        0 => Change::SetSecret { name, value, at },
        keep => Change::ReplaceSecret {
            name,
            value,
            at,
            keep,
        },
    }
}

async fn delete(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answer {
    let Delete { name } = read(&master, &head, body).await?;
    let name = writable(&caller, &name)?.to_owned();
    if !master.security.access().secrets.contains_key(&name) {
        let why = format!("There is no secret {name}: see `tepui secret list`.");
        let why = json(&serde_json::json!({ "error": why }), None);
        return Err((StatusCode::NOT_FOUND, why).into_response());
    }
    let done = format!("Deleted the secret {name}.");
    store(&master, &head, Change::DeleteSecret { name }, &done).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// The names of the secrets that a task's description refers to or, with `of_executor`, that its
/// executor's description refers to.
fn named(task: &TaskInfo, of_executor: bool) -> BTreeSet<String> {
    let found = match &task.executor {
        Some(executor) if of_executor => {
            protobuf::decode::<v1::ExecutorInfo>(&executor.verbatim).map(|mut one| names(&mut one))
        }
        _ => protobuf::decode::<v1::TaskInfo>(&task.verbatim).map(|mut one| names(&mut one)),
    };
    found.unwrap_or_default()
}

/// The previous value that a label of `task` selects, if it is still kept.
fn pinned<'a>(task: &TaskInfo, name: &str, secret: &'a Secret) -> Option<&'a Sealed> {
    let mut labels = task.labels.iter();
    let label = labels.find(|one| one.key.strip_prefix(SECRET_VERSION_LABEL) == Some(name))?;
    let version: u64 = label.value.as_ref()?.parse().ok()?;
    secret.history.get(&version)
}

/// The key of the gang whose secret has this name. It differs for each framework, so no framework
/// can get the keys of another one by naming them.
fn gang_key(framework_id: &FrameworkId, name: &str) -> Value {
    /// It exists only in this process's memory. So all members must get their key from one leader.
    static SEED: LazyLock<ClusterKey> = LazyLock::new(ClusterKey::generate);
    let key = SEED.derive(framework_id.as_str()).derive(name);
    Value(key.reveal().into_bytes())
}

fn is_gang_key(name: &str) -> bool {
    name.starts_with(gang::SECRET_PREFIX)
}

async fn fetch(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Answer {
    let wanted: Fetch = read(&master, &head, body).await?;
    let refusal = |status| {
        let what =
            "have these secrets: this leader has sent no live task that names them to its host";
        let object = wanted
            .names
            .first()
            .map_or(Object::CLUSTER, |name| Object::secret(name));
        text(status, caller.forbid(Action::UseSecrets, &object, what))
    };
    let host = caller.host().map(|host| host.0);
    if host.is_none() && !caller.is_open() {
        return Err(refusal(StatusCode::FORBIDDEN));
    }
    let asked = wanted.clone();
    let found = master.node.inspect(move |node| {
        let leading = node.leading()?;
        let task_id = asked.task_id.as_ref();
        let of = |host| {
            leading.task_of_container(
                host,
                &asked.agent_id,
                &asked.framework_id,
                &asked.executor_id,
                task_id,
            )
        };
        let task = of(host)?;
        let launched = |id| leading.launched_on_host(None, &asked.framework_id, id);
        // Even in an insecure cluster, only the leader that launched a gang has its key.
        let needs_launch = task.is_none() || asked.names.iter().any(|name| is_gang_key(name));
        let is_inherited =
            needs_launch && of(None)?.is_some_and(|one| launched(&one.task_id).is_none());
        // Only the built-in schedulers may pin a previous value with a label. Other frameworks may
        // pass on labels from their users, who must not get access to old values.
        let mut schedulers = node.registry().schedulers().values();
        let may_pin = schedulers.any(|one| one.term().framework_id == asked.framework_id);
        Some((task.cloned(), is_inherited, may_pin))
    });
    // After an election, this leader may not know the agent yet. The agent then gets an error, and
    // repeats its request until it has registered again.
    let (task, is_inherited, may_pin) = found
        .await
        .flatten()
        .ok_or_else(|| to_leader(None, api::FETCH))?;
    // Refuse a task that a previous leader launched: this leader knows it only from the agent's
    // report, which a compromised agent could forge. Status 410 makes the agent drop the task, and
    // the scheduler then launches a replacement.
    if is_inherited {
        return Err(refusal(StatusCode::GONE));
    }
    let named = task
        .as_ref()
        .map(|task| named(task, wanted.task_id.is_none()));
    if !named.is_some_and(|named| wanted.names.is_subset(&named))
        || wanted.names.iter().any(|name| stays_on_masters(name))
    {
        return Err(refusal(StatusCode::FORBIDDEN));
    }
    let access = master.security.access();
    let mut values = Values::new();
    for name in wanted.names {
        if is_gang_key(&name) {
            let key = gang_key(&wanted.framework_id, &name);
            values.insert(name, key);
        } else if name.starts_with(SEALING_KEY_PREFIX) {
            let key = sealing::key(&master, &name).map_err(IntoAnswer::into_answer)?;
            values.extend(key.map(|key| (name, Value(key.reveal().into_bytes()))));
        } else if let Some(secret) = access.secrets.get(&name) {
            let previous = match &task {
                Some(task) if may_pin => pinned(task, &name, secret),
                _ => None,
            };
            let sealed = previous.unwrap_or(&secret.value);
            let opened = master.security.unseal(&secret_context(&name), sealed);
            values.insert(name, Value(opened.map_err(IntoAnswer::into_answer)?));
        }
    }
    Ok(json(&values, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_list_has_only_newer_secrets_and_the_stamp_of_the_whole_list() {
        let mut access = Access {
            key: Some(1),
            ..Access::default()
        };
        for name in ["a", "b", "c", "a"] {
            let change = Change::ReplaceSecret {
                name: name.into(),
                value: Sealed {
                    key: 1,
                    bytes: tepui_core::access::Bytes::default(),
                },
                at: tepui_core::time::Wall(0),
                keep: 1,
            };
            access.apply(&[change]).unwrap();
        }
        let partial = changes_after(&access, newest_in("2-2").unwrap());
        let names: Vec<&str> = partial.secrets.iter().map(|one| &*one.name).collect();
        assert_eq!(names, ["a", "c"]);
        assert_eq!(partial.total_values, Some(4));
        let whole = listing(&access, access.secrets.newest_first());
        assert_eq!(partial.stamp, whole.stamp);
    }

    #[test]
    fn each_gang_of_each_framework_has_its_own_key() {
        let key = |framework, name| gang_key(&FrameworkId::new(framework).unwrap(), name).0;
        assert_eq!(key("a", "gang:1"), key("a", "gang:1"));
        assert_ne!(key("a", "gang:1"), key("a", "gang:2"));
        assert_ne!(key("a", "gang:1"), key("b", "gang:1"));
        assert!(check_secret_name("gang:1").is_err());
    }
}
