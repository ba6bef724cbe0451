//! `tepui secret`: the secrets and configuration files of apps and jobs.

use super::confirm;
use crate::contexts::To;
use crate::failure::{Failure, code};
use crate::list::{Only, Shown, refuse_before_subcommand};
use crate::session::{Session, encoded};
use crate::table::{Cell, Head, Table};
use crate::text::{counted, day_clock, json_line};
use clap::{Args, Subcommand};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_api::schedulers::queue::{Submission, UNFINISHED};
use tepui_api::schedulers::{App, Job, Rows};
use tepui_api::time::Moment;
use tepui_apps::ACME_SECRET_PREFIX;
use tepui_core::access::{Action, Object, Rights, SECRET_BYTES_MAX, check_secret_name};
use tepui_security::api::{WHOAMI, Whoami};
use tepui_security::secrets::{self as api, List};

const OPEN: &str = "This cluster is insecure: every caller that it admits can read its \
                    secrets by running a task.";

/// Flags of `tepui secret`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
    #[command(flatten)]
    pub to: To,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
struct ListFlags {
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    only: Only,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// Create or update a secret. The value is read from standard input, or from a prompt.
    ///
    /// If the input is a single line, its final newline is removed. Any other input, and the
    /// content of --file, is stored byte for byte. The maximum size is 500 KiB.
    Set {
        /// The secret's name, such as shop/db/password.
        #[arg(value_parser = name)]
        name: String,
        /// Store the content of this file. /dev/stdin keeps the input's final newline.
        #[arg(long, value_name = "PATH")]
        file: Option<PathBuf>,
        /// Refuse to replace an existing secret.
        #[arg(long = "only_new")]
        only_new: bool,
        /// Skip the confirmation prompt of a protected context. Also requires --context.
        #[arg(short, long)]
        yes: bool,
    },
    /// List the secrets, and the apps and jobs that use them. No command shows a value.
    List(ListFlags),
    /// Delete a secret. Running tasks keep their copy, and new tasks wait until it exists again.
    Delete {
        #[arg(value_parser = name)]
        name: String,
        /// Skip the confirmation prompt. A protected context also requires --context.
        #[arg(short, long)]
        yes: bool,
    },
}

fn name(text: &str) -> Result<String, String> {
    let name = text.trim_prefix('/');
    check_secret_name(name).map_err(|why| why.0)?;
    Ok(name.to_owned())
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let Some(verb) = &flags.verb else {
        return list(session, &flags.list);
    };
    refuse_before_subcommand(&flags.list)?;
    match verb {
        Verb::List(flags) => list(session, flags),
        Verb::Set {
            name,
            file,
            only_new,
            yes,
        } => {
            if *only_new {
                require_new(session, name)?;
            }
            set(session, name, file.as_deref(), *yes)
        }
        Verb::Delete { name, yes } => delete(session, name, *yes),
    }
}

fn require_new(session: &mut Session<'_, '_>, name: &str) -> Result<(), Failure> {
    let list: List = session.call(api::LIST, None::<&()>)?;
    let why = if list.secrets.iter().any(|one| one.name == name) {
        "exists already"
    } else if !own_rights(session).allows(Action::ViewSecrets, &Object::secret(name)) {
        "may exist already, and you may not view it"
    } else {
        return Ok(());
    };
    let text = format!("the secret {name} {why}. To replace it, run: tepui secret set {name}");
    Err(Failure::new(code::FAILED, text))
}

fn set(
    session: &mut Session<'_, '_>,
    name: &str,
    file: Option<&Path>,
    yes: bool,
) -> Result<(), Failure> {
    if session.target.is_protected {
        confirm(session, format!("Set the secret {name}?"), yes)?;
    }
    let value = api::Value(value(session, name, file)?);
    let size = counted(value.0.len(), "bytes");
    let name = name.to_owned();
    let done = format!("Stored the secret {name} ({size}).");
    let list: List = session.call(api::SET, Some(&api::Set { name, value }))?;
    if list.is_open {
        session.hint(format_args!("{OPEN}"));
    }
    session.say(format_args!("{done}"))
}

