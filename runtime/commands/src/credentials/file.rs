//! `credentials.toml`: one token for each secure cluster, keyed by the pin of its CA.

use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, code};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::Path;
use tepui_process::disk::replaced;
use tepui_process::net::address;
use tepui_security::token::Token;

const FILE: &str = "credentials.toml";

/// The contents of the file. It has no `Debug`, because it holds tokens.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Stored {
    pub(crate) clusters: BTreeMap<String, Credential>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Credential {
    pub(crate) token: String,
    /// The cluster's masters. A context that lists any of them always uses TLS, and never falls
    /// back to plain HTTP.
    pub(crate) masters: String,
    /// The file in which the local agent keeps the current list of masters. Only set on the host
    /// where `tepui init` ran.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) masters_file: Option<String>,
}

impl Credential {
    pub(crate) fn is_for(&self, masters: &str) -> bool {
        let bare = |text: &str| address::parse(text).unwrap_or_else(|_| text.to_owned());
        let mut own = self.masters.split(',').map(bare);
        own.any(|own| masters.split(',').any(|master| bare(master) == own))
    }
}

impl Stored {
    /// Reads `credentials.toml`. A missing file means that there are no credentials.
    pub(crate) fn read(settings: Option<&Path>) -> Result<Stored, Failure> {
        let Some(path) = settings.map(|directory| directory.join(FILE)) else {
            return Ok(Stored::default());
        };
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(wrong(&path, &error)),
        };
        // Discard the parser's message, because it quotes the invalid line, which may contain a
        // token.
        toml::from_str(&text).map_err(|_| {
            let advice = "the file is damaged: remove it, and run `tepui login` again";
            wrong(&path, &advice)
        })
    }

    /// Returns the CA pin and credential for a context's masters. The first address that matches a
    /// credential wins. The later addresses in the list were discovered automatically, and could
    /// also belong to another cluster in a different network.
    pub(crate) fn of(&self, masters: &str) -> Option<(&String, &Credential)> {
        let of = |master| self.clusters.iter().find(|(_, one)| one.is_for(master));
        masters.split(',').find_map(of)
    }

    pub(crate) fn write(&self, directory: &Path) -> Result<(), Failure> {
        let path = directory.join(FILE);
        let text = toml::to_string(self).expect("a map of strings is valid TOML");
        fs::create_dir_all(directory).map_err(|error| wrong(&path, &error))?;
        replaced::write(&path, text.as_bytes()).map_err(|error| wrong(&path, &error))
    }
}

fn wrong(path: &Path, error: &dyn Display) -> Failure {
    Failure::new(code::FAILED, format!("{}: {error}", path.display()))
}

/// Stores a token, and makes a context for `masters` the current one. Returns the context's name:
/// `name`, or else the name of an existing context for these masters, or else the first address.
pub(crate) fn save_in(
    settings: Option<&Path>,
    token: &Token,
    masters: &str,
    name: Option<&str>,
) -> Result<String, Failure> {
    let Some(directory) = settings else {
        return Err(Failure::usage("set HOME: tokens are kept in a file there"));
    };
    let mut stored = Stored::read(settings)?;
    let mut file = Contexts::read(settings)?;
    let former = stored.clusters.remove(&token.pin.to_string());
    // Remove any older credential for these masters. A cluster that was recreated at the same
    // address has a different CA pin, so its entry would not be overwritten.
    stored.clusters.retain(|_, old| !old.is_for(masters));
    let credential = Credential {
        token: token.reveal(),
        masters: masters.to_owned(),
        masters_file: former.and_then(|former| former.masters_file),
    };
    stored.clusters.insert(token.pin.to_string(), credential);
    stored.write(directory)?;

    // Strip any password from a ZooKeeper URL, because context names are printed.
    let first = masters
        .rsplit('@')
        .next()
        .and_then(|all| all.split(',').next());
    let mut same = file
        .contexts
        .iter()
        .filter(|(_, old)| old.master == masters);
    let name = name
        .or_else(|| same.next().map(|(name, _)| &**name))
        .or(first)
        .unwrap_or_default()
        .to_owned();
    let context = Context {
        master: masters.to_owned(),
        protect: file.contexts.get(&name).is_some_and(|old| old.protect),
    };
    file.contexts.insert(name.clone(), context);
    file.current = Some(name.clone());
    file.write(settings)?;
    Ok(name)
}

#[test]
fn the_first_form_of_the_file_is_read_and_written() {
    let text = "[clusters.00ff]\ntoken = \"t\"\nmasters = \"a:1,b:1\"\n";
    let stored: Stored = toml::from_str(&format!("{text}later = true")).unwrap();
    assert_eq!(toml::to_string(&stored).unwrap(), text);
    assert!(stored.clusters["00ff"].is_for("https://b:1/"));
    assert!(!stored.clusters["00ff"].is_for("b:11"));
    let other = "[clusters.ff00]\ntoken = \"u\"\nmasters = \"tunnel:1\"";
    let stored: Stored = toml::from_str(&format!("{text}{other}")).unwrap();
    assert_eq!(stored.of("tunnel:1,a:1").unwrap().0, "ff00");
}
