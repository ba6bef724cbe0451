//! Selects the cluster that a command connects to, and manages the file of named clusters
//! (contexts).

use crate::credentials::{self, PROBE_TIMEOUT};
use crate::daily::settings;
use crate::failure::{Failure, code};
use crate::world::Environment;
use clap::Args;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tepui_process::cli;
use tepui_process::disk::replaced;
use tepui_process::net::find::Masters;

/// The default master, if no flag, context or variable specifies one.
pub const HERE: &str = "127.0.0.1:5050";

const FILE: &str = "contexts.toml";

/// Flags that select a cluster.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Cluster")]
pub struct To {
    /// The cluster's masters: host:port[,host:port..], zk://host:port/path or file:///path.
    /// Defaults to the current context, then MESOS_MASTER, then 127.0.0.1:5050.
    #[arg(
        long,
        env = "TEPUI_MASTER",
        hide_env_values = true,
        value_name = "MASTERS",
        global = true
    )]
    pub master: Option<String>,
    /// A context from `tepui context`, instead of --master.
    #[arg(long, value_name = "CONTEXT", global = true)]
    pub context: Option<String>,
    /// A file with your token for a secure cluster. Defaults to TEPUI_TOKEN, then the token stored
    /// by `tepui login`.
    #[arg(long = "token_file", env = "TEPUI_TOKEN_FILE", hide_env_values = true)]
    #[arg(value_name = "PATH", global = true)]
    pub token_file: Option<PathBuf>,
}

/// Like [`To`], for commands that also exist in Mesos. For these, `MESOS_MASTER` acts as
/// `--master`, as it does in Mesos.
#[derive(Clone, Debug, Default, Args)]
pub struct Reach {
    /// The cluster's masters: host:port[,host:port..], zk://host:port/path or file:///path. The
    /// current context, if there is one, replaces the default [default: 127.0.0.1:5050].
    #[arg(long, env = "TEPUI_MASTER", hide_env_values = true)]
    pub master: Vec<String>,
    /// A context from `tepui context`, instead of --master.
    #[arg(long, value_name = "CONTEXT")]
    pub context: Option<String>,
    /// A file with your token for a secure cluster. Defaults to TEPUI_TOKEN, then the token stored
    /// by `tepui login`.
    #[arg(long = "token_file", env = "TEPUI_TOKEN_FILE", hide_env_values = true)]
    #[arg(value_name = "PATH")]
    pub token_file: Option<PathBuf>,
}

/// Whether a command only reads a cluster, or changes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Read,
    /// A change. A protected context allows it only if `--context` is given explicitly.
    Change,
}

impl Reach {
    fn target(&self) -> Result<Target, Failure> {
        let to = To {
            master: (!self.master.is_empty()).then(|| self.master.join(",")),
            context: self.context.clone(),
            token_file: None,
        };
        let mesos_master = std::env::var("MESOS_MASTER").ok();
        find(&to, settings().as_deref(), mesos_master.as_deref())
    }

    /// Makes this process use the token from `--token_file` or `TEPUI_TOKEN`, and returns whether
    /// there is one. Stored tokens are ignored, because the caller is a daemon.
    ///
    /// # Errors
    /// If the token is invalid.
    pub fn use_given_token(&self) -> Result<bool, cli::Failure> {
        let Some(token) = credentials::given(self.token_file.as_deref())? else {
            return Ok(false);
        };
        credentials::install(token, &self.target()?.masters)?;
        Ok(true)
    }

    /// Makes this process use the user's token, if there is one, for the cluster that `server`
    /// belongs to. `server` is the `HOST:PORT` of a scheduler. The masters are contacted only to
    /// obtain tickets for it.
    ///
    /// # Errors
    /// If the token is invalid, or the context is unknown.
    pub fn use_token_for(&self, server: &str) -> Result<(), cli::Failure> {
        if self.use_given_token()? {
            return Ok(());
        }
        let tokens = credentials::file::Stored::read(settings().as_deref()).unwrap_or_default();
        match credentials::probe(&tokens, server, PROBE_TIMEOUT)? {
            Some(token) => Ok(credentials::install(token, &self.target()?.masters)?),
            None => Ok(()),
        }
    }

    /// Finds the masters and the token for them, in the same way as operator commands such as
    /// `tepui status`.
    ///
    /// # Errors
    /// If the address or the token is invalid, or the context is unknown or protected.
    pub fn masters(&self, access: Access) -> Result<Masters, cli::Failure> {
        let target = self.target()?;
        let is_guarded = access == Access::Change && target.is_protected && !target.is_named;
        if is_guarded && let Some(name) = &target.name {
            return Err(cli::Failure {
                message: format!("{name} is protected: add --context {name}"),
                code: code::REFUSED,
            });
        }
        let token_file = self.token_file.as_deref();
        credentials::choose(&target, token_file, settings().as_deref(), PROBE_TIMEOUT)?;
        let masters = target.masters.parse();
        masters.map_err(|error| cli::Failure::usage(format!("--master: {error}")))
    }
}

