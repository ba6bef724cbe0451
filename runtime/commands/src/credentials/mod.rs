//! Selects the token that a command sends to a secure cluster.
//!
//! A token contains the pin (fingerprint) of its cluster's CA, and is sent only to a master whose
//! certificate matches that pin. Other servers receive a short-lived ticket instead.

pub(crate) mod file;
pub(crate) mod later;
mod tickets;

use crate::answering;
use crate::contexts::Target;
use crate::daily::settings;
use crate::failure::{Failure, code};
use crate::text::{command, cut, plain};
use file::Stored;
use std::fmt::Display;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tepui_api::error::ErrorCode;
use tepui_core::access::Mode;
use tepui_http::secure::{self, Context, Setup};
use tepui_process::access::AUTHORITY;
use tepui_process::cli;
use tepui_process::http::client::{self, Expect};
use tepui_process::net::find::Masters;
use tepui_security::api::{self, Purpose};
use tepui_security::token::Token;
use tickets::Tickets;

/// The environment variable that holds a token.
pub const VARIABLE: &str = "TEPUI_TOKEN";

/// The timeout for identifying the cluster at an address.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of bytes read from a token or password file.
const SECRET_BYTES_MAX: u64 = 1024;

/// How much is read of a file whose first line is a password or a token.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The maximum length shown of a server's refusal message, in columns.
const REFUSAL_MAX: usize = 600;

/// Stores a token in the user's `credentials.toml`, and makes a context for `master` the current
/// one. Commands also try the masters that an agent lists in `masters_file`.
///
/// # Errors
/// If `token` is invalid, or the files cannot be written.
pub fn save(token: &str, master: &str, masters_file: &Path) -> Result<(), cli::Failure> {
    let directory = settings();
    let token = parse(token, "the token")?;
    file::save_in(directory.as_deref(), &token, master, None)?;
    let mut stored = Stored::read(directory.as_deref())?;
    if let Some(own) = stored.clusters.get_mut(&token.pin.to_string()) {
        own.masters_file = Some(masters_file.display().to_string());
    }
    Ok(directory.map_or(Ok(()), |directory| stored.write(&directory))?)
}

/// Makes all requests of this process use a token, if the user has one for `target`.
pub(crate) fn choose(
    target: &Target,
    token_file: Option<&Path>,
    settings: Option<&Path>,
    timeout: Duration,
) -> Result<(), Failure> {
    if let Some(token) = given(token_file)? {
        return install(token, &target.masters);
    }
    let stored = match Stored::read(settings) {
        // Ignore the error: --master needs no settings, and a script may run with another user's
        // HOME.
        Err(_) if target.name.is_none() => return Ok(()),
        stored => stored?,
    };
    // If a token is stored for the context's masters, use it without probing. An impostor could
    // answer a probe by claiming to be an insecure cluster, and would then receive secrets.
    if target.name.is_some()
        && let Some((_, own)) = stored.of(&target.masters)
    {
        install(parse(&own.token, "the stored token")?, &target.masters)?;
        // Refresh the stored list of masters, except during shell completion, which has a much
        // shorter timeout.
        if timeout >= PROBE_TIMEOUT {
            later::learn(settings, &target.masters);
        }
        return Ok(());
    }
    let token = probe(&stored, &target.masters, timeout)?;
    token.map_or(Ok(()), |token| install(token, &target.masters))
}

/// Returns the stored token for the cluster at `servers`, or `None` if that cluster is insecure.
pub(crate) fn probe(
    stored: &Stored,
    servers: &str,
    timeout: Duration,
) -> Result<Option<Token>, Failure> {
    let all = stored.clusters.values();
    let tokens: Vec<Token> = all.filter_map(|one| one.token.parse().ok()).collect();
    // Ignore an invalid address or unresponsive servers here. The first request reports them.
    let (false, Ok(servers)) = (tokens.is_empty(), servers.parse()) else {
        return Ok(None);
    };
    let found = wait(async { tokio::time::timeout(timeout, fitting(tokens, &servers)).await });
    Ok(found?.ok().flatten())
}

async fn fitting(mut tokens: Vec<Token>, masters: &Masters) -> Option<Token> {
    let masters = answering::ordered(masters).await;
    let first = masters.target(masters.addresses().first()?.clone());
    let address = first.find().await.ok()?;
    let health = format!("http://{address}/health");
    // Ask for the CA's pin over plain HTTP. This fails if the address was given with https://, in
    // which case the loop below finds the token.
    if let Ok(answer) = client::follow(&health, None).await {
        let pin = answer.headers().get(AUTHORITY)?;
        if let Some(at) = tokens.iter().position(|one| *pin == one.pin.to_string()) {
            return Some(tokens.swap_remove(at));
        }
    }
    // Try a TLS handshake with each token. After a CA rotation, a valid token has the pin of a
    // previous CA, so the comparison above misses it.
    for token in tokens {
        let context = Context::new(setup(&token)).ok()?;
        if context.connect(&address, &Expect::Scheduler).await.is_ok() {
            return Some(token);
        }
    }
    None
}

