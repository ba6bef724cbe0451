//! Computes the capacity checks of previews, from the export that the caller is allowed to see.

use crate::http::export::Reader;
use crate::http::master::MasterHttp;
use tepui_api::act::{RoomAnswer, RoomQuestion};
use tepui_core::access::{Action, Object};
use tepui_process::access::Caller;
use tepui_snapshot::Source;
use tokio::sync::Semaphore;

/// Allows only one capacity check, or plan of a drain or removal, to run at a time, because each
/// holds an export of the cluster in memory.
pub static TURN: Semaphore = Semaphore::const_new(1);

pub async fn answer(master: &MasterHttp, caller: &Caller, question: RoomQuestion) -> RoomAnswer {
    if !caller.may(Action::ViewCluster, &Object::endpoint(tepui_export::PATH)) {
        return RoomAnswer::default();
    }
    if master.mirror.read(tepui_api::risks::is_too_large) == Some(true) {
        return RoomAnswer::cannot_tell("The cluster has too many tasks for a preview.");
    }
    let turn = TURN.acquire().await;
    let Some(Some(source)) = master.node.inspect(Source::of).await else {
        return RoomAnswer::cannot_tell("This master does not lead any more.");
    };
    let now = master.clock.now().wall;
    let caller = caller.clone();
    let answering = tepui_spawn::spawn_blocking(move || {
        // Hold the permit in the blocking task, which continues even if the client disconnects.
        let _turn = turn;
        match source.export(now, &Reader(&caller)) {
            Ok(export) => question.answer(&export),
            Err(_) => RoomAnswer::cannot_tell("This master cannot read a scheduler's state."),
        }
    });
    answering.await.unwrap_or_default()
}
