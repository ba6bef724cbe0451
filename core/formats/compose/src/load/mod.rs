//! Combines a project's files into one model, as the Compose specification says.

pub(crate) mod dotenv;
mod interpolate;
mod merge;
mod references;

pub(crate) use interpolate::Variables;
pub(crate) use merge::assignments;

use crate::budget::{self, Budget, MAP_BYTES, NAME_BYTES_MAX};
use crate::files::{FileKind, Scope, join};
use crate::node::{Node, Origin, Value};
use crate::options::Options;
use crate::remark::{Remark, excerpt};
use interpolate::interpolate;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tepui_documents::SyntaxError;
use tepui_documents::located::{self, Located, MergeTag, Untyped};

/// The most files that one project reads, counting each time that one is included.
const FILES_MAX: usize = 200;

const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

pub(crate) struct Model {
    /// The id of the project's group.
    pub id: String,
    /// The project's name as it was given, with which Docker's own names begin.
    name: String,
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

impl Model {
    /// The name in Docker of a top-level volume or network. Keys with the same one are the same.
    pub fn docker_name(&self, key: &str, resource: &Node) -> Result<String, Remark> {
        let external = resource.get("external").filter(|node| !node.is_unset());
        let older = external.map_or(Ok(None), |node| node.text_of("name"))?;
        Ok(match resource.text_of("name")?.or(older) {
            Some(name) => name.into(),
            None if external.is_some() => key.into(),
            None => format!("{}_{key}", self.name),
        })
    }
}

/// The variables that the files have asked for.
#[derive(Clone, Default)]
pub(crate) struct Usage {
    pub set: BTreeSet<String>,
    /// Each with the place of its first use, and whether all uses have a default.
    pub unset: BTreeMap<String, (Node, bool)>,
}

impl Usage {
    /// Looks a variable up for the value `user`, and records that.
    pub fn get(&mut self, user: &Node, name: &str, has_default: bool) -> Option<Rc<str>> {
        let value = user.origin.variables.get(name);
        self.record(name, value.is_some(), has_default, user);
        value.cloned()
    }

    fn record(&mut self, name: &str, is_set: bool, has_default: bool, place: &Node) {
        if is_set {
            self.set.insert(name.into());
        } else {
            let known = self
                .unset
                .entry(name.into())
                .or_insert_with(|| (place.with(Value::Null), true));
            known.1 &= has_default;
        }
    }
}

struct Loader<'a> {
    scope: &'a Scope<'a>,
    files: Vec<String>,
    usage: Usage,
    budget: Budget,
    /// The files that services have extended, by their paths.
    bases: BTreeMap<String, Rc<Node>>,
    /// The files that are being included, outermost first.
    including: Vec<String>,
}

