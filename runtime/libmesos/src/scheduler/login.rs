//! Mutual authentication between a scheduler and the masters of a secure cluster.

use crate::variable;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use std::sync::Arc;
use tepui_http::secure::token::{PREFIX, TokenText};
use tepui_http::secure::{Context, Setup};
use tepui_mesos_v1::v1::Credential;

/// The variable with the path of the cluster's CA certificate, as in libmesos.
const CA_FILE_VARIABLE: &str = "LIBPROCESS_SSL_CA_FILE";

/// The TLS settings and headers for all requests to masters.
pub struct Login {
    pub tls: Option<Arc<Context>>,
    pub headers: HeaderMap,
}

impl Login {
    /// Uses the driver's credential, or else `TEPUI_TOKEN`.
    pub(crate) fn new(credential: Option<Credential>) -> Result<Login, String> {
        let Credential { principal, secret } = credential.unwrap_or_default();
        let secret = secret.filter(|secret| !secret.trim().is_empty());
        let is_token = |secret: &String| secret.trim_start().starts_with(PREFIX);
        let password = secret.clone().filter(|secret| !is_token(secret));
        let token = match secret.filter(is_token) {
            Some(secret) => Some(("the credential's secret", secret)),
            None => variable("TEPUI_TOKEN").map(|text| ("TEPUI_TOKEN", text)),
        };
        let token = token.map(|(source, text)| {
            text.parse::<TokenText>()
                .map_err(|why| format!("{source}: {why}"))
        });
        let token = token.transpose()?;
        let setup = Setup {
            authorities: variable(CA_FILE_VARIABLE)
                .map_or(Ok(Vec::new()), |path| authorities(&path))?,
            pin: token.as_ref().map(|token| token.pin),
            ..Setup::default()
        };
        let mut headers = HeaderMap::new();
        // libmesos only answered challenges, and never sent the password itself. So do not send the
        // password if the server cannot be verified. An insecure cluster does not need it.
        if setup.pin.is_none() && setup.authorities.is_empty() {
            return Ok(Login { tls: None, headers });
        }
        let basic = password.map(|password| {
            let both = format!("{}:{password}", principal.unwrap_or_default());
            format!("Basic {}", STANDARD.encode(both))
        });
        if let Some(value) = basic.or(token.map(|token| format!("Bearer {}", token.reveal()))) {
            let value = HeaderValue::try_from(value).expect("tokens and Base64 are plain");
            headers.insert(AUTHORIZATION, value);
        }
        let tls = Some(Arc::new(
            Context::new(setup).map_err(|error| error.to_string())?,
        ));
        Ok(Login { tls, headers })
    }

    /// Advice for the user if a master rejects the scheduler. `None` if the master's own response
    /// already has that advice.
    pub fn advice(&self) -> Option<String> {
        (!self.headers.contains_key(AUTHORIZATION)).then(|| {
            format!(
                "this cluster is secure. Give the framework a token as its secret, or set \
                 TEPUI_TOKEN. A password is only sent if {CA_FILE_VARIABLE} points to the \
                 cluster's CA certificate"
            )
        })
    }
}

fn authorities(path: &str) -> Result<Vec<Vec<u8>>, String> {
    let failed = |why: &dyn std::fmt::Display| format!("{CA_FILE_VARIABLE}={path}: {why}");
    let text = std::fs::read_to_string(path).map_err(|error| failed(&error))?;
    tepui_http::secure::from_pem(&text).map_err(|why| failed(&why))
}
