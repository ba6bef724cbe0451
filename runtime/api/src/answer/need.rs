use crate::act::operations::{NewOperation, Plan, PlanQuestion};
use crate::act::{Act, RoomQuestion};
use crate::model::{Task, app_of};
use crate::schedulers::{Call, Calls, Reply};
use crate::view::{Fit, Shape, Why, WhyQuestion};
use serde::{Deserialize, Serialize};
use std::fmt;

/// An operation that needs IO, which the server must perform for a handler.
#[derive(Clone, Debug, PartialEq)]
pub enum Need {
    /// Send the event stream. `after` is the id of the last event that the client received. The
    /// stream is the response, so the handler is not called again.
    Stream { after: Option<String> },
    /// List a directory of a sandbox: [`Given::Directory`].
    Directory(Place),
    /// Read a part of a file: [`Given::Part`].
    Part { file: Place, part: Part },
    /// Read the newest output of several tasks: [`Given::Outputs`].
    Outputs(Vec<crate::log::OutputQuery>),
    /// Start a shell in a task's container. Its output is the response, so the handler is not
    /// called again.
    Terminal(crate::terminal::TerminalRequest),
    /// Send a whole file as a download. The file is the response, so the handler is not called
    /// again.
    Download(Place),
    /// Search the agents for sandboxes, and add the tasks that are found to the web UI's model of
    /// the cluster. The result is [`Given::Recalled`].
    Sandboxes(SandboxSearch),
    /// Have the leader apply this change. The handler receives the result as [`Given::Acted`].
    Act(Act),
    /// Plan an operation about hosts, on an export filtered for the caller: [`Given::Planned`].
    Plan(Box<PlanQuestion>),
    /// Check the caller's permissions, and have the leader start an operation: [`Given::Started`].
    Start(Box<NewOperation>),
    /// Have the leader cancel its operation: [`Given::Cancelled`].
    Cancel { id: String, reactivate: bool },
    /// Ask the leader's allocator why something is not being scheduled: [`Given::Why`].
    Why(WhyQuestion),
    /// Ask the planner how many tasks with the given resources fit: [`Given::Fit`].
    Fit(Shape),
    /// Run this capacity check on an export filtered for the caller: [`super::Request::room`].
    Room(RoomQuestion),
    /// Send requests to a scheduler: [`Given::Replies`]. A handler can return this up to three
    /// times per request.
    Calls(Calls),
    /// Send these requests on behalf of the caller, all at once: [`Given::Replies`].
    Requests(Vec<ServerCall>),
}

/// A request to a server of the cluster, which checks the caller's permissions itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerCall {
    pub kind: ServerKind,
    /// The server's `host:port`.
    pub address: String,
    pub call: Call,
    /// Whether the page can be rendered without the reply. If so, the server waits only briefly.
    pub is_optional: bool,
}

/// What the certificate of a [`ServerCall`]'s server must show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    Master,
    Agent,
    Scheduler,
}

/// The result of a [`Need`].
#[derive(Clone, Debug)]
pub enum Given {
    Directory(Result<Vec<Entry>, FileError>),
    Part(Result<Text, FileError>),
    Outputs(Vec<crate::log::Output>),
    /// The number of tasks that the sandbox search added to the cluster.
    Recalled(usize),
    /// A sentence that describes the applied change, or the reason why it failed.
    Acted(Result<String, String>),
    Planned(Result<Box<Plan>, super::Refusal>),
    Started(Result<crate::routes::act::ActDone, super::Refusal>),
    Cancelled(Result<(), super::Refusal>),
    /// No need asks for this: the request's [`FormKey`](super::FormKey) may have been used before.
    SpentForm,
    Why(Result<Why, String>),
    Fit(Result<Fit, String>),
    /// The results of all scheduler calls made for this request so far, in order. Each is a reply,
    /// or the reason why none arrived.
    Replies(Vec<Result<Reply, String>>),
}

/// A search of the agents' sandboxes for finished tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SandboxSearch {
    /// The full task id if a framework is given. Otherwise a name, or part of an id.
    pub name: String,
    pub framework_id: Option<String>,
}

/// A file or directory in the sandbox of an executor's newest run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    pub agent_id: String,
    /// The id that the agent had when it ran the task, if its id has changed since.
    pub former_agent_id: Option<String>,
    pub framework_id: String,
    pub executor_id: String,
    /// For a container of a pod, its task id. Such a task has its own sandbox inside the executor's
    /// sandbox.
    pub member: Option<String>,
    /// The path relative to the sandbox, without `..`. Empty for the sandbox itself.
    pub path: String,
}

impl Place {
    /// The file or directory `path` in the sandbox of `task`.
    pub(crate) fn of(task: &Task, path: String) -> Place {
        let container = task.id.strip_prefix(task.executor());
        let is_member = container.is_some_and(|name| name.starts_with('_'));
        Place {
            former_agent_id: task.former_agent_id.as_deref().map(String::from),
            agent_id: task.agent_id.to_string(),
            framework_id: task.framework_id.to_string(),
            executor_id: task.executor().to_string(),
            member: (is_member && app_of(&task.id).is_some()).then(|| task.id.to_string()),
            path,
        }
    }
}

/// Why a file or directory of a sandbox could not be read.
#[derive(Clone, Debug)]
pub enum FileError {
    NotFound,
    /// The agent has refused the path, for example a directory instead of a file.
    Invalid(String),
    /// The agent has found that the caller may not read the file.
    Forbidden(String),
    Failed(String),
}

impl From<String> for FileError {
    fn from(why: String) -> FileError {
        FileError::Failed(why)
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FileError::NotFound => f.write_str("There is no such file."),
            FileError::Invalid(why) | FileError::Forbidden(why) | FileError::Failed(why) => {
                f.write_str(why)
            }
        }
    }
}

/// Which byte range of a file to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The end of the file.
    End {
        length: u64,
    },
    From {
        offset: u64,
        length: u64,
    },
}

/// An entry of a directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "DirectoryEntry"))]
pub struct Entry {
    pub name: String,
    #[serde(rename = "is_folder")]
    pub is_directory: bool,
    pub size: u64,
    pub changed_at: crate::time::Moment,
}

/// A part of a file as text. Bytes that are not UTF-8 are replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "FilePart"))]
pub struct Text {
    /// The offset of the returned data. It is later than the requested offset if that output was
    /// already deleted.
    pub offset: u64,
    /// The length of this part of the file, in bytes.
    pub length: u64,
    /// The size of the file.
    pub size: u64,
    pub text: String,
    /// When each line of `text` was written, where that is known. A partial line at either end
    /// counts as a line. Empty for files other than `stdout` and `stderr`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub times: Vec<Option<crate::time::Moment>>,
}

impl Text {
    /// The lines with their times. Each line includes its newline, if it has one.
    pub fn timed_lines(&self) -> impl Iterator<Item = (Option<crate::time::Moment>, &str)> {
        let times = self.times.iter().copied().chain(std::iter::repeat(None));
        times.zip(self.text.split_inclusive('\n'))
    }
}