fn value(
    session: &mut Session<'_, '_>,
    name: &str,
    file: Option<&Path>,
) -> Result<Vec<u8>, Failure> {
    let read = |source: &mut dyn Read| {
        let mut bytes = Vec::new();
        let limited = source
            .take(SECRET_BYTES_MAX as u64 + 1)
            .read_to_end(&mut bytes);
        limited.map(|_| bytes)
    };
    let bytes = match file {
        Some(path) => (File::open(path).and_then(|mut file| read(&mut file)))
            .map_err(|error| Failure::usage(format!("--file {}: {error}", path.display()))),
        None if session.around.world.take_terminal(true) => {
            let typed = prompt(session, name);
            session.around.world.take_terminal(false);
            session.hint(format_args!(""));
            typed
        }
        None => read(&mut io::stdin())
            .map_err(|error| Failure::usage(format!("cannot read standard input: {error}"))),
    };
    let mut bytes = bytes?;
    if bytes.len() > SECRET_BYTES_MAX {
        let text = format!("a secret can be at most {SECRET_BYTES_MAX} bytes");
        return Err(Failure::usage(text));
    }
    match (single_line(&bytes), file) {
        (Some(length), None) => {
            bytes.truncate(length);
            session.hint(format_args!(
                "The final newline was removed: --file /dev/stdin keeps it."
            ));
        }
        (Some(_), Some(_)) => session.hint(format_args!("The final newline is part of the value.")),
        (None, _) => {}
    }
    // Empty input most likely means that the previous command in the pipe failed.
    if bytes.is_empty() && file.is_none() {
        let text = "the value is empty, so nothing was changed; to store an empty value, add \
                    --file /dev/null";
        return Err(Failure::usage(text));
    }
    Ok(bytes)
}

/// Returns the length without the newline, if `bytes` is exactly one line of text.
fn single_line(bytes: &[u8]) -> Option<usize> {
    let line = str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let line = line.trim_suffix('\r');
    (!line.contains(['\n', '\0'])).then_some(line.len())
}

/// Reads one line from a terminal in raw mode, which does not echo it.
pub fn prompt(session: &mut Session<'_, '_>, name: &str) -> Result<Vec<u8>, Failure> {
    write!(session.around.errors, "Value of {name} (not shown): ")?;
    let mut typed = Vec::new();
    while typed.len() <= SECRET_BYTES_MAX {
        let keys = session.around.world.keys(Duration::from_secs(60));
        for (index, key) in keys.iter().enumerate() {
            match key {
                b'\r' | b'\n' if keys[index..].trim_ascii().is_empty() => return Ok(typed),
                b'\r' | b'\n' => {
                    // Drain the input, or the shell would run the rest of the pasted text.
                    while session.around.world.keys(Duration::from_millis(200)).len() > 1 {}
                    return Err(Failure::usage("the value has several lines: use --file"));
                }
                // The bytes 3 and 4 are Ctrl-C and Ctrl-D, which cancel the input.
                3 | 4 => return Err(Failure::new(code::INTERRUPTED, "")),
                // Backspace removes all bytes of a character.
                8 | 127 => while typed.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
                // Ctrl-U clears everything typed so far.
                21 => typed.clear(),
                _ => typed.push(*key),
            }
        }
    }
    Ok(typed)
}

fn list(session: &mut Session<'_, '_>, flags: &ListFlags) -> Result<(), Failure> {
    flags
        .shown
        .list(session, flags.json, &["name"], &mut |session, as_json| {
            print_list(session, &flags.only, as_json)
        })
}

fn print_list(session: &mut Session<'_, '_>, only: &Only, as_json: bool) -> Result<(), Failure> {
    let list: List = session.call(api::LIST, None::<&()>)?;
    let mut users = users(session);
    let now = session.now();
    let rights = own_rights(session);
    let mut rows = Vec::new();
    let stored = list.secrets.iter().map(|one| (one.name.clone(), Some(one)));
    let mut all: BTreeMap<_, _> = users.keys().map(|name| (name.clone(), None)).collect();
    all.extend(stored);
    let mut all = Vec::from_iter(all);
    only.retain(&mut all, "secret", |(name, _), wanted| {
        name == wanted.trim_start_matches('/')
    })?;
    for (name, stored) in all {
        let users = users.remove(&name).unwrap_or_default();
        let (version, changed) = stored.map(|one| (one.version, one.changed)).unzip();
        // The list omits the secrets that the caller may not view, whether or not they exist.
        let is_visible = rights.allows(Action::ViewSecrets, &Object::secret(&name));
        if as_json {
            let mut used_by = users.in_tasks;
            for app in users.as_certificate {
                if !used_by.contains(&app) {
                    used_by.push(app);
                }
            }
            let row = json!({
                "name": name,
                "version": version,
                "changed": changed,
                "used_by": used_by,
                "visible": is_visible,
            });
            session.say(format_args!("{}", json_line(&row.to_string())))?;
            continue;
        }
        let changed = match changed {
            Some(at) => day_clock(Moment(at.0.unsigned_abs()), now),
            None if is_visible => String::from("missing"),
            None => String::from("not visible"),
        };
        let mut used_by = users.in_tasks;
        for app in users.as_certificate {
            used_by.push(format!("{app} (certificate)"));
        }
        if used_by.is_empty() && name.starts_with(ACME_SECRET_PREFIX) {
            used_by.push(String::from("automatic certificates"));
        }
        rows.push([name, changed, used_by.join(", ")].map(Cell::from).into());
    }
    if !rows.is_empty() {
        let is_number = false;
        let heads = ["SECRET", "SET", "USED BY"].map(|title| Head { title, is_number });
        let screen = session.around.screen.map(|screen| screen.columns);
        Table::new(heads.into(), screen, session.around.has_colour)
            .write(session.around.out, rows)?;
    }
    match list.secrets.is_empty() {
        true if !rights.is_admin() && rights.secrets.is_empty() => session.hint(format_args!(
            "Your permissions cover no secrets: see `tepui whoami`."
        )),
        true => session.hint(format_args!(
            "There are no secrets. Create one with: tepui secret set NAME"
        )),
        false if list.is_open => session.hint(format_args!("{OPEN}")),
        false => {}
    }
    Ok(())
}

