//! The master's web UI and the JSON API under `/tepui/v1`. This crate does no IO.
//!
//! A server copies the leader's state into a [`model::Cluster`], keeps it up to date, and calls
//! [`answer`] for each request. The function returns either a complete [`Response`] or a [`Need`]:
//! an operation that only the server can perform, such as reading a file on an agent. The server
//! then calls [`answer`] again with the result.
//!
//! | module | contents |
//! |---|---|
//! | [`model`] | the cluster, indexed, with counts and sums that are always up to date |
//! | [`act`] | the changes that operators can make |
//! | [`query`] | filtering, sorting and paging, shared by the web UI, API and command line |
//! | [`faults`] | the conditions that need an operator |
//! | [`reserve`] | capacity for losing a host or rack, and for rolling updates |
//! | [`view`] | the data of each page, rendered as HTML or JSON |
//! | [`schedulers`] | apps and jobs, read and changed through their schedulers' APIs |
//! | `graphs`, [`log`], [`terminal`] | an app's usage and its tasks' output; a shell in a task |
//! | `pages`, `templates/` | the HTML pages |
//! | `assets/` | scripts and styles, embedded in the binary |
//! | [`login`] | the login form |
//! | [`routes`] | every route, with the permission that it requires |
//! | `sample` | sample clusters for tests and previews, with the feature `sample` |

#![allow(
    missing_docs,
    reason = "most fields have the names that Mesos gave them"
)]

pub mod act;
mod answer;
pub mod assets;
pub mod faults;
mod graphs;
mod html;
pub mod log;
pub mod login;
pub mod model;
mod pages;
mod percent;
pub mod query;
pub mod reserve;
pub mod rights;
pub mod routes;
#[cfg(feature = "sample")]
pub mod sample;
pub mod schedulers;
pub mod terminal;
pub mod text;
pub mod time;
pub mod view;

pub use answer::{
    Answer, Entry, Given, Need, POLICY, Part, Place, Request, Response, SandboxSearch, ServerCall,
    ServerKind, Text, answer,
};
pub use percent::encoded;

/// The label in which a framework announces the resources that its next task needs. `tepui why`
/// uses it to explain why the framework is waiting.
pub const ASKS_FOR_LABEL: &str = "tepui.asks_for";
