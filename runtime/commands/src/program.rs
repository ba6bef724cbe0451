//! Commands that need no cluster: contexts and manual pages.

use crate::contexts::{Context, Contexts};
use crate::failure::{Failure, code};
use crate::list::{Format, Only, Output, refuse_before_subcommand};
use crate::table::{Head, Table};
use crate::text::{command, json_line, plain};
use crate::world::Environment;
use clap::{Args, Subcommand};
use serde_json::json;
use std::fs;
use std::path::PathBuf;

/// Flags of `tepui context`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    list: ListFlags,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
struct ListFlags {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    only: Only,
}

#[derive(Clone, Debug, Subcommand)]
enum Verb {
    /// List the contexts. A star marks the current one.
    List(ListFlags),
    /// Add a named cluster. The first context that you add becomes the current one.
    Add {
        name: String,
        /// The cluster's masters: host:port[,host:port..], zk://host:port/path or file:///path.
        masters: String,
        /// Require the context's name to be typed before every change.
        #[arg(long)]
        protect: bool,
        /// Refuse to replace a context with the same name.
        #[arg(long = "only_new")]
        only_new: bool,
    },
    /// Set the current context.
    Use {
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
    /// Remove a context.
    Remove {
        #[arg(value_name = "CONTEXT")]
        name: String,
    },
}

pub fn context(around: &mut Environment<'_>, flags: &Flags) -> Result<(), Failure> {
    let settings = around.settings.clone();
    let mut file = Contexts::read(settings.as_deref())?;
    let unknown = |name: &str| Failure::missing(format!("there is no context {name}"));
    let Some(verb) = &flags.verb else {
        return list(around, &file, &flags.list);
    };
    refuse_before_subcommand(&flags.list)?;
    let text = match verb {
        Verb::List(flags) => return list(around, &file, flags),
        Verb::Add {
            name,
            only_new: true,
            ..
        } if file.contexts.contains_key(name) => {
            let text =
                format!("the context {name} exists already: `tepui context add` replaces it");
            return Err(Failure::new(code::FAILED, plain(&text).into_owned()));
        }
        Verb::Add {
            name,
            masters,
            protect,
            ..
        } => {
            let context = Context {
                master: masters.clone(),
                protect: *protect,
            };
            file.contexts.insert(name.clone(), context);
            let current = file.current.get_or_insert_with(|| name.clone());
            if current == name {
                format!("Added {name}. Commands use it from now on.")
            } else {
                let using = command(&["context", "use", name]);
                format!("Added {name}. To use it: {using}")
            }
        }
        Verb::Use { name } => {
            if !file.contexts.contains_key(name) {
                return Err(unknown(name));
            }
            file.current = Some(name.clone());
            format!("Commands use {name} from now on.")
        }
        Verb::Remove { name } => {
            file.contexts.remove(name).ok_or_else(|| unknown(name))?;
            file.current = file.current.filter(|current| current != name);
            format!("Removed {name}.")
        }
    };
    file.write(settings.as_deref())?;
    Ok(writeln!(around.out, "{}", plain(&text))?)
}

fn list(around: &mut Environment<'_>, file: &Contexts, flags: &ListFlags) -> Result<(), Failure> {
    let mut contexts = Vec::from_iter(&file.contexts);
    flags
        .only
        .retain(&mut contexts, "context", |(own, _), name| *own == name)?;
    let format = flags.output.format();
    if matches!(format, Format::Json | Format::Name) {
        for (name, context) in contexts {
            let row = json!({
                "name": name,
                "master": context.master,
                "protect": context.protect,
                "current": file.current.as_ref() == Some(name),
            });
            match format {
                Format::Json => writeln!(around.out, "{}", json_line(&row.to_string()))?,
                _ => writeln!(around.out, "{}", plain(name))?,
            }
        }
        return Ok(());
    }
    if file.contexts.is_empty() {
        writeln!(
            around.errors,
            "There are no contexts: `tepui context add NAME MASTERS`."
        )?;
        return Ok(());
    }
    let head = |title| Head {
        title,
        is_number: false,
    };
    let heads = ["", "CONTEXT", "MASTERS", "NOTE"].map(head).to_vec();
    let screen = match format {
        Format::Wide => None,
        _ => around.screen.map(|screen| screen.columns),
    };
    let mut table = Table::new(heads, screen, around.has_colour);
    let rows = contexts.into_iter().map(|(name, context)| {
        let star = if file.current.as_ref() == Some(name) {
            "*"
        } else {
            ""
        };
        let note = if context.protect { "protected" } else { "" };
        [star, name, &context.master, note].map(Into::into).to_vec()
    });
    Ok(table.write(around.out, rows.collect())?)
}

/// Flags of `tepui man`.
#[derive(Clone, Debug, Args)]
pub struct Manual {
    /// Where to write the pages, one file for each command.
    directory: PathBuf,
}

pub fn man(around: &mut Environment<'_>, flags: &Manual) -> Result<(), Failure> {
    let directory = &flags.directory;
    let program = (around.program)().disable_help_subcommand(true);
    let written =
        fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(program, directory));
    written.map_err(|error| {
        Failure::new(
            code::FAILED,
            format!("cannot write to {}: {error}", directory.display()),
        )
    })
}
