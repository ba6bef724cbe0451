//! `tepui security` and `tepui authority`.

use super::ca_advice;
use super::{Changing, facts, get, send, time};
use crate::contexts::To;
use crate::credentials::{self, file::save_in};
use crate::failure::{Failure, code};
use crate::list::span;
use crate::session::Session;
use crate::text::counted;
use clap::{Args, Subcommand};
use serde_json::json;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use tepui_core::access::Mode;
use tepui_process::cli::security::Hidden;
use tepui_process::net::address;
use tepui_security::api::{self, Force, Issued, NewAuthority, Purpose, Status, some_of};
use tepui_security::directory::{self, Directory};
use tepui_security::token::Token;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
To secure a running cluster, without restarting a task:
  tepui security enable
  tepui token create --join agent
  tepui security join MASTERS TOKEN --ip IP --security_dir WORK_DIR/security   # on each agent
  tepui security enforce")]
pub struct Security {
    #[command(subcommand)]
    step: Option<Step>,
    #[command(flatten)]
    pub(super) how: Changing,
}

#[derive(Clone, Debug, Subcommand)]
enum Step {
    /// Create the cluster's CA and store the first administrator's token. Unauthenticated callers
    /// keep all permissions until `enforce`.
    Enable(Own),
    /// Give this host's running agent a certificate.
    Join(Join),
    /// Require authentication for all callers. This cannot be undone.
    Enforce {
        /// Continue even if some nodes have no certificate. They are refused from then on.
        #[arg(long)]
        force: bool,
    },
    /// Set the networks from which principals may connect without TLS. Others on those networks can
    /// read their credentials.
    #[command(after_help = "Example:\n  tepui security plain 10.0.3.0/24 127.0.0.1")]
    Plain {
        /// The networks, each as ADDRESS or ADDRESS/BITS. They replace the current list.
        #[arg(required_unless_present = "none", value_delimiter = ',')]
        networks: Vec<String>,
        /// Require TLS on all networks.
        #[arg(long, conflicts_with = "networks")]
        none: bool,
    },
}

/// Flags for a CA that the operator provides.
#[derive(Clone, Debug, Args)]
struct Own {
    /// Your own CA certificate, in PEM format. By default, the leader generates a CA.
    #[arg(long = "ca_file", value_name = "PATH", requires = "ca_key_file")]
    ca_file: Option<PathBuf>,
    /// The CA's private key, in PEM format.
    #[arg(long = "ca_key_file", value_name = "PATH", requires = "ca_file")]
    ca_key_file: Option<PathBuf>,
}

impl Own {
    fn read(&self) -> Result<NewAuthority, Failure> {
        let (Some(certificate), Some(key)) = (&self.ca_file, &self.ca_key_file) else {
            return Ok(NewAuthority::default());
        };
        let read = |path: &PathBuf| {
            let failed = |error| Failure::usage(format!("{}: {error}", path.display()));
            tepui_process::text_file::read(path).map_err(failed)
        };
        let certificate = read(certificate)?;
        let key = read(key)?;
        let own = Some(api::OwnAuthority { certificate, key });
        Ok(NewAuthority { own })
    }
}

#[derive(Clone, Debug, Args)]
struct Join {
    /// The masters: HOST:PORT[,HOST:PORT..].
    masters: String,
    /// A token from `tepui token create --join agent`.
    #[arg(env = "TEPUI_JOIN_TOKEN", hide_env_values = true)]
    token: Hidden,
    /// The agent's --security_dir, which by default is the directory `security` in its --work_dir.
    #[arg(long = "security_dir", value_name = "DIR")]
    security_dir: PathBuf,
    /// The IP address that other hosts use to connect to this host.
    #[arg(long)]
    ip: IpAddr,
    /// A DNS name to include in the host's certificate.
    #[arg(long)]
    hostname: Option<String>,
}

