//! Checks whether the leading replica of a scheduler still accepts connections.

use tepui_core_master::{Input, LISTENS_WITHIN, MasterNode};
use tepui_process::driver::Handle;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Performs [`Effect::CheckListening`](tepui_core_master::Effect::CheckListening).
pub async fn check(address: String, node: Handle<MasterNode>) {
    // If the DNS lookup fails, report nothing: a slow or failed lookup does not prove that the
    // scheduler instance at `address` is down.
    let Ok(resolved) = lookup_host(address.clone()).await else {
        return;
    };
    let resolved: Vec<_> = resolved.collect();
    let connected = timeout(LISTENS_WITHIN, TcpStream::connect(&resolved[..])).await;
    if !matches!(connected, Ok(Ok(_))) {
        node.input(Input::NotListening { address }).await;
    }
}
