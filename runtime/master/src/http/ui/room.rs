//! Answers the questions of previews about room, from the export that their caller would get.

use crate::http::export::Reader;
use crate::http::master::MasterHttp;
use tepui_core::access::{Action, Object};
use tepui_export::Source;
use tepui_node::access::Caller;
use tepui_page::act::{RoomAnswer, RoomQuestion};
use tokio::sync::Semaphore;

/// Each answer holds a copy of the cluster, so one is made at a time.
static TURN: Semaphore = Semaphore::const_new(1);

pub async fn answer(master: &MasterHttp, caller: &Caller, question: RoomQuestion) -> RoomAnswer {
    if !caller.may(Action::ViewCluster, &Object::endpoint(tepui_export::PATH)) {
        return RoomAnswer::default();
    }
    if master.mirror.read(tepui_page::reserve::is_too_large) == Some(true) {
        return RoomAnswer::cannot_tell("The cluster has too many tasks for a preview.");
    }
    let turn = TURN.acquire().await;
    let Some(Some(source)) = master.node.inspect(Source::of).await else {
        return RoomAnswer::cannot_tell("This master does not lead any more.");
    };
    let now = master.clock.now().wall;
    let caller = caller.clone();
    let answering = tokio::task::spawn_blocking(move || {
        // The work goes on if the client leaves.
        let _turn = turn;
        match source.export(now, &Reader(&caller)) {
            Ok(export) => question.answer(&export),
            Err(_) => RoomAnswer::cannot_tell("This master cannot read a scheduler's state."),
        }
    });
    answering.await.unwrap_or_default()
}