impl Join {
    fn run(&self) -> Result<(), Failure> {
        let token: Token = self.token.0.parse().map_err(Failure::usage)?;
        if token.purpose != Purpose::Agent {
            let text = "this needs a token from `tepui token create --join agent`";
            return Err(Failure::usage(text));
        }
        let names = [Some(self.ip.to_string()), self.hostname.clone()];
        let names = Vec::from_iter(names.into_iter().flatten());
        let directory = Directory::new(&self.security_dir);
        let masters: Result<Vec<_>, _> = self.masters.split(',').map(address::parse).collect();
        let masters = masters.map_err(Failure::usage)?;
        let joining = directory::join(&directory, &masters, &token, "", &names);
        match credentials::wait(joining)? {
            Ok(_) => Ok(()),
            Err(refused) if refused.is_final => Err(Failure::new(code::REFUSED, refused.why)),
            Err(refused) => Err(Failure::new(code::NO_MASTER, refused.why)),
        }
    }
}

impl Security {
    pub(super) fn to(&self) -> To {
        match &self.step {
            // `join` takes the masters as an argument, so connect only to those, not to the current
            // context's masters.
            Some(Step::Join(join)) => To {
                master: Some(join.masters.clone()),
                ..To::default()
            },
            _ => self.how.asking.to.clone(),
        }
    }

    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let how = &self.how;
        match &self.step {
            None => {}
            Some(Step::Enable(own)) => return self.enable(session, &own.read()?),
            Some(Step::Join(join)) => {
                join.run()?;
                return how.asking.done(session, "This host has its identity.");
            }
            Some(Step::Enforce { force }) => {
                how.confirm(
                    session,
                    "Permanently refuse unauthenticated callers?".into(),
                )?;
                send(session, api::ENFORCE, &Force { force: *force })?;
                return how.asking.done(session, "The cluster is secure.");
            }
            Some(Step::Plain { networks, .. }) => {
                how.protect(
                    session,
                    "Replace the networks that may connect without TLS?".into(),
                )?;
                let networks = networks.clone();
                send(session, api::PLAIN_NETWORKS, &api::Networks { networks })?;
            }
        }
        let status: Status = get(session, api::STATUS)?;
        how.asking
            .show(session, &status, &describe(&status, session))
    }

    fn enable(&self, session: &mut Session<'_, '_>, new: &NewAuthority) -> Result<(), Failure> {
        let question = "Start securing the cluster?";
        self.how.confirm(session, question.into())?;
        let issued: Issued = session.call(api::ENABLE, Some(new))?;
        let token = credentials::parse(&issued.token, "the leader's token")?;
        let settings = session.around.settings.as_deref();
        let target = &session.target;
        let saved = save_in(settings, &token, &target.masters, target.name.as_deref());
        let kept = match &saved {
            Ok(context) => format!("It is stored with the context {context}"),
            // The token could not be stored, so print it: it cannot be retrieved again.
            Err(why) => format!("It cannot be stored ({}): {}", why.message, issued.token),
        };
        let text = format!(
            "The cluster now has a CA, and you have the token of the principal {}. \
             {kept}\nUnauthenticated callers can still do everything. `tepui security` shows the \
             remaining steps.",
            api::OPERATOR
        );
        let json = json!({ "token": issued.token, "context": saved.ok() });
        self.how.asking.show(session, &json, &text)
    }
}

fn describe(status: &Status, session: &Session<'_, '_>) -> String {
    let (mode, next) = match status.mode {
        Mode::Open => (
            "open: insecure, every admitted caller can do everything",
            "tepui security enable",
        ),
        Mode::Securing => (
            "securing: unauthenticated callers can still do everything",
            if status.without_identity.is_empty() {
                "give your scripts tokens, then: tepui security enforce"
            } else {
                "on these hosts: tepui security join --help"
            },
        ),
        Mode::Secure => ("secure", ""),
    };
    let authority = status
        .pin
        .as_ref()
        .zip(status.authority_expires)
        .map(|(pin, end)| {
            let number = status.authority;
            let state = if end.saturating_mul(1_000) < session.now().0 {
                "expired on"
            } else {
                "valid until"
            };
            let end = time(end, session.now());
            format!("number {number}, pin {pin}, {state} {end}")
        });
    let hosts = authority.as_ref().map(|_| status.hosts.to_string());
    let rotation = status.is_rotating.then(|| progress(status));
    facts([
        ("mode", mode.into()),
        ("authority", authority.unwrap_or_default()),
        ("rotation", rotation.unwrap_or_default()),
        ("hosts", hosts.unwrap_or_default()),
        ("no identity", some_of(&status.without_identity)),
        ("plain from", status.plain_networks.join(", ")),
        ("next", next.into()),
    ])
}