pub(crate) fn load(path: &str, scope: &Scope<'_>, options: &Options) -> Result<Model, Remark> {
    let mut loader = Loader {
        scope,
        files: Vec::new(),
        usage: Usage::default(),
        budget: Budget::default(),
        bases: BTreeMap::new(),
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
    if name.len() > NAME_BYTES_MAX {
        let why = format!("the project's name must have at most {NAME_BYTES_MAX} bytes");
        return Err(loader.about(path, &why));
    }
    variables.insert(PROJECT_NAME.into(), name.as_str().into());
    let listed = variables
        .get("COMPOSE_PROFILES")
        .map_or("", |listed| &**listed)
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
        name,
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
    fn variables_of_shell(&mut self, options: &Options) -> Result<Variables, Remark> {
        let shell = &options.environment;
        let shared = shell
            .iter()
            .map(|(name, value)| (name.clone(), Rc::from(&**value)));
        let shared = Variables::from_iter(shared);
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
            return Ok(shared);
        }
        self.variables(&root, &chosen, &shared)
    }

    /// The variables of `outer`, and those in the files `chosen` or else in the directory's `.env`.
    fn variables(
        &mut self,
        directory: &str,
        chosen: &[String],
        outer: &Variables,
    ) -> Result<Variables, Remark> {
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
                .variables(path, true)
                .map_err(|why| self.about(path, &why))?;
            let place = self.open(path, directory, &Rc::default())?;
            let mut lookup = |name: &str, has_default| {
                let is_set = outer.contains_key(name);
                self.usage.record(name, is_set, has_default, &place);
                outer.get(name).cloned()
            };
            let name = &place.origin.name;
            let bytes = dotenv::read(name, &text, false, &mut lookup, &mut variables)?;
            self.budget.spend(bytes, &place)?;
        }
        for name in variables.keys() {
            self.usage.unset.remove(name);
        }
        variables.extend(outer.clone());
        Ok(variables)
    }

    /// Counts a file as read, and returns the place of its start.
    fn open(
        &mut self,
        path: &str,
        directory: &str,
        variables: &Rc<Variables>,
    ) -> Result<Node, Remark> {
        if self.files.len() >= FILES_MAX {
            let why = format!(
                "a project can read {FILES_MAX} files, and a file counts each time that it is \
                 included. Combine some of them"
            );
            return Err(self.about(path, &why));
        }
        let origin = Origin {
            name: self.file_name(path),
            directory: directory.into(),
            variables: Rc::clone(variables),
        };
        self.files.push(origin.name.clone());
        Ok(Node {
            value: Value::Null,
            tag: None,
            origin: Rc::new(origin),
            line: 1,
            key: "".into(),
        })
    }

    /// The project's name, unless it is left to the directory.
    fn name(
        &self,
        paths: &[String],
        texts: &[String],
        variables: &Variables,
        options: &Options,
    ) -> Result<Option<String>, Remark> {
        let of_shell = variables.get(PROJECT_NAME).map(|name| &**name);
        let chosen = options.name.as_deref().or(of_shell);
        if let Some(name) = chosen.filter(|name| !name.is_empty()) {
            return Ok(Some(name.trim_start_matches('/').into()));
        }
        let mut found = String::new();
        for (path, text) in paths.iter().zip(texts) {
            for document in self.parse(path, text)? {
                if let Untyped::Map(keys) = &document.value
                    && let Some(Untyped::Plain(name) | Untyped::Quoted(name)) =
                        keys.get("name").map(|one| &one.value)
                {
                    found.clone_from(name);
                }
            }
        }
        // An invalid variable is reported with the file's other values.
        let name = interpolate(&found, &mut |name, _| variables.get(name).cloned());
        Ok(name.ok().filter(|name| !name.is_empty()))
    }

    fn parse(&self, path: &str, text: &str) -> Result<Vec<Located>, Remark> {
        // Each document is merged into all earlier ones. Counting them needs no parser.
        let is_marker = |line: &&str| matches!(line.as_bytes(), [b'-' | b'.', ..]);
        let markers = Vec::from_iter(text.lines().filter(is_marker));
        let count = |start: &str| {
            markers
                .iter()
                .filter(|line| line.starts_with(start))
                .count()
        };
        if count("---").max(count("...")) > FILES_MAX {
            let why = format!("has more than {FILES_MAX} documents. Combine some of them");
            return Err(self.about(path, &why));
        }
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
        variables: &Rc<Variables>,
    ) -> Result<Node, Remark> {
        let mut merged: Option<Node> = None;
        for (path, text) in paths.iter().zip(texts) {
            self.including.push(path.clone());
            for mut document in self.documents(path, text, directory, variables)? {
                self.include(&mut document)?;
                self.extend_services(&mut document)?;
                merge::keep_last_entries(&mut document);
                let mut combined = match merged.take() {
                    Some(mut earlier) => {
                        self.budget.spend(budget::size(&earlier), &document)?;
                        merge::merge(&[], &mut earlier, document);
                        earlier
                    }
                    None => document,
                };
                merge::apply_tags(&mut combined);
                merge::keep_last_entries(&mut combined);
                merged = Some(combined);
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
        variables: &Rc<Variables>,
    ) -> Result<Vec<Node>, Remark> {
        let origin = self.open(path, directory, variables)?.origin;
        let mut documents = Vec::new();
        for written in self.parse(path, text)? {
            let mut document = self.convert(written, &origin, "")?;
            if document.is_null() {
                continue;
            }
            document.entries()?;
            for service in document.values_of_mut("services") {
                merge::normalise(service)?;
            }
            documents.push(document);
        }
        Ok(documents)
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
        self.budget.spend(budget::overhead(&node), &node)?;
        node.value = match written.value {
            Untyped::Plain(text) if matches!(&*text, "" | "~" | "null" | "Null" | "NULL") => {
                Value::Null
            }
            Untyped::Plain(text) if !text.contains('$') => {
                self.budget.spend(text.len(), &node)?;
                Value::Plain(text)
            }
            Untyped::Plain(text) | Untyped::Quoted(text) => {
                self.budget.spend(budget::lookups(&text), &node)?;
                let mut lookup = |name: &str, has_default| self.usage.get(&node, name, has_default);
                let text = interpolate(&text, &mut lookup).map_err(|why| node.remark(why))?;
                self.budget.spend(text.len(), &node)?;
                Value::Text(text)
            }
            Untyped::List(items) => {
                let items = items.into_iter().enumerate();
                // As in Compose, an item with `!reset` is dropped, and affects no other item.
                let items = items
                    .filter(|(_, item)| item.tag != Some(MergeTag::Reset))
                    .map(|(index, item)| self.convert(item, origin, &format!("{key}[{index}]")));
                Value::List(items.collect::<Result<_, _>>()?)
            }
            Untyped::Map(keys) => {
                let names: usize = keys.keys().map(String::len).sum();
                self.budget.spend(MAP_BYTES + names, &node)?;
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
