//! `tepui acme`: the CA from which published domains get their certificates.

use super::{consents_to_addition, preview, write_json};
use crate::act::Consent;
use crate::act::service::{Service, consents, done};
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::session::Session;
use crate::text::plain;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tepui_api::schedulers::network::Account;

const PATH: &str = "/v2/acme";

/// The maximum size of `--ca_file`.
const CA_FILE_BYTES_MAX: u64 = 256 << 10;

/// Flags of `tepui acme`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Create an account at the CA. Published domains then get certificates automatically.
    Enable(Enable),
    /// Stop ordering and renewing certificates. Existing ones are served until they expire.
    Disable {
        #[command(flatten)]
        consent: Consent,
    },
    /// Order a domain's certificate now, instead of after the backoff. CAs limit failed orders.
    Retry {
        /// A domain that `tepui domains` lists.
        domain: String,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Clone, Debug, Args)]
struct Enable {
    /// Agree to the CA's terms of service. Otherwise the command shows their URL, and asks.
    #[arg(long = "agree_to_terms")]
    agree_to_terms: bool,
    /// An address at which the CA can contact you.
    #[arg(long)]
    email: Option<String>,
    /// The URL of the CA's ACME directory [default: Let's Encrypt].
    #[arg(long, value_name = "URL")]
    directory: Option<String>,
    /// The PEM certificates that verify the CA's server [default: the host's trust store].
    #[arg(long = "ca_file", value_name = "PATH")]
    ca_file: Option<PathBuf>,
    /// Order without first fetching the challenge. Use this if the masters' hosts cannot reach the
    /// public address of the load balancers.
    #[arg(long = "skip_self_check")]
    skip_self_check: bool,
    #[command(flatten)]
    consent: Consent,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let mut service = Service::named(session, None)?;
    let account: Account = service.get(session, PATH)?;
    match &flags.verb {
        None if flags.json => write_json(session, &account),
        None => session.say(format_args!("{}", plain(&account.describe()))),
        Some(Verb::Enable(flags)) => enable(session, &mut service, flags),
        Some(Verb::Disable { consent }) => {
            if !account.enabled {
                let text = "Automatic certificates are already disabled.";
                return done(session, *consent, text);
            }
            let effect = "Existing certificates are served until they expire, and are not renewed.";
            let preview = preview("Disable automatic certificates?".into(), &[effect]);
            if !consents(session, &preview, *consent)? {
                return Ok(());
            }
            service.call(session, "DELETE", PATH, &Value::Null)?;
            done(session, *consent, "Disabled automatic certificates.")
        }
        Some(Verb::Retry { domain, consent }) => {
            let domain = domain.trim_end_matches('.').to_ascii_lowercase();
            let preview = preview(format!("Retry the certificate of {domain}?"), &[]);
            if !consents_to_addition(session, &preview, *consent)? {
                return Ok(());
            }
            let body = json!({ "domain": domain });
            service.call(session, "POST", &format!("{PATH}/retry"), &body)?;
            let text = format!("Ended the backoff of {domain}. `tepui domains` shows the result.");
            done(session, *consent, &text)
        }
    }
}

fn read_roots(path: &Path) -> Result<String, Failure> {
    let invalid = |why: &str| Failure::usage(format!("--ca-file {}: {why}", path.display()));
    let text = tepui_process::text_file::read(path).map_err(|why| invalid(&why.to_string()))?;
    if text.len() as u64 > CA_FILE_BYTES_MAX {
        return Err(invalid("it exceeds 256 KiB: give only the CA's root"));
    }
    if text.contains("PRIVATE KEY") {
        return Err(invalid("it contains a private key: give only certificates"));
    }
    Ok(text)
}

fn enable(
    session: &mut Session<'_, '_>,
    service: &mut Service,
    flags: &Enable,
) -> Result<(), Failure> {
    let mut body = json!({
        "agreeToTerms": flags.agree_to_terms, "skipSelfCheck": flags.skip_self_check,
    });
    let roots = flags.ca_file.as_deref().map(read_roots).transpose()?;
    for (key, value) in [
        ("directory", &flags.directory),
        ("email", &flags.email),
        ("trustedRoots", &roots),
    ] {
        if let Some(value) = value {
            body[key] = json!(value);
        }
    }
    let effect = "Every published domain with `tls: auto` gets a certificate from the CA.";
    let preview = preview("Enable automatic certificates?".into(), &[effect]);
    if !consents_to_addition(session, &preview, flags.consent)? {
        return Ok(());
    }
    let mut response = service.exchange(session, "PUT", PATH, &body)?;
    if !flags.agree_to_terms
        && let Some(terms) = missing_agreement(&response.body)
    {
        ask_for_agreement(session, &terms)?;
        body["agreeToTerms"] = json!(true);
        response = service.exchange(session, "PUT", PATH, &body)?;
    }
    response.successful()?;
    let account: Account = service.get(session, PATH)?;
    done(session, flags.consent, &account.describe())
}

/// If the scheduler has refused only because the agreement is missing: its message, which contains
/// the URL of the terms.
fn missing_agreement(body: &[u8]) -> Option<String> {
    let json: Value = serde_json::from_slice(body).ok()?;
    let mut details = json["details"].as_array()?.iter();
    let detail = details.find(|detail| detail["path"] == "/agreeToTerms")?;
    Some(plain(detail["errors"][0].as_str()?).into_owned())
}

/// Prompts for the agreement. `--yes` does not give it, because scripts pass that flag routinely.
fn ask_for_agreement(session: &mut Session<'_, '_>, terms: &str) -> Result<(), Failure> {
    let question = format!("{terms}\nDo you agree to these terms? [y/N] ");
    let text = match session.around.world.ask(&question) {
        Some(answer) if matches!(answer.trim(), "y" | "Y" | "yes") => return Ok(()),
        Some(_) => String::from("nothing was changed"),
        None => format!("nothing was changed: to agree, add --agree-to-terms.\n{terms}"),
    };
    Err(Failure::new(code::REFUSED, text))
}
