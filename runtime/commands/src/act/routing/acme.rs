//! `tepui acme`: the CA from which published domains get their certificates.

use super::write_json;
use crate::act::Consent;
use crate::act::schedulers::flow::rejected;
use crate::act::setup;
use crate::act::steps::done;
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::session::{API, Session, refused};
use crate::text::plain;
use crate::world::Request;
use clap::{Args, Subcommand};
use serde_json::json;
use std::io::Read;
use std::path::{Path, PathBuf};
use tepui_api::change::Change;
use tepui_api::change::setup::AcmeSettings;
use tepui_api::error::ErrorBody;
use tepui_api::routes::change::{ChangeOptions, ChangeRequest};
use tepui_api::schedulers::network::Account;

/// The maximum size of `--ca_file`.
const CA_FILE_BYTES_MAX: u64 = 256 << 10;

/// The maximum size of an error response that is read.
const REFUSAL_BYTES_MAX: u64 = 1 << 20;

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
    let account: Account = session.view("acme")?;
    match &flags.verb {
        None if flags.json => write_json(session, &account),
        None => session.say(format_args!("{}", plain(&account.describe()))),
        Some(Verb::Enable(flags)) => enable(session, flags),
        Some(Verb::Disable { consent }) if !account.enabled => {
            let text = "Automatic certificates are already disabled.";
            done(session, *consent, text)
        }
        Some(Verb::Disable { consent }) => setup::make(session, &Change::DisableAcme {}, *consent),
        Some(Verb::Retry { domain, consent }) => {
            let domain = domain.clone();
            setup::make(session, &Change::RetryCertificate { domain }, *consent)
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

fn enable(session: &mut Session<'_, '_>, flags: &Enable) -> Result<(), Failure> {
    let mut settings = AcmeSettings {
        agree_to_terms: flags.agree_to_terms,
        directory: flags.directory.clone(),
        email: flags.email.clone(),
        trusted_roots: flags.ca_file.as_deref().map(read_roots).transpose()?,
        skip_self_check: flags.skip_self_check,
    };
    let change = Change::EnableAcme(settings.clone());
    let Some(preview) = setup::confirm(session, &change, flags.consent)? else {
        return Ok(());
    };
    if flags.agree_to_terms {
        setup::apply(session, &change, &preview.expect)?;
    } else if let Some(terms) = enable_without_agreement(session, change, &preview.expect)? {
        ask_for_agreement(session, &plain(&terms))?;
        settings.agree_to_terms = true;
        setup::apply(session, &Change::EnableAcme(settings), &preview.expect)?;
    }
    let account: Account = session.view("acme")?;
    done(session, flags.consent, &account.describe())
}

/// If the scheduler refuses only because the agreement is missing, returns its message, which
/// contains the URL of the terms.
fn enable_without_agreement(
    session: &mut Session<'_, '_>,
    change: Change,
    expect: &str,
) -> Result<Option<String>, Failure> {
    let options = ChangeOptions {
        expect: expect.to_owned(),
        ..ChangeOptions::default()
    };
    let request = json!(ChangeRequest { change, options }).to_string();
    let path = format!("{API}change");
    let reply = session.send(&Request::new(&path, Some(&request), Some(setup::TIMEOUT)))?;
    if (200..300).contains(&reply.status) {
        return Ok(None);
    }
    let mut body = Vec::new();
    let read = reply.body.take(REFUSAL_BYTES_MAX).read_to_end(&mut body);
    read.map_err(|error| session.broken(&error))?;
    let fields = serde_json::from_slice(&body).map_or_default(|error: ErrorBody| error.fields);
    match fields
        .into_iter()
        .find(|field| field.path == AcmeSettings::AGREEMENT)
    {
        Some(field) => Ok(Some(field.error)),
        None => Err(rejected(refused(
            reply.status,
            &body,
            &session.target.masters,
        ))),
    }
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
