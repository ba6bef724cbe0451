//! Reads other tools' output for the planner.
//!
//! Each file is read once, as a [`Document`], and is offered to each reader. A reader recognises
//! its tool's output by the contents, and adds machines and tasks to a shared inventory. A file
//! that no reader recognises is interpreted according to the flag that names it: as a CSV list, a
//! cluster in YAML, or a saved response of a master.

mod architecture;
mod directory;
mod document;
mod gpus;
mod inventory;
mod kubernetes;
mod marathon;
mod nomad;
mod prices;
mod selectors;
mod slurm;
#[cfg(test)]
mod tests;
mod xlsx;

pub use architecture::ARCHITECTURE;
pub use document::Document;
pub use marathon::read_release;
pub use prices::read_prices;

use inventory::Inventory;
use serde::de::IgnoredAny;
use std::path::{Path, PathBuf};
use tepui_export::file::{self, FileError};
use tepui_plan::PlanError;
use tepui_plan::cluster::Snapshot;
use tepui_plan::input::{self, Ask, Given, Mapping, Pages, Platform};

/// A reader for one tool's output, as two functions: the first recognises a document, and the
/// second reads all recognised documents.
type Reader = (
    fn(&Document) -> bool,
    fn(&[Document], &mut Inventory) -> Result<(), PlanError>,
);

/// The readers of input formats. A document is read by the first one that recognises it.
const READERS: &[Reader] = &[
    (kubernetes::recognises, kubernetes::read),
    (nomad::recognises, nomad::read),
    (slurm::recognises, slurm::read),
    // Marathon's reader comes last, because its keys are common words.
    (marathon::recognises, marathon::read),
];

/// The inputs of a command, by the flags that name them.
pub struct Inputs<'a> {
    /// The files that `--nodes` names.
    pub nodes: &'a [PathBuf],
    /// The files that `--tasks` names.
    pub tasks: &'a [PathBuf],
    /// The files given with `--cluster`.
    pub cluster: &'a [PathBuf],
    /// The files given with `--state`.
    pub states: &'a [PathBuf],
    /// The master's address that `--from` gives, and the function that queries that master.
    pub master: Option<(&'a str, Ask<'a>)>,
    /// How the columns of the input lists map to the planner's standard columns.
    pub mapping: &'a Mapping,
    /// Whether the user has described the columns with flags. If so, every table is read as a plain
    /// list, even if it looks like another tool's output.
    pub has_mapping: bool,
    /// Whether the answer depends on which tasks run, and not only on what is free.
    pub needs_tasks: bool,
    /// Whether an input without machines is an error. If it is accepted, all its tasks count as
    /// arrivals.
    pub needs_machines: bool,
    /// Parses a cluster in the planner's own YAML.
    pub yaml: &'a dyn Fn(&Document) -> Result<Given, PlanError>,
}

impl Inputs<'_> {
    /// Reads all inputs as one cluster.
    ///
    /// # Errors
    /// If an input is invalid, or the inputs are not those of one cluster.
    pub fn read(&self) -> Result<Given, PlanError> {
        if self.master.is_some() && !self.states.is_empty() {
            return Err(no_cluster());
        }
        let mut foreign: Vec<Vec<Document>> = READERS.iter().map(|_| Vec::new()).collect();
        let mut own: [Vec<Document>; 4] = Default::default();
        let flags = [self.nodes, self.tasks, self.cluster, self.states];
        let all = flags.into_iter().flatten();
        if all.filter(|path| *path == Path::new("-")).count() > 1 {
            let text = "standard input (-) can be read only once: name a file for the other input";
            return Err(PlanError::Mismatch(text.to_owned()));
        }
        for (flag, paths) in flags.into_iter().enumerate() {
            for mut document in documents(paths)? {
                document.is_of_tasks = flag == 1;
                let is_list = self.has_mapping && !document.is_json();
                match READERS
                    .iter()
                    .position(|reader| !is_list && reader.0(&document))
                {
                    Some(reader) => foreign[reader].push(document),
                    None if is_page(&document) => own[3].push(document),
                    // Nomad returns an empty list if nothing runs.
                    None if flag == 1 && document.text().trim() == "[]" => {}
                    None if flag < 2 => own[flag].push(unless_json(document)?),
                    None => own[flag].push(document),
                }
            }
        }
        let [nodes, tasks, cluster, pages] = own;
        let has_pages = !pages.is_empty();
        let has_master = self.master.is_some();
        let clusters =
            nodes.len() + cluster.len() + usize::from(has_pages) + usize::from(has_master);
        if clusters > 1 {
            return Err(no_cluster());
        }
        let mut tasks = tasks.iter();
        let start = match (self.master, nodes.first(), cluster.first()) {
            (Some((masters, ask)), ..) => input::read_master(masters, ask)?.into(),
            (_, Some(nodes), _) => {
                lists(Given::default(), Some(nodes), tasks.next(), self.mapping)?
            }
            (.., Some(cluster)) => (self.yaml)(cluster)?,
            _ if has_pages => saved(&pages)?,
            _ => Given::default(),
        };
        let mut given = with_foreign(start, foreign, self.needs_machines)?;
        // An empty list of machines is accepted if the input describes a cluster, because its
        // master may have no agents yet.
        let lacks_machines = clusters == 0 && given.snapshot.machines.is_empty();
        if lacks_machines && (self.needs_machines || flags.iter().all(|all| all.is_empty())) {
            return Err(no_cluster());
        }
        let pods = given.snapshot.constraints.keys().cloned().collect();
        for list in tasks {
            given = lists(given, None, Some(list), self.mapping)?;
        }
        if given.platform == Platform::Kubernetes {
            kubernetes::complete(&mut given, &pods);
        }
        if given.lacks_tasks && self.needs_tasks {
            let text = "resources are in use, but these pages do not list the tasks, and the \
                     answer depends on them: save the master's /state and add it with --state, or \
                     query the master with --from";
            return Err(PlanError::Mismatch(text.to_owned()));
        }
        Ok(given)
    }
}