/// Reads the token from `--token_file`, or else from the environment variable [`VARIABLE`].
pub(crate) fn given(token_file: Option<&Path>) -> Result<Option<Token>, Failure> {
    if let Some(path) = token_file {
        return parse(&secret_in(path, "--token_file")?, "--token_file").map(Some);
    }
    let text = std::env::var(VARIABLE).ok().filter(|text| !text.is_empty());
    text.map(|text| parse(&text, VARIABLE)).transpose()
}

/// Reads the first line of a file. Errors mention `flag` rather than the path, which could be a
/// token passed by mistake.
pub(crate) fn secret_in(path: &Path, flag: &str) -> Result<String, Failure> {
    first_line(std::fs::File::open(path), flag)
}

pub(crate) fn first_line(
    source: std::io::Result<impl Read>,
    origin: &str,
) -> Result<String, Failure> {
    let unreadable = |why: &dyn Display| Failure::usage(format!("cannot read {origin}: {why}"));
    let mut bytes = Vec::new();
    let read = source.and_then(|source| source.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unreadable(&error))?;
    let text = tepui_documents::text(&bytes).map_err(|error| unreadable(&error))?;
    let line = text.lines().next().unwrap_or_default();
    if line.len() as u64 > SECRET_BYTES_MAX {
        return Err(Failure::usage(format!(
            "{origin}: the first line is too long. A password or token has at most \
             {SECRET_BYTES_MAX} bytes"
        )));
    }
    Ok(line.to_owned())
}

/// Parses a principal's token. `origin` says where it came from, for error messages.
pub(crate) fn parse(text: &str, origin: &str) -> Result<Token, Failure> {
    let wrong = |why: &str| Failure::usage(format!("{origin}: {why}"));
    let token = text
        .parse::<Token>()
        .map_err(|why| wrong(&why.to_string()))?;
    match token.purpose {
        Purpose::Principal => Ok(token),
        _ => Err(wrong(
            "this token is for `tepui join` or the web UI. Commands need a token from `tepui \
             token create --principal NAME`",
        )),
    }
}

fn setup(token: &Token) -> Setup {
    Setup {
        pin: Some(token.pin),
        ..Setup::default()
    }
}

/// Makes all requests of this process use TLS and `token`. Tickets come from `masters`.
pub(crate) fn install(token: Token, masters: &str) -> Result<(), Failure> {
    secure::install(setup(&token)).map_err(Failure::usage)?;
    let masters = masters.to_owned();
    secure::set_credentials(Arc::new(Tickets::new(token, masters)));
    Ok(())
}

/// Allows plain HTTP connections, which carry no credential, if the master at `address` reports
/// that the cluster is still being secured. In that phase, some agents have no TLS yet.
pub(crate) async fn admit_plain_agents(address: &str) -> Option<()> {
    let pin = Some(secure::pin()?);
    let answer = client::get(address, api::STATUS).await.ok()?;
    let status: api::Status = serde_json::from_slice(&answer.body).ok()?;
    let setup = Setup {
        pin,
        allows_plain: status.mode == Mode::Securing,
        ..Setup::default()
    };
    secure::install(setup).ok()
}

/// Explains a 401 or 403 response and how to fix it. Returns `None` for any other status.
#[must_use]
pub fn refusal(address: &str, status: u16, body: &[u8]) -> Option<cli::Failure> {
    let text = String::from_utf8_lossy(body);
    let text = plain(&cut(text.trim(), REFUSAL_MAX)).into_owned();
    let login = command(&["login", address]);
    let message = match status {
        401 if secure::is_on() => format!(
            "{address} refuses your token: {text}\nTo use another one, set {VARIABLE} or run: \
             {login}"
        ),
        // Replace the server's advice, which is meant for other clients.
        401 if ErrorCode::of_message(status, &text) == ErrorCode::TokenRequired => {
            let advice = crate::this_host::login_at(address).unwrap_or_else(|| {
                format!(
                    "Get one from an administrator (`tepui token create`). Then set {VARIABLE}, \
                     or run: {login}"
                )
            });
            format!("{address} is a secure cluster, and you have no token for it. {advice}")
        }
        401 | 403 => format!("{address} returned {status}: {text}"),
        _ => return None,
    };
    let code = code::REFUSED;
    Some(cli::Failure { message, code })
}

/// Fails if the first of `masters` rejects this process's credentials. Without this check, a
/// scheduler would retry forever.
pub(crate) async fn checked(masters: Masters) -> Result<Masters, cli::Failure> {
    let asked = async {
        let first = masters.target(masters.addresses().first()?.clone());
        let address = first.find().await.ok()?;
        match client::get(&address, api::WHOAMI).await {
            Ok(answer) => refusal(&address, answer.status.as_u16(), &answer.body),
            Err(_) => None,
        }
    };
    let refused = tokio::time::timeout(Duration::from_secs(1), asked).await;
    refused.ok().flatten().map_or(Ok(masters), Err)
}

/// Runs `work` to completion on a new thread, because the caller may already be inside a runtime.
pub(crate) fn wait<T: Send>(work: impl Future<Output = T> + Send) -> Result<T, Failure> {
    let run = || {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_all().build()?;
        let result = runtime.block_on(work);
        // Do not wait for a DNS lookup that may still be blocking a thread.
        runtime.shutdown_background();
        std::io::Result::Ok(result)
    };
    let ran = std::thread::scope(|scope| scope.spawn(run).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    ran.map_err(|error| Failure::new(code::FAILED, error.to_string()))
}
