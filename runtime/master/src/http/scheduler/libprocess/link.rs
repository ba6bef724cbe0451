//! The connection from the master to a driver.

use super::Driver;
use super::refusals::Cause;
use std::io;
use std::time::Duration;
use tepui_libprocess::ToDriver;
use tepui_process::net::socket::TcpTimeouts;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, copy, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The timeout for opening a connection to a scheduler's driver, and for closing it.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Driver {
    async fn dial(&self) -> io::Result<TcpStream> {
        let link = timeout(TIMEOUT, TcpStream::connect(self.pid.address())).await??;
        link.set_nodelay(true)?;
        // libprocess has no heartbeats, so only the kernel's probes find a host that has vanished.
        TcpTimeouts::HTTP.apply(&link)?;
        Ok(link)
    }

    /// Connects to the driver. A failure is recorded as a refusal, so that operators see it.
    pub(super) async fn connect(&self) -> Option<TcpStream> {
        let link = self.dial().await;
        let note = |error| self.note(Cause::Unreachable, &format!("{:?}: {error}", self.pid));
        link.map_err(note).ok()
    }

    pub(super) async fn send(
        &self,
        link: &mut (impl AsyncWrite + Unpin),
        message: &ToDriver,
    ) -> io::Result<()> {
        let request = message.request(self.master, &self.pid);
        link.write_all(&request).await
    }

    /// Aborts the driver with this error, through a new connection.
    pub(super) async fn abort(&self, why: &str) {
        // Ignore a failure: an unreachable driver has usually exited already.
        if let Ok(mut link) = self.dial().await {
            let _ = timeout(TIMEOUT, self.send(&mut link, &ToDriver::error(why))).await;
            close(link).await;
        }
    }
}

/// Discards the driver's answers, until the connection ends.
pub(super) async fn closed(link: &mut (impl AsyncRead + Unpin)) {
    let _ = copy(link, &mut sink()).await;
}

/// Closes the link gracefully. Closing with unread data would reset the connection, and could lose
/// the last message.
pub(super) async fn close(mut link: TcpStream) {
    if link.shutdown().await.is_ok() {
        let _ = timeout(TIMEOUT, closed(&mut link)).await;
    }
}