/// Reads these files. Of a directory, it reads the JSON files that a reader recognises.
fn documents(paths: &[PathBuf]) -> Result<Vec<Document>, PlanError> {
    let mut documents = Vec::new();
    for path in paths {
        if !path.is_dir() {
            documents.push(Document::read(path)?);
            continue;
        }
        let before = documents.len();
        for file in directory::json_files(path)? {
            let document = Document::read(&file)?;
            if is_page(&document) || READERS.iter().any(|reader| reader.0(&document)) {
                documents.push(document);
            }
        }
        if documents.len() == before {
            return Err(PlanError::Mismatch(format!(
                "{}: this directory has no file *.json with machines or tasks: name the files",
                path.display()
            )));
        }
    }
    Ok(documents)
}

/// Rejects a JSON document that no reader has recognised. Otherwise it would be parsed as a CSV
/// list, with a confusing error about missing columns.
fn unless_json(document: Document) -> Result<Document, PlanError> {
    let text = "this JSON is not output of a master, kubectl, Nomad or Marathon with machines or \
             tasks. Save a list of your own as CSV";
    match document.is_json() && document.json::<IgnoredAny>().is_ok() {
        true => Err(document.wrong(text)),
        false => Ok(document),
    }
}

fn no_cluster() -> PlanError {
    let text = "name one cluster: --nodes FILE with --tasks FILE, --cluster FILE, --from \
                HOST:PORT or --state FILE";
    PlanError::Mismatch(text.to_owned())
}

/// Parses the documents from other cluster managers, each with the reader for its format, and adds
/// their contents to `given`. `foreign` has one list of documents for each entry of `READERS`.
fn with_foreign(
    given: Given,
    foreign: Vec<Vec<Document>>,
    needs_machines: bool,
) -> Result<Given, PlanError> {
    if foreign.iter().all(Vec::is_empty) {
        return Ok(given);
    }
    let mut inventory = Inventory::new(given);
    inventory.may_lack_machines = !needs_machines;
    for ((_, read), documents) in READERS.iter().zip(foreign) {
        if !documents.is_empty() {
            read(&documents, &mut inventory)?;
        }
    }
    inventory.finish()
}

/// Adds the CSV lists of machines and tasks to `start`. If `nodes` is `None`, the tasks refer to
/// the machines that `start` already has.
fn lists(
    start: Given,
    nodes: Option<&Document>,
    tasks: Option<&Document>,
    mapping: &Mapping,
) -> Result<Given, PlanError> {
    let [nodes, tasks] = [nodes, tasks].map(|list| list.map(Document::list));
    input::files::read_texts(start, nodes, tasks, mapping)
}

fn is_page(document: &Document) -> bool {
    let keys = "tepui_copy slaves get_state get_agents get_tasks get_executors get_frameworks";
    document.is_json() && keys.split(' ').any(|key| document.has_key(key))
}

/// Reads saved responses of a master, or a snapshot from `tepui rehearse --save`.
fn saved(documents: &[Document]) -> Result<Given, PlanError> {
    let mut pages = Pages::default();
    for document in documents {
        if document.has_key(file::VERSION_KEY) {
            match file::read(&document.json()?) {
                Ok(export) => return Ok(input::read_export(export, &Snapshot::default())?.into()),
                // A 0.2.0 snapshot contains the master's pages, which are read below.
                Err(FileError::Described) => {}
                Err(why) => return Err(PlanError::Mismatch(format!("{} {why}", document.name))),
            }
        }
        pages.add(&document.name, document.text().as_bytes())?;
    }
    let mut state = pages.state()?;
    state.note_unknown_apps();
    Ok(state.into())
}
