//! What an agent does once it has started: it runs its node, and serves connections.

use tepui_core::agent::{AgentNode, Input};
use tepui_process::cli::process::{Ending, Signals};
use tepui_process::driver::{Ended, Handle};
use tepui_process::http;
use tepui_process::net::listener::{Incoming, accept};
use tepui_process::net::{FrameRoom, Hello};
use tokio::net::TcpListener;

/// Runs the node until it stops or the process receives a signal.
pub(super) async fn run_until_told(
    signals: &mut Signals,
    node: &Handle<AgentNode>,
    running: impl Future<Output = Ended>,
) -> Ended {
    let mut running = std::pin::pin!(running);
    loop {
        tokio::select! {
            ended = &mut running => return ended,
            told = signals.next() => match told {
                // Do not wait until the queue accepts this input: the queue may be full, and only
                // the running node empties it.
                Ending::Retire => {
                    let node = node.clone();
                    tepui_spawn::spawn(async move { node.input(Input::Shutdown).await });
                }
                Ending::Stop => return tokio::join!(node.stop(), running).1,
            },
        }
    }
}

/// Accepts connections and serves them.
pub(super) async fn accept_all(listener: TcpListener, frames: FrameRoom, served: http::Served) {
    accept(listener, frames, move |incoming| {
        let served = served.clone();
        async move {
            match incoming {
                Incoming::Native(Hello { kind, .. }, _) | Incoming::TooOld(kind, _) => {
                    tracing::warn!(?kind, "refused a connection: this is an agent");
                }
                Incoming::Http(stream) => http::serve(stream, served).await,
            }
        }
    })
    .await;
}
