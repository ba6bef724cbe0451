//! Polls a server over one persistent connection. A TLS handshake for each poll would take a fifth
//! of a core away from the cluster under test.

use serde_json::Value;
use std::io;
use tepui_harness::http::Connection;
use tepui_spawn::spawn_blocking;

pub struct Observer {
    address: String,
    /// The HTTP connection to `address`. The first request opens it, and it is reopened after a
    /// failure.
    connection: Option<Connection>,
}

impl Observer {
    pub fn of(address: &str) -> Observer {
        Observer {
            address: address.to_owned(),
            connection: None,
        }
    }

    /// The JSON at `path`. Fails unless the status is 200.
    pub(crate) async fn get(&mut self, path: &str) -> Result<Value, String> {
        let address = self.address.clone();
        let target = path.to_owned();
        let kept = self.connection.take();
        let open = move || {
            Connection::open_as(
                &crate::secure::identity(),
                &address,
                tepui_harness::WAIT_TIMEOUT,
            )
        };
        let asked = spawn_blocking(move || {
            let mut connection = kept.map_or_else(open, Ok)?;
            io::Result::Ok((connection.ask("GET", &target, &[], b"")?, connection))
        });
        let asked = asked.await.map_err(|error| error.to_string())?;
        let (response, connection) = asked.map_err(|error| format!("{path}: {error}"))?;
        self.connection = Some(connection);
        if response.status != 200 {
            let text = tepui_http::excerpt(&response.text());
            return Err(format!("{path} returned {}: {text}", response.status));
        }
        serde_json::from_slice(&response.body).map_err(|error| format!("{path}: {error}"))
    }
}
