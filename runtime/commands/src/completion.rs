//! Completion in shells, with names from the cluster.
//!
//! The script of each shell calls the hidden command `complete` with the words so far. The flags
//! and subcommands come from the command line's own definition.

use crate::contexts::{Contexts, To, target_within};
use crate::failure::Failure;
use crate::grammar;
use crate::list::{ListRequest, first, term};
use crate::session::Session;
use crate::show::{agents, frameworks, offers, operations, roles, tasks, volumes};
use crate::world::Environment;
use clap::{Arg, Args, Command, ValueEnum};
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate, complete};
use std::ffi::{OsStr, OsString};
use std::time::Duration;

/// The timeout for fetching names. It is short because the user is waiting at the keyboard.
const TIMEOUT: Duration = Duration::from_millis(300);

/// The maximum number of names offered as completions.
const NAMES: usize = 50;

/// The names of the values that are completed with names from the cluster or the contexts.
const KINDS: [&str; 8] = [
    "TASK",
    "AGENT",
    "FRAMEWORK",
    "ROLE",
    "OFFER",
    "OPERATION",
    "CONTEXT",
    "VOLUME",
];

/// The first character of a shell completion candidate that is only a placeholder. Such a candidate
/// is later replaced by names from the cluster.
const MARK: char = '\u{1}';

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    Bash,
    Zsh,
    Fish,
}

/// Flags of `tepui completion`.
#[derive(Clone, Debug, Args)]
pub struct Completion {
    /// The shell. For bash: tepui completion bash >/etc/bash_completion.d/tepui
    shell: Shell,
}

/// Flags of `tepui complete`.
#[derive(Clone, Debug, Args)]
pub struct Words {
    shell: Shell,
    /// All words up to the cursor. Bash sends the line as one string, because it would split words
    /// at colons.
    #[arg(last = true, allow_hyphen_values = true)]
    words: Vec<String>,
    /// Only used to read TEPUI_MASTER. Other flags come from the line being completed.
    #[command(flatten)]
    pub to: To,
}

const BASH: &str = r#"_NAME() {
    local word
    COMPREPLY=()
    while IFS= read -r word; do
        COMPREPLY+=("$word")
    done < <("$1" complete bash -- "${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
    if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == *[=:/] ]]; then
        compopt -o nospace
    fi
}
complete -o default -F _NAME NAME
"#;

const ZSH: &str = r#"#compdef NAME
_NAME() {
    local -a found
    found=("${(@f)$("${words[1]}" complete zsh -- "${(@)words[1,CURRENT]}" 2>/dev/null)}")
    if [[ -n "${found[1]}" ]]; then
        compadd -- "${found[@]}"
    else
        _files
    fi
}
if [[ "${funcstack[1]}" == "_NAME" ]]; then
    _NAME "$@"
else
    compdef _NAME NAME
fi
"#;

const FISH: &str = "complete --command NAME --keep-order --arguments \
    '(NAME complete fish -- (commandline --current-process --tokenize --cut-at-cursor) \
    (commandline --current-token))'\n";

pub fn script(around: &mut Environment<'_>, flags: &Completion) -> Result<(), Failure> {
    let script = match flags.shell {
        Shell::Bash => BASH,
        Shell::Zsh => ZSH,
        Shell::Fish => FISH,
    };
    let name = (around.program)().get_name().to_string();
    Ok(write!(around.out, "{}", script.replace("NAME", &name))?)
}

/// Splits a line as shells do. The last word is the one at the cursor, and can be empty.
fn split(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut quote = None;
    let mut letters = line.chars();
    while let Some(c) = letters.next() {
        let word = words.last_mut().expect("there is always a word");
        match (c, quote) {
            ('\\', None | Some('"')) => word.extend(letters.next()),
            (c, Some(open)) if c == open => quote = None,
            ('\'' | '"', None) => quote = Some(c),
            (' ' | '\t', None) if word.is_empty() => {}
            (' ' | '\t', None) => words.push(String::new()),
            (c, _) => word.push(c),
        }
    }
    words
}

/// If an argument takes names from the cluster, adds the placeholder candidate for them (see
/// [`MARK`]).
fn marked(arg: Arg) -> Arg {
    let kind = arg
        .get_value_names()
        .and_then(|names| names.first())
        .map(ToString::to_string)
        .unwrap_or_default();
    let kind = match kind.starts_with("VOLUME|") {
        true => String::from("VOLUME"),
        false => kind.split(':').next().unwrap_or_default().to_string(),
    };
    if !KINDS.contains(&&*kind) {
        return arg;
    }
    let mark = format!("{MARK}{kind}");
    arg.add(ArgValueCompleter::new(move |_: &OsStr| {
        vec![CompletionCandidate::new(&mark)]
    }))
}

fn all_marked(command: Command) -> Command {
    let names: Vec<String> = command
        .get_subcommands()
        .map(|command| command.get_name().to_string())
        .collect();
    let command = command.mut_args(marked);
    names.into_iter().fold(command, |command, name| {
        command.mut_subcommand(name, all_marked)
    })
}

