//! TLS for health checks. As in Marathon, the certificate is not verified: a task's certificate
//! rarely names its current agent, and a check sends no secrets.

use rustls::pki_types::ServerName;
use tepui_http::{Stream, TlsConnector};
use tokio::net::TcpStream;

pub fn unverified() -> TlsConnector {
    tepui_http::unverified(None).expect("without files, TLS can always be prepared")
}

pub(crate) async fn connect(
    tls: &TlsConnector,
    host: &str,
    stream: TcpStream,
) -> Result<impl Stream + use<>, String> {
    let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
    let stream = tls.connect(name, stream).await;
    stream.map_err(|error| format!("TLS fails: {error}"))
}