/// The caller's permissions. If the masters do not report them, every secret counts as visible.
pub fn own_rights(session: &mut Session<'_, '_>) -> Rights {
    let me = session.call::<Whoami>(WHOAMI, None::<&()>);
    me.map_or_else(|_| Rights::all(), |me| me.rights)
}

fn delete(session: &mut Session<'_, '_>, name: &str, yes: bool) -> Result<(), Failure> {
    let users = users(session).remove(name).unwrap_or_default();
    if !users.as_certificate.is_empty() {
        let apps = session.shown(&users.as_certificate.join(", "));
        session.hint(format_args!(
            "{name} is the certificate of {apps}. Load balancers need it to serve HTTPS."
        ));
    }
    if name.starts_with(ACME_SECRET_PREFIX) {
        session.hint(format_args!(
            "{name} belongs to the automatic certificates. HTTPS may fail until the CA has \
             replaced it, and CAs limit how often they do that."
        ));
    }
    if !users.in_tasks.is_empty() {
        let users = session.shown(&users.in_tasks.join(", "));
        session.hint(format_args!(
            "{name} is used by {users}. Running tasks keep it, but no new ones start without it."
        ));
    }
    confirm(session, format!("Delete the secret {name}?"), yes)?;
    let done = format!("Deleted the secret {name}.");
    let name = name.to_owned();
    session.call::<()>(api::DELETE, Some(&api::Delete { name }))?;
    session.say(format_args!("{done}"))
}

/// The work that uses one secret, each as a text such as `app /shop/web`.
#[derive(Default)]
struct Users {
    in_tasks: Vec<String>,
    as_certificate: Vec<String>,
}

/// For each secret, the apps, jobs and unfinished submissions that use it and that the caller
/// may see.
fn users(session: &mut Session<'_, '_>) -> BTreeMap<String, Users> {
    let mut users: BTreeMap<String, Users> = BTreeMap::new();
    for app in rows::<App>(session, "apps", "apps?") {
        let user = format!("app {}", app.id);
        for name in app.progress.secrets {
            users.entry(name).or_default().in_tasks.push(user.clone());
        }
        for name in app.progress.certificate_secrets {
            users
                .entry(name)
                .or_default()
                .as_certificate
                .push(user.clone());
        }
    }
    for job in rows::<Job>(session, "jobs", "jobs?") {
        let user = format!("job {}", job.name);
        for name in job.secrets {
            users.entry(name).or_default().in_tasks.push(user.clone());
        }
    }
    let unfinished = format!("queue?status={UNFINISHED}&");
    for submission in rows::<Submission>(session, "submissions", &unfinished) {
        let user = format!("submission {}", submission.id);
        for name in submission.secrets {
            users.entry(name).or_default().in_tasks.push(user.clone());
        }
    }
    users
}

/// Reads a list from all schedulers. `start` is its path, up to the next parameter. Failures are
/// only reported, so that secrets can be managed while a scheduler is down.
fn rows<R: DeserializeOwned>(session: &mut Session<'_, '_>, list: &str, start: &str) -> Vec<R> {
    const PAGE: usize = 1000;
    const ROWS_MAX: usize = 1_000_000;
    let mut rows = Vec::new();
    let mut schedulers = vec![String::new()];
    while let Some(id) = schedulers.pop() {
        for offset in (0..ROWS_MAX).step_by(PAGE) {
            let path = format!(
                "{start}framework={}&limit={PAGE}&offset={offset}",
                encoded(&id)
            );
            let page: Rows<R> = match session.view(&path) {
                Ok(page) => page,
                Err(failure) if failure.code == code::MISSING => break,
                Err(Failure { message, .. }) => {
                    session.hint(format_args!("More {list} may use secrets: {message}"));
                    break;
                }
            };
            if id.is_empty() && offset == 0 {
                schedulers.extend(page.scheduler.others.into_iter().map(|(id, _)| id));
            }
            rows.extend(page.items);
            if page.next.is_none() {
                break;
            }
        }
    }
    rows
}

#[test]
fn only_a_single_line_of_text_loses_its_newline() {
    let lengths = [
        &b"ab\n"[..],
        b"ab\r\n",
        b"ab",
        b"a\nb\n",
        b"\xff\n",
        b"a\0\n",
    ]
    .map(single_line);
    assert_eq!(lengths, [Some(2), Some(2), None, None, None, None]);
}
