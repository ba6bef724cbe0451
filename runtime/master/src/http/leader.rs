//! The current leader, which HTTP handlers can read without a round trip to the node, and the
//! responses that redirect clients to it.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use std::sync::Arc;
use tepui_core::model::MasterInfo;
use tepui_core_master::MasterNode;
use tokio::sync::watch;

/// Which master leads, as seen from this master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LeaderView {
    /// No leader is known. This includes the time while this master takes over the leadership.
    #[default]
    Unknown,
    /// This master leads.
    ThisMaster,
    /// Another master, described here, is the leader.
    Other(MasterInfo),
}

/// This master's view of the leader after the node's last input. All handlers share it.
#[derive(Clone, Debug, Default)]
pub struct Leader(Arc<watch::Sender<LeaderView>>);

impl Leader {
    /// Which master leads now.
    #[must_use]
    pub fn view(&self) -> LeaderView {
        self.0.borrow().clone()
    }

    /// Returns a receiver that tells which master leads now, and is notified whenever that changes.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<LeaderView> {
        self.0.subscribe()
    }

    /// Updates the view of the leader. Called after every input of the node, so it compares before
    /// it clones.
    pub fn observe(&self, node: &MasterNode) {
        let unchanged = {
            let known = self.0.borrow();
            match (&*known, node.leading(), other_leader(node)) {
                (LeaderView::ThisMaster, Some(_), _) | (LeaderView::Unknown, None, None) => true,
                (LeaderView::Other(known), None, Some(leader)) => known == leader,
                _ => false,
            }
        };
        if unchanged {
            return;
        }
        let view = match (node.leading(), other_leader(node)) {
            (Some(_), _) => LeaderView::ThisMaster,
            (None, Some(leader)) => LeaderView::Other(leader.clone()),
            (None, None) => LeaderView::Unknown,
        };
        self.0.send_replace(view);
    }
}

/// The leader, if it is known and is not this master. The log may already name this master as the
/// leader while this master is still taking over.
#[must_use]
pub fn other_leader(node: &MasterNode) -> Option<&MasterInfo> {
    let leader = node.leader()?;
    (leader.id != node.log().me()).then_some(leader)
}

/// Redirects to the leader: 307 with the same path, or 503 if no leader is known.
#[must_use]
pub fn to_leader(leader: Option<&MasterInfo>, path_and_query: &str) -> Response {
    match leader {
        Some(leader) => {
            let location = format!("//{}{path_and_query}", leader.address);
            // As bytes, because clients such as curl send a query in UTF-8 without encoding it.
            let headers = [(header::LOCATION, location.into_bytes())];
            (StatusCode::TEMPORARY_REDIRECT, headers).into_response()
        }
        None => (StatusCode::SERVICE_UNAVAILABLE, "No leader elected").into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::ids::MasterId;

    #[test]
    fn a_query_that_is_not_ascii_is_redirected() {
        let leader = MasterInfo {
            id: MasterId(1),
            address: String::from("a:5050"),
        };
        let answer = to_leader(Some(&leader), "/tasks?name=é");
        assert_eq!(answer.status(), StatusCode::TEMPORARY_REDIRECT);
        assert_eq!(answer.headers()[header::LOCATION], "//a:5050/tasks?name=é");
    }
}
