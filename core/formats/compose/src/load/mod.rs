//! Combines a project's files into one model, as the Compose specification says.

pub(crate) mod dotenv;
mod interpolate;
mod merge;
mod references;

pub(crate) use merge::assignments;

use crate::files::{FileKind, Scope, join};
use crate::node::{Node, Origin, Value};
use crate::options::Options;
use crate::remark::{Remark, excerpt};
use interpolate::interpolate;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tepui_documents::SyntaxError;
use tepui_documents::located::{self, Located, Untyped};

/// The most files that one project reads, counting each time that one is read.
const FILES_MAX: usize = 200;

/// The most bytes in the values of all files, with their variables and what they extend.
const BYTES_MAX: usize = 32 << 20;

/// What a value costs besides its text and its key.
const NODE_BYTES: usize = 64;

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

type Variables = Rc<BTreeMap<String, String>>;

pub(crate) struct Model {
    /// The id of the project's group.
    pub id: String,
    /// False if the name comes from the directory.
    pub has_own_name: bool,
    /// The whole project, with the services of all profiles.
    pub root: Node,
    pub profiles: BTreeSet<String>,
    /// The names of the files that were read.
    pub files: Vec<String>,
    pub usage: Usage,
    pub notes: Vec<Remark>,
}

/// The variables that the files have asked for.
#[derive(Clone, Default)]
pub(crate) struct Usage {
    pub set: BTreeSet<String>,
    /// Each with the place of its first use, and whether all uses have a default.
    pub unset: BTreeMap<String, (Remark, bool)>,
}

impl Usage {
    /// Looks a variable up for the value `user`, and records that.
    pub fn get(&mut self, user: &Node, name: &str, has_default: bool) -> Option<String> {
        let value = user.origin.variables.get(name);
        self.record(name, value.is_some(), has_default, || user.remark(""));
        value.cloned()
    }

    fn record(&mut self, name: &str, is_set: bool, has_default: bool, place: impl Fn() -> Remark) {
        if is_set {
            self.set.insert(name.into());
        } else {
            let known = self
                .unset
                .entry(name.into())
                .or_insert_with(|| (place(), true));
            known.1 &= has_default;
        }
    }
}

struct Loader<'a> {
    scope: &'a Scope<'a>,
    files: Vec<String>,
    usage: Usage,
    bytes_left: usize,
    /// The files that are being included, outermost first.
    including: Vec<String>,
}

pub(crate) fn load(path: &str, scope: &Scope<'_>, options: &Options) -> Result<Model, Remark> {
    let mut loader = Loader {
        scope,
        files: Vec::new(),
        usage: Usage::default(),
        bytes_left: BYTES_MAX,
        including: Vec::new(),
    };
    let mut notes = Vec::new();
    let mut paths = vec![path.to_owned()];
    match &options.overrides {
        Some(chosen) => paths.extend(chosen.iter().cloned()),
        None => paths.extend(loader.usual_override(path)?),
    }
    let mut texts = Vec::new();
    for path in &paths {
        texts.push(
            scope
                .chosen_text(path)
                .map_err(|why| loader.about(path, &why))?,
        );
    }
    let mut variables = loader.variables_of_shell(options)?;
    if let Some(chosen) = variables
        .get("COMPOSE_FILE")
        .filter(|_| options.overrides.is_none())
    {
        let why = format!(
            "COMPOSE_FILE is not followed. For {}, name the first file, and add --override for \
             each further one, or --no-override",
            excerpt(chosen)
        );
        // As in Compose, a file that is named takes the place of that variable.
        if options.has_found_file {
            return Err(loader.about(path, &why));
        }
        notes.push(loader.about(path, &why));
    }
    let name = loader.name(&paths, &texts, &variables, options)?;
    let has_own_name = name.is_some();
    let directory = scope.root.rsplit('/').next().unwrap_or_default();
    let name = name.unwrap_or_else(|| directory.to_lowercase());
    let label = crate::translate::label(&name);
    if label.is_empty() {
        return Err(loader.about(path, &"the project needs a name: add `--project NAME`"));
    }
    variables.insert(PROJECT_NAME.into(), name);
    let listed = variables
        .get("COMPOSE_PROFILES")
        .map_or("", String::as_str)
        .split(',');
    let profiles = match &options.profiles[..] {
        [] => listed.map(|profile| profile.trim().to_owned()).collect(),
        chosen => chosen.iter().cloned().collect(),
    };
    let root = loader.project(&paths, &texts, &scope.root, &Rc::new(variables))?;
    let mut seen = BTreeSet::new();
    loader.files.retain(|file| seen.insert(file.clone()));
    Ok(Model {
        id: format!("/{label}"),
        has_own_name,
        root,
        profiles,
        files: loader.files,
        usage: loader.usage,
        notes,
    })
}