/// Returns the value of the flag `name` in a command line.
fn flag(words: &[String], name: &str) -> Option<String> {
    let at = words.iter().position(|word| word.starts_with(name))?;
    match words[at].strip_prefix(name)?.strip_prefix('=') {
        Some(value) => Some(value.to_string()),
        None => words.get(at + 1).cloned(),
    }
}

pub fn candidates(around: &mut Environment<'_>, flags: &Words) -> Result<(), Failure> {
    let words = match (flags.shell, &*flags.words) {
        (Shell::Bash, [line]) => split(line),
        (_, words) => words.to_vec(),
    };
    let current = words.last().cloned().unwrap_or_default();
    let mut program = all_marked((around.program)());
    let mut arguments: Vec<OsString> = words.iter().map(OsString::from).collect();
    if let [_, typed @ .., _] = &arguments[..]
        && let Ok(meant) = grammar::translate(typed).meant
    {
        arguments.splice(1..words.len() - 1, meant);
    }
    let index = arguments.len().saturating_sub(1);
    // Treat an error as an empty list of candidates. The shell then falls back to completing file
    // names.
    let found = complete(&mut program, arguments, index, None).unwrap_or_default();
    // Bash treats `:` and `=` as word separators, so it replaces only the text after the last of
    // them.
    let kept = match flags.shell {
        Shell::Bash => current.rfind([':', '=']).map_or(0, |at| at + 1),
        _ => 0,
    };
    for candidate in found {
        let value = candidate.get_value().to_string_lossy().into_owned();
        let Some((before, kind)) = value.split_once(MARK) else {
            let help = candidate
                .get_help()
                .map(ToString::to_string)
                .unwrap_or_default();
            let help = help.lines().next().unwrap_or_default();
            match flags.shell {
                Shell::Fish => writeln!(around.out, "{value}\t{help}")?,
                _ => writeln!(around.out, "{}", value.get(kept..).unwrap_or_default())?,
            }
            continue;
        };
        let begin = current.trim_prefix(before);
        for name in names(around, flags, &words, kind, begin).unwrap_or_default() {
            let value = format!("{before}{name}");
            writeln!(around.out, "{}", value.get(kept..).unwrap_or_default())?;
        }
    }
    Ok(())
}

/// Fetches the names that start with the word at the cursor.
fn names(
    around: &mut Environment<'_>,
    flags: &Words,
    words: &[String],
    kind: &str,
    begin: &str,
) -> Result<Vec<String>, Failure> {
    if kind == "CONTEXT" {
        let file = Contexts::read(around.settings.as_deref())?;
        return Ok(fitting(file.contexts.into_keys(), begin));
    }
    let to = To {
        master: flag(words, "--master").or_else(|| flags.to.master.clone()),
        context: flag(words, "--context"),
        token_file: (flag(words, "--token_file").map(Into::into)).or(flags.to.token_file.clone()),
    };
    let target = target_within(&to, around, TIMEOUT)?;
    let session = &mut Session {
        around,
        target,
        timeout: TIMEOUT,
    };
    if kind == "VOLUME" {
        let found = volumes::matching(session, "", begin)?.into_iter();
        return Ok(fitting(found.map(|volume| volume.name), begin));
    }
    let filter = |field: &str| match begin {
        "" => String::new(),
        begin => term(field, ':', begin),
    };
    let filter = match kind {
        "TASK" => format!("{} state:live", filter("task")),
        "AGENT" => format!("{} -state:gone", filter("agent")),
        "FRAMEWORK" => format!("{} state:live", filter("name")),
        "OFFER" | "OPERATION" => filter("id"),
        _ => String::new(),
    };
    let asked = ListRequest::first(filter.trim(), 10 * NAMES);
    macro_rules! names {
        ($kind:expr, $name:expr) => {{
            let (rows, _) = first(session, $kind.path, &asked)?;
            fitting(rows.iter().map($name), begin)
        }};
    }
    Ok(match kind {
        "TASK" => names!(tasks::KIND, tasks::KIND.name),
        "AGENT" => names!(agents::KIND, |agent: &tepui_api::view::AgentRow| &*agent
            .hostname),
        "FRAMEWORK" => {
            names!(frameworks::KIND, |found: &tepui_api::view::FrameworkRow| {
                &*found.name
            })
        }
        "OFFER" => names!(offers::KIND, offers::KIND.name),
        "OPERATION" => names!(operations::KIND, operations::KIND.name),
        _ => names!(roles::KIND, roles::KIND.name),
    })
}

/// Returns the names with the typed prefix, except those that would need shell quoting.
fn fitting(names: impl Iterator<Item = impl Into<String>>, begin: &str) -> Vec<String> {
    let is_harmless = |c: char| c.is_ascii_alphanumeric() || "-_.:/@%+=,".contains(c);
    let mut names: Vec<String> = names
        .map(Into::into)
        .filter(|name: &String| {
            name.starts_with(begin) && !name.starts_with('-') && name.chars().all(is_harmless)
        })
        .collect();
    names.sort();
    names.dedup();
    names.truncate(NAMES);
    names
}