/// The cluster that a command connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub masters: String,
    /// The name of the context that is used, or of a protected one with the same address.
    pub name: Option<String>,
    /// Whether the context is protected, so that the user must type its name before every change.
    pub is_protected: bool,
    /// Whether the context was selected explicitly with `--context`.
    pub is_named: bool,
}

/// A named cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Context {
    pub master: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protect: bool,
}

/// The contents of `contexts.toml`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Contexts {
    /// The context used when no flag selects a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// Reads `contexts.toml`. A missing file means that there are no contexts.
    pub fn read(settings: Option<&Path>) -> Result<Contexts, Failure> {
        let Some(path) = settings.map(|directory| directory.join(FILE)) else {
            return Ok(Contexts::default());
        };
        let text = match tepui_process::text_file::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(Contexts::default());
            }
            Err(error) => return Err(wrong(&path, &error)),
        };
        toml::from_str(&text).map_err(|error| wrong(&path, &error))
    }

    /// Writes `contexts.toml`, replacing the existing file.
    pub fn write(&self, settings: Option<&Path>) -> Result<PathBuf, Failure> {
        let Some(directory) = settings else {
            return Err(Failure::usage(
                "set HOME: contexts are kept in a file there",
            ));
        };
        let path = directory.join(FILE);
        let text = toml::to_string(self).map_err(|error| wrong(&path, &error))?;
        fs::create_dir_all(directory).map_err(|error| wrong(&path, &error))?;
        // Make the file private, because a ZooKeeper URL can contain a password.
        replaced::write(&path, text.as_bytes()).map_err(|error| wrong(&path, &error))?;
        Ok(path)
    }
}

fn wrong(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(code::FAILED, format!("{}: {error}", path.display()))
}

/// Determines which cluster to connect to, and which token to use.
pub fn target(to: &To, around: &Environment<'_>) -> Result<Target, Failure> {
    target_within(to, around, PROBE_TIMEOUT)
}

/// Like [`target`], but with a custom `timeout` for probing the cluster to find which stored token
/// belongs to it.
pub fn target_within(
    to: &To,
    around: &Environment<'_>,
    timeout: Duration,
) -> Result<Target, Failure> {
    let settings = around.settings.as_deref();
    let target = find(to, settings, around.mesos_master.as_deref())?;
    credentials::choose(&target, to.token_file.as_deref(), settings, timeout)?;
    Ok(target)
}

fn find(to: &To, settings: Option<&Path>, mesos_master: Option<&str>) -> Result<Target, Failure> {
    let plain = |masters: &str| {
        let name = protected_context_of(masters, settings);
        Target {
            masters: masters.to_string(),
            is_protected: name.is_some(),
            name,
            is_named: false,
        }
    };
    if let (Some(masters), None) = (&to.master, &to.context) {
        return Ok(plain(masters));
    }
    let file = Contexts::read(settings)?;
    let Some(name) = to.context.clone().or(file.current) else {
        return Ok(plain(mesos_master.unwrap_or(HERE)));
    };
    let Some(context) = file.contexts.get(&name) else {
        let names: Vec<&str> = file.contexts.keys().map(String::as_str).collect();
        let known = match &*names {
            [] => "there are none yet: `tepui context add NAME MASTERS`".to_string(),
            names => format!("there are {}", names.join(", ")),
        };
        return Err(Failure::missing(format!(
            "there is no context {name}; {known}"
        )));
    };
    Ok(Target {
        masters: credentials::later::with(settings, &context.master),
        name: Some(name),
        is_protected: context.protect,
        is_named: to.context.is_some(),
    })
}

/// The name of a protected context that shares an address with `masters`.
fn protected_context_of(masters: &str, settings: Option<&Path>) -> Option<String> {
    // Ignore errors: --master needs no settings, and a script may run with another user's HOME.
    let contexts = Contexts::read(settings).ok()?.contexts;
    let addresses = |text: &str| match text.parse::<Masters>() {
        Ok(masters) => masters.addresses().to_vec(),
        Err(_) => Vec::new(),
    };
    for (name, context) in contexts.into_iter().filter(|(_, one)| one.protect) {
        let own = addresses(&credentials::later::with(settings, &context.master));
        if addresses(masters).iter().any(|one| own.contains(one)) {
            return Some(name);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the format of the contexts file against its pinned schema. Earlier releases reject
    /// unknown keys, so a new key must be written only if it is set.
    #[test]
    fn the_schema_only_grows() {
        let mut tracer = tepui_schema::Tracer::json("a");
        tracer.trace::<Contexts>("contexts");
        tracer.schema(None).pin(env!("CARGO_MANIFEST_DIR"));
    }
}