impl Loader<'_> {
    fn file_name(&self, path: &str) -> String {
        let shown = self.scope.shown(path);
        shown.trim_prefix("./").into()
    }

    /// A refusal of a whole file.
    fn about(&self, path: &str, why: &dyn ToString) -> Remark {
        Remark {
            file: self.file_name(path),
            line: 1,
            key: String::new(),
            text: why.to_string(),
        }
    }

    /// Whether there is a file at `path`, which the user has not named.
    fn finds(&self, path: &str) -> Result<bool, Remark> {
        if !matches!(self.scope.kind(path), Ok(FileKind::File { .. })) {
            return Ok(false);
        }
        self.scope
            .admit(path)
            .map_err(|why| self.about(path, &why))?;
        Ok(true)
    }

    /// The file that Compose merges over one with a default name.
    fn usual_override(&self, path: &str) -> Result<Option<String>, Remark> {
        let name = path.rsplit('/').next().unwrap_or_default();
        if crate::FILE_NAMES.contains(&name) {
            for stem in ["compose", "docker-compose"] {
                for extension in ["yml", "yaml"] {
                    let other = join(path, &format!("../{stem}.override.{extension}"));
                    if self.finds(&other)? {
                        return Ok(Some(other));
                    }
                }
            }
        }
        Ok(None)
    }

    /// The variables that the first files see.
    fn variables_of_shell(
        &mut self,
        options: &Options,
    ) -> Result<BTreeMap<String, String>, Remark> {
        let shell = &options.environment;
        let root = self.scope.root.clone();
        let mut chosen = options.env_files.clone();
        if let Some(listed) = shell.get("COMPOSE_ENV_FILES").filter(|_| chosen.is_empty()) {
            let directory = shell.get("PWD").unwrap_or(&root);
            let names = listed.split(',').filter(|name| !name.is_empty());
            chosen.extend(names.map(|name| join(directory, name)));
        }
        let disabled = shell
            .get("COMPOSE_DISABLE_ENV_FILE")
            .map(|text| text.to_ascii_lowercase());
        if chosen.is_empty() && matches!(disabled.as_deref(), Some("1" | "t" | "true")) {
            return Ok(shell.clone());
        }
        self.variables(&root, &chosen, shell)
    }

    /// The variables of `outer`, and those in the files `chosen` or else in the directory's `.env`.
    fn variables(
        &mut self,
        directory: &str,
        chosen: &[String],
        outer: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Remark> {
        let usual = [join(directory, ".env")];
        let paths = if chosen.is_empty() && self.finds(&usual[0])? {
            &usual[..]
        } else {
            chosen
        };
        let mut variables = BTreeMap::new();
        for path in paths {
            let text = self
                .scope
                .chosen_text(path)
                .map_err(|why| self.about(path, &why))?;
            let name = self.file_name(path);
            let place = self.about(path, &"");
            let mut lookup = |name: &str, has_default| {
                self.usage
                    .record(name, outer.contains_key(name), has_default, || {
                        place.clone()
                    });
                outer.get(name).cloned()
            };
            dotenv::read(&name, &text, false, &mut lookup, &mut variables)?;
            self.usage
                .unset
                .retain(|name, _| !variables.contains_key(name));
            self.files.push(name);
        }
        variables.extend(outer.clone());
        Ok(variables)
    }

    /// The project's name, unless it is left to the directory.
    fn name(
        &self,
        paths: &[String],
        texts: &[String],
        variables: &BTreeMap<String, String>,
        options: &Options,
    ) -> Result<Option<String>, Remark> {
        let chosen = options.name.as_ref().or(variables.get(PROJECT_NAME));
        if let Some(name) = chosen.filter(|name| !name.is_empty()) {
            return Ok(Some(name.trim_start_matches('/').into()));
        }
        let mut found = None;
        for (path, text) in paths.iter().zip(texts) {
            for document in self.parse(path, text)? {
                if let Untyped::Map(keys) = &document.value
                    && let Some(Untyped::Plain(name) | Untyped::Quoted(name)) =
                        keys.get("name").map(|one| &one.value)
                {
                    // An invalid variable is reported with the file's other values.
                    found = interpolate(name, &mut |name, _| variables.get(name).cloned()).ok();
                }
            }
        }
        Ok(found.filter(|name| !name.is_empty()))
    }

    fn parse(&self, path: &str, text: &str) -> Result<Vec<Located>, Remark> {
        located::read(text).map_err(|error| match error {
            SyntaxError::Yaml {
                line,
                column,
                problem,
            } => Remark {
                line,
                ..self.about(path, &format!("column {column}: {problem}"))
            },
            other => self.about(path, &other),
        })
    }

    /// Merges the files of one project, whose relative paths start in `directory`.
    fn project(
        &mut self,
        paths: &[String],
        texts: &[String],
        directory: &str,
        variables: &Variables,
    ) -> Result<Node, Remark> {
        let mut merged: Option<Node> = None;
        for (path, text) in paths.iter().zip(texts) {
            self.including.push(path.clone());
            for mut document in self.documents(path, text, directory, variables)? {
                self.include(&mut document)?;
                self.extend_services(&mut document)?;
                match &mut merged {
                    Some(earlier) => merge::merge(earlier, document),
                    None => merged = Some(document),
                }
                merged.iter_mut().for_each(merge::apply_tags);
            }
            self.including.pop();
        }
        merged.ok_or_else(|| self.about(&paths[0], &"has no services"))
    }

    /// The documents of one file, with their variables replaced.
    fn documents(
        &mut self,
        path: &str,
        text: &str,
        directory: &str,
        variables: &Variables,
    ) -> Result<Vec<Node>, Remark> {
        if self.files.len() >= FILES_MAX {
            return Err(self.about(path, &format!("a project can read {FILES_MAX} files")));
        }
        let origin = Rc::new(Origin {
            name: self.file_name(path),
            directory: directory.into(),
            variables: Rc::clone(variables),
        });
        self.files.push(origin.name.clone());
        let mut documents = Vec::new();
        for written in self.parse(path, text)? {
            let mut document = self.convert(written, &origin, "")?;
            if document.is_null() {
                continue;
            }
            document.entries()?;
            if let Value::Map(keys) = &mut document.value
                && let Some(Node {
                    value: Value::Map(services),
                    ..
                }) = keys.get_mut("services")
            {
                services.values_mut().try_for_each(merge::normalise)?;
            }
            documents.push(document);
        }
        Ok(documents)
    }

    fn spend(&mut self, bytes: usize, node: &Node) -> Result<(), Remark> {
        let left = self.bytes_left.checked_sub(bytes);
        self.bytes_left =
            left.ok_or_else(|| node.remark("makes the project larger than 32 MiB"))?;
        Ok(())
    }

    fn convert(
        &mut self,
        written: Located,
        origin: &Rc<Origin>,
        key: &str,
    ) -> Result<Node, Remark> {
        let mut node = Node {
            value: Value::Null,
            tag: written.tag,
            origin: Rc::clone(origin),
            line: written.line,
            key: key.into(),
        };
        self.spend(NODE_BYTES + key.len(), &node)?;
        node.value = match written.value {
            Untyped::Plain(text) if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") => {
                Value::Null
            }
            Untyped::Plain(text) if !text.contains('$') => Value::Plain(text),
            Untyped::Plain(text) | Untyped::Quoted(text) => {
                let mut lookup = |name: &str, has_default| self.usage.get(&node, name, has_default);
                let text = interpolate(&text, &mut lookup).map_err(|why| node.remark(why))?;
                self.spend(text.len(), &node)?;
                Value::Text(text)
            }
            Untyped::List(items) => {
                let items = items.into_iter().enumerate();
                let items = items
                    .map(|(index, item)| self.convert(item, origin, &format!("{key}[{index}]")));
                Value::List(items.collect::<Result<_, _>>()?)
            }
            Untyped::Map(keys) => {
                let mut converted = BTreeMap::new();
                for (name, value) in keys {
                    let path = format!("{key}.{}", excerpt(&name));
                    converted.insert(
                        name,
                        self.convert(value, origin, path.trim_start_matches('.'))?,
                    );
                }
                Value::Map(converted)
            }
        };
        Ok(node)
    }
}
