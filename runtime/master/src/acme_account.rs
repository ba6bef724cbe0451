//! Gives the key of the ACME account to the app scheduler on a master's host, which orders the
//! certificates. Such a host already has the key that unseals all secrets.

use crate::http::master::MasterHttp;
use axum::extract::State;
use axum::response::Response;
use tepui_process::access::Caller;
use tepui_process::http::refusal::IntoAnswer;
use tepui_process::http::reply::json;
use tepui_security::seal::secret_context;
use tepui_security::secrets::{ACME_ACCOUNT, ACME_ACCOUNT_SECRET, Value};

pub async fn serve(State(master): State<MasterHttp>, caller: Caller) -> Result<Response, Response> {
    master.elsewhere(ACME_ACCOUNT).map_or(Ok(()), Err)?;
    let access = master.security.access();
    let Some(secret) = access.secrets.get(ACME_ACCOUNT_SECRET) else {
        return Ok(json(&None::<Value>, None));
    };
    let context = secret_context(ACME_ACCOUNT_SECRET);
    let value = master.security.unseal(&context, &secret.value);
    let value = Value(value.map_err(IntoAnswer::into_answer)?);
    caller.record("Read the key of the ACME account.");
    Ok(json(&value, None))
}
