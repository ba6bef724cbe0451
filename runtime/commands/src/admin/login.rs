//! Implements the command `tepui login`.

use super::{Asking, get, time, tokens};
use crate::act::secrets::prompt;
use crate::command::with;
use crate::contexts::Target;
use crate::credentials::{self, file::save_in};
use crate::failure::{Failure, code};
use crate::session::{Session, TIMEOUT};
use crate::world::Environment;
use clap::Args;
use serde_json::json;
use std::path::{Path, PathBuf};
use tepui_http::secure::Name;
use tepui_process::net::find::Masters;
use tepui_security::api::{self, Issued, NewToken, Purpose, Whoami};
use tepui_security::directory::Directory;
use tepui_security::token::Token;

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  tepui login 10.0.0.1:5050               # asks for the token
  tepui login 10.0.0.1:5050 --name prod <prod.token
  tepui login --link")]
pub struct Flags {
    /// The cluster's masters. The token is read from standard input or --token_file. It replaces
    /// any token stored for this cluster, which becomes the current context.
    #[arg(required_unless_present = "link", conflicts_with = "link")]
    masters: Option<String>,
    /// The name of the cluster's context [default: the address of the first master].
    #[arg(long, conflicts_with = "link")]
    name: Option<String>,
    /// Recover from lost tokens: on a master's host, create a new token with the host's certificate
    /// in this directory.
    #[arg(long = "security_dir", value_name = "DIR", conflicts_with = "link")]
    security_dir: Option<PathBuf>,
    /// Print a one-time login link for the web UI instead of storing a token.
    #[arg(long)]
    link: bool,
    /// The principal to log in as with --link or --security_dir [default: you; with --security_dir:
    /// operator].
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// How long the link is valid [default: 10m].
    #[arg(long, value_name = "TIME", value_parser = tokens::seconds, conflicts_with = "masters")]
    ttl: Option<u64>,
    #[command(flatten)]
    asking: Asking,
}

pub fn run(around: &mut Environment<'_>, flags: &Flags) -> Result<(), Failure> {
    let Some(masters) = &flags.masters else {
        return with(around, &flags.asking.to, |at| flags.link(at));
    };
    // Detect a token passed in place of the masters before parsing them, because the parse error
    // would print the token.
    if masters.starts_with(tepui_security::token::PREFIX) {
        let text = "give the masters as the argument, and the token on standard input";
        return Err(Failure::usage(text));
    }
    masters.parse::<Masters>().map_err(Failure::usage)?;
    let target = Target {
        masters: masters.clone(),
        name: None,
        is_protected: false,
        is_named: false,
    };
    let timeout = TIMEOUT;
    let session = &mut Session {
        around,
        target,
        timeout,
    };
    let token = flags.token(session)?;
    credentials::install(token.clone(), masters)?;
    let Whoami { name, .. } = get(session, api::WHOAMI)?;
    let settings = session.around.settings.as_deref();
    let context = save_in(settings, &token, masters, flags.name.as_deref())?;
    credentials::later::learn(settings, masters);
    let text = format!("Logged in as {name}. Commands use the context {context} from now on.");
    let json = json!({ "name": name, "context": context });
    flags.asking.show(session, &json, &text)
}

impl Flags {
    fn token(&self, session: &mut Session<'_, '_>) -> Result<Token, Failure> {
        let text = match (&self.security_dir, &self.asking.to.token_file) {
            (Some(directory), _) => self.by_host(session, directory)?,
            _ if self.principal.is_some() => {
                return Err(Failure::usage("--principal needs --link or --security_dir"));
            }
            (None, Some(path)) => credentials::secret_in(path, "--token_file")?,
            (None, None) if session.around.world.take_terminal(true) => {
                let typed = prompt(session, "the token");
                session.around.world.take_terminal(false);
                session.hint(format_args!(""));
                String::from_utf8_lossy(&typed?).into_owned()
            }
            (None, None) => credentials::first_line(Ok(std::io::stdin()), "standard input")?,
        };
        credentials::parse(&text, "the token")
    }

    fn by_host(&self, session: &mut Session<'_, '_>, directory: &Path) -> Result<String, Failure> {
        let identity = Directory::new(directory)
            .install()
            .map_err(Failure::usage)?;
        if !identity.is_some_and(|own| matches!(own.name(), Ok(Name::Master { .. }))) {
            let text = format!(
                "{} does not contain a master's identity",
                directory.display()
            );
            return Err(Failure::new(code::REFUSED, text));
        }
        let request = NewToken {
            purpose: Purpose::Principal,
            principal: Some(self.principal.as_deref().unwrap_or(api::OPERATOR).into()),
            ttl_seconds: None,
            uses: None,
            note: String::from("made on a master's host"),
        };
        Ok(session.call::<Issued>(api::TOKENS, Some(&request))?.token)
    }

    fn link(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        // Build the link from an address that the masters report. Browsers accept only the
        // addresses in the certificate, which may not include the one that the user gave.
        let masters = super::masters(session).ok();
        let master = masters.and_then(|all| all.into_iter().next());
        let given = session.target.masters.split(',').next().unwrap_or_default();
        let master = master.unwrap_or_else(|| given.to_owned());
        let request = api::Login {
            principal: self.principal.clone(),
            ttl_seconds: self.ttl,
        };
        let issued: Issued = session.call(api::LOGIN, Some(&request))?;
        if !self.asking.json
            && let Some(end) = issued.expires
        {
            let end = time(end, session.now());
            session.hint(format_args!("This link works once, until {end} UTC:"));
        }
        let link = format!("https://{master}/#login={}", issued.token);
        let json = json!({ "link": link, "expires": issued.expires });
        self.asking.show(session, &json, &link)
    }
}
