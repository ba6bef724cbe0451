//! The master's web UI under `/ui`. It renders the views of `tepui-api` as HTML, and does no IO.
//!
//! A server calls [`answer`] as it would call [`tepui_api::answer`].
//!
//! | module | contents |
//! |---|---|
//! | [`routes`] | every page |
//! | `pages`, `templates/` | the handlers and templates of the pages |
//! | `graphs` | an app's usage |
//! | `assets/` | scripts and styles, embedded in the binary |
//! | [`login`] | the login form |

pub mod assets;
mod graphs;
mod html;
pub mod login;
mod pages;
