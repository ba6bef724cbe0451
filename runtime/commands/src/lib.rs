//! The commands for inspecting and changing a cluster. They use the JSON API under `/tepui/v1`,
//! which returns the same data as the web UI.
//!
//! These commands reach the masters through a [`World`]. [`daily`] implements it for real clusters,
//! and tests implement it with sample data. [`exec`] and [`execute`] use Mesos' APIs instead.
//!
//! | module | contents |
//! |---|---|
//! | [`world`](World) | the environment: masters, a clock and a terminal |
//! | `command` | the commands |
//! | [`grammar`] | the nouns and verbs that stand for them |
//! | `contexts` | selecting a cluster |
//! | [`credentials`] | selecting a token for a secure cluster |
//! | `admin` | tokens, principals, hosts, the CA, the audit log |
//! | `session` | API requests and output |
//! | `list`, `changes` | filtering, sorting, watching and waiting on lists |
//! | `leader` | finding the leader |
//! | `find` | resolving partial names |
//! | `show` | lists and details of tasks, agents, apps, jobs and other objects |
//! | `act` | the commands that change the cluster |
//! | `top` | the interactive terminal UI |
//! | `table`, `text` | output that fits the terminal, with control characters escaped |

#![allow(
    missing_docs,
    reason = "most fields have the names of flags or of Mesos"
)]

mod act;
mod admin;
mod agents;
mod answering;
mod attention;
mod changes;
mod check;
mod command;
mod completion;
mod contexts;
pub mod credentials;
pub mod daily;
mod earlier_release;
mod events;
pub mod exec;
pub mod execute;
mod failure;
mod files;
mod find;
pub mod grammar;
mod leader;
mod list;
mod logs;
mod output;
mod pace;
mod program;
mod raw;
mod recall;
mod risks;
mod search;
mod session;
mod short;
mod show;
mod status;
mod table;
mod text;
mod this_host;
mod top;
mod waiting;
mod why;
mod world;

pub use act::backups::storage;
pub use agents::{PageError, leader_page};
pub use command::{Command, Scheduled, run};
pub use contexts::{Access, Reach, To};
pub use failure::{EXIT_CODES, code};
pub use leader::absence_at;
pub use show::masters::Flags as MastersFlags;
pub use tepui_api::time::parse_span;
pub use text::{command as command_line, plain};
pub use world::{Environment, Reply, Request, Screen, Unreachable, World};