fn progress(status: &Status) -> String {
    let renewed = status.hosts.saturating_sub(status.behind.len());
    let text = format!("{renewed} of {} renewed", counted(status.hosts, "hosts"));
    if status.behind.is_empty() {
        text
    } else {
        format!("{text}; waiting for {}", some_of(&status.behind))
    }
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tepui authority >authority.crt
  curl --cacert authority.crt -H \"Authorization: Bearer $TEPUI_TOKEN\" https://MASTER/state
  tepui authority rotate")]
pub struct Authority {
    #[command(subcommand)]
    verb: Option<Rotation>,
    #[command(flatten)]
    pub(super) how: Changing,
}

#[derive(Clone, Debug, Subcommand)]
enum Rotation {
    /// Replace the CA, and wait until all hosts have renewed their certificates. Tokens stay valid.
    Rotate {
        #[command(flatten)]
        own: Own,
        /// Stop waiting after this time and exit with code 124. The rotation continues.
        #[arg(long, value_name = "TIME", value_parser = span, default_value = "10m")]
        timeout: Duration,
    },
    /// Stop trusting the previous CAs now. This happens automatically once all hosts have renewed
    /// their certificates.
    Retire {
        /// Continue even if some hosts have not renewed their certificates.
        #[arg(long)]
        force: bool,
    },
}

impl Authority {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let how = &self.how;
        match &self.verb {
            None => {
                let pem = ca_advice::current(session)?;
                ca_advice::warn_without_root(session, &pem);
                how.asking.show(session, &json!({ "pem": pem }), &pem)
            }
            Some(Rotation::Rotate { own, timeout }) => {
                let new = own.read()?;
                ca_advice::warn_before_rotation(session, &new)?;
                how.confirm(session, "Replace the cluster's CA?".into())?;
                send(session, api::ROTATE, &new)?;
                let status = rotated(session, *timeout)?;
                let text = "All hosts have certificates from the new CA. `tepui ca` prints its \
                         certificate for other programs.";
                how.asking.show(session, &status, text)
            }
            Some(Rotation::Retire { force }) => {
                how.confirm(session, "Stop trusting the previous CAs?".into())?;
                send(session, api::RETIRE, &Force { force: *force })?;
                (how.asking).done(session, "Only the newest CA is trusted.")
            }
        }
    }
}

/// Waits for a rotation to complete, and prints its progress meanwhile.
fn rotated(session: &mut Session<'_, '_>, timeout: Duration) -> Result<Status, Failure> {
    let start = session.now();
    let mut shown = String::new();
    while Duration::from_millis(session.now().0.saturating_sub(start.0)) <= timeout {
        let text = match get::<Status>(session, api::STATUS) {
            Ok(status) if !status.is_rotating => return Ok(status),
            Ok(status) => session.shown(&progress(&status)),
            // Keep waiting, because the rotation continues after a change of leader.
            Err(failure) if failure.code == code::NO_MASTER => failure.message,
            Err(failure) => return Err(failure),
        };
        if text != shown {
            session.hint(format_args!("{text}"));
            shown = text;
        }
        session.around.world.sleep(Duration::from_millis(500));
    }
    let text = "the rotation continues: `tepui security` shows its progress. Revoke hosts that \
                will not return with `tepui hosts revoke`";
    Err(Failure::new(code::TIMEOUT, text))
}
