//! Encrypts the variables and files that an app's definition contains.
//!
//! Each app has its own key, which is derived from one secret of the cluster. An agent gets a key
//! only for a task that names it.

use crate::http::master::MasterHttp;
use crate::secrets;
use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use tepui_core::access::contents::Contents;
use tepui_core::access::{Action, Change, Object, SEALING_KEY_PREFIX};
use tepui_core::message::operator::Refusal;
use tepui_process::access::Caller;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::{json, text};
use tepui_security::seal::{ClusterKey, secret_context};
use tepui_security::secrets::{SEALING_SECRET, Seal, SealedData};
use tokio::sync::Mutex;

pub async fn serve(
    State(master): State<MasterHttp>,
    caller: Caller,
    head: Parts,
    body: Body,
) -> Result<Response, Response> {
    let Seal { app, value } = secrets::read(&master, &head, body).await?;
    if !app.starts_with('/') || Contents::decode(&value.0).is_none() {
        let why = "Send an app's absolute id, and its encoded variables and files.";
        return Err(text(StatusCode::BAD_REQUEST, why));
    }
    caller.require(Action::UpdateApps, &Object::app(&app))?;
    // Sealing changes no app, and previews need it too. The scheduler audits the deployment.
    caller.audit_only_refusals();
    let root = match stored_root(&master).map_err(IntoAnswer::into_answer)? {
        Some(root) => root,
        // A task of its own holds the lock until the key is stored, even if the caller hangs up.
        None => (tepui_spawn::spawn(create_root(master)).await)
            .expect("creating the key does not panic")
            .map_err(IntoAnswer::into_answer)?,
    };
    let key = root.derive(&format!("{SEALING_KEY_PREFIX}{app}"));
    let data = key.seal_for_app(&value.0);
    Ok(json(&SealedData { data }, None))
}

/// The key that the secret reference `name` stands for, if anything was ever sealed.
pub fn key(master: &MasterHttp, name: &str) -> Result<Option<ClusterKey>, Refusal> {
    Ok(stored_root(master)?.map(|root| root.derive(name)))
}

fn stored_root(master: &MasterHttp) -> Result<Option<ClusterKey>, Refusal> {
    let access = master.security.access();
    let Some(secret) = access.secrets.get(SEALING_SECRET) else {
        return Ok(None);
    };
    let context = secret_context(SEALING_SECRET);
    let value = master.security.unseal(&context, &secret.value)?;
    let root = str::from_utf8(&value).ok().and_then(ClusterKey::read);
    let why = || format!("The secret {SEALING_SECRET} is not a key that the masters have created.");
    root.map(Some).ok_or_else(|| Refusal::Conflict(why()))
}

async fn create_root(master: MasterHttp) -> Result<ClusterKey, Refusal> {
    // A second key would make the values that were sealed with the first one unreadable.
    static CREATING: Mutex<()> = Mutex::const_new(());
    let _only_one = CREATING.lock().await;
    if let Some(root) = stored_root(&master)? {
        return Ok(root);
    }
    let root = ClusterKey::generate();
    let context = secret_context(SEALING_SECRET);
    let security = &master.security;
    let change = Change::SetSecret {
        name: SEALING_SECRET.into(),
        value: security.seal(&context, root.reveal().as_bytes()).await?,
        at: master.clock.now().wall,
    };
    security.change(vec![change]).await?;
    Ok(root)
}
