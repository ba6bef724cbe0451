//! The leader's two routes of [`tepui_process::http::images`]: where the cluster has an image, and
//! the logins with which the app scheduler has agents fetch images.

use crate::http::leader::to_leader;
use crate::http::master::MasterHttp;
use crate::secrets::stays_on_masters;
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use axum::routing::get;
use serde_json::Value;
use tepui_core::access::{Action, Launch, Object};
use tepui_export::APPS_PREFIX;
use tepui_http::excerpt;
use tepui_http::secure::Name;
use tepui_http::server::Routes;
use tepui_process::access::{Caller, Need};
use tepui_process::http::ending;
use tepui_process::http::images::{LOCATE, LOGIN, Located, Login};
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{Answered, Parameters, text};
use tepui_security::seal::secret_context;

/// Builds the routes.
pub fn router(master: MasterHttp) -> Routes {
    Routes::new()
        .route(LOCATE, get(locate))
        .route(LOGIN, get(login))
        .with_state(master)
}

/// What a request for `path` requires. `None` if it is not one of these routes.
pub fn need(path: &str) -> Option<Need> {
    [LOCATE, LOGIN].contains(&path).then_some(Need::Node)
}

fn whole(uri: &Uri) -> &str {
    uri.path_and_query().map_or(uri.path(), |all| all.as_str())
}

async fn locate(State(master): State<MasterHttp>, uri: Uri, asked: Parameters) -> Answered {
    master.elsewhere(whole(&uri)).map_or(Ok(()), Err)?;
    let name = asked.get("name").map(str::to_owned);
    let name = name.ok_or_else(|| text(StatusCode::BAD_REQUEST, "Add ?name=NAME."))?;
    let schedulers = master.node.inspect(|node| {
        node.leading()?;
        Some(node.registry().schedulers().clone())
    });
    let schedulers = schedulers.await.flatten();
    let schedulers = schedulers.ok_or_else(|| to_leader(None, LOCATE))?;
    let search = tepui_spawn::spawn_blocking(move || {
        let all = schedulers.iter();
        let mut of_apps = all.filter(|(name, _)| name.starts_with(APPS_PREFIX));
        of_apps
            .find_map(|(_, record)| tepui_snapshot::locate_image(record, &name, asked.get("login")))
    });
    let located = match search.await.map_err(|_| ending())? {
        None => Located::default(),
        Some(found) => Located {
            digest: Some(found.digest),
            sources: Vec::from_iter(found.sources.iter().map(|agent| {
                match agent.hostname.contains(':') {
                    true => format!("[{}]:{}", agent.hostname, agent.port),
                    false => format!("{}:{}", agent.hostname, agent.port),
                }
            })),
        },
    };
    Ok(Json(located).into_response())
}

/// Whether the text is a Docker `config.json`, or an older `.dockercfg`, with a login.
fn has_logins(text: &str) -> bool {
    let config: Value = serde_json::from_str(text).unwrap_or_default();
    // Without `auths` around it, a `password` could be that of anything.
    let (entries, keys) = match config.get("auths") {
        Some(entries) => (entries, &["auth", "password", "identitytoken"][..]),
        None => (&config, &["auth"][..]),
    };
    let is_login = |entry: &Value| {
        let mut values = keys.iter().filter_map(|key| entry[key].as_str());
        values.any(|value| !value.is_empty())
    };
    entries
        .as_object()
        .is_some_and(|all| all.values().any(is_login))
}

async fn login(
    State(master): State<MasterHttp>,
    caller: Caller,
    uri: Uri,
    asked: Parameters,
) -> Answered {
    let name = asked.get("name").unwrap_or_default();
    let name = name.trim_prefix('/').to_owned();
    let is_app_scheduler = match caller.node() {
        Some(Name::Instance { scheduler, .. }) => scheduler.starts_with(APPS_PREFIX),
        // A scheduler on a master's host may use that host's certificate.
        Some(Name::Master { .. }) => true,
        _ => caller.is_open(),
    };
    let launch = Launch {
        secrets: vec![name.clone()],
        ..Launch::default()
    };
    if !is_app_scheduler || stays_on_masters(&name) || caller.rights().may_launch(&launch).is_err()
    {
        let why = caller.forbid(
            Action::UseSecrets,
            &Object::secret(&name),
            "read this secret",
        );
        return Err(text(StatusCode::FORBIDDEN, why));
    }
    master.elsewhere(whole(&uri)).map_or(Ok(()), Err)?;
    let shown = excerpt(&name);
    let access = master.security.access();
    let Some(secret) = access.secrets.get(&name) else {
        let why = format!("There is no secret {shown}: see `tepui secret list`.");
        return Err(text(StatusCode::NOT_FOUND, why));
    };
    let value = master
        .security
        .unseal(&secret_context(&name), &secret.value);
    match String::from_utf8(value.map_err(IntoAnswer::into_answer)?) {
        Ok(config) if has_logins(&config) => Ok(Json(Login { config }).into_response()),
        _ => {
            let why = format!(
                "The secret {shown} has no login for a registry. Set it to the config.json that \
                 `docker login` writes."
            );
            Err(text(StatusCode::BAD_REQUEST, why))
        }
    }
}

#[test]
fn only_a_docker_configuration_leaves_the_masters() {
    assert!(has_logins(r#"{"auths":{"r.example":{"auth":"YTpi"}}}"#));
    assert!(has_logins(r#"{"r.example":{"auth":"YTpi"}}"#));
    for other in [
        "hunter2",
        r#"{"password":"hunter2"}"#,
        r#"{"database":{"password":"hunter2"}}"#,
        r#"{"auths":{"r.example":{}}}"#,
    ] {
        assert!(!has_logins(other), "{other}");
    }
}
