//! Chooses the credential for each kind of server. An agent or a scheduler's task may be
//! compromised, so it gets a short-lived ticket that no other server accepts.

use super::refusal;
use crate::answering;
use std::collections::HashMap;
use std::time::{Duration, Instant};
use tepui_http::secure::{Authorization, Credentials, Name};
use tepui_process::http::client;
use tepui_process::net::find::Masters;
use tepui_security::api::{self, Issued};
use tepui_security::token::Token;
use tokio::sync::Mutex;

/// How long a ticket is cached. Its expiry time is not used, because the masters' clock may differ
/// from the local one.
const KEPT_FOR: Duration = Duration::from_secs(10);

pub(super) struct Tickets {
    token: Token,
    /// The value of `--master`.
    masters: String,
    /// Cached tickets, by server name.
    kept: Mutex<HashMap<String, (Instant, String)>>,
}

impl Tickets {
    pub(super) fn new(token: Token, masters: String) -> Tickets {
        Tickets {
            token,
            masters,
            kept: Mutex::default(),
        }
    }

    async fn ticket(&self, server: String) -> Result<String, String> {
        // Hold the lock during the request, so that concurrent callers, such as the log readers of
        // many tasks, share one ticket.
        let mut kept = self.kept.lock().await;
        kept.retain(|_, (since, _)| since.elapsed() < KEPT_FOR);
        if let Some((_, ticket)) = kept.get(&server) {
            return Ok(ticket.clone());
        }
        let since = Instant::now();
        let ticket = self.request(server.clone()).await;
        let ticket =
            ticket.map_err(|why| format!("no master has issued a ticket for it: {why}"))?;
        kept.insert(server, (since, ticket.clone()));
        Ok(ticket)
    }

    async fn request(&self, server: String) -> Result<String, String> {
        let masters = self
            .masters
            .parse::<Masters>()
            .map_err(|error| error.to_string())?;
        let masters = answering::ordered(&masters).await;
        let first = masters.target(masters.addresses()[0].clone());
        let address = first.find().await.map_err(|error| error.to_string())?;
        let json = serde_json::to_vec(&api::Ticket { server }).expect("plain data");
        let answer = client::post(&address, api::TICKET, &json).await;
        let answer = answer.map_err(|error| error.to_string())?;
        if let Some(refused) = refusal(&address, answer.status.as_u16(), &answer.body) {
            return Err(refused.message);
        }
        let issued = serde_json::from_slice(&answer.body).map(|issued: Issued| issued.token);
        issued.map_err(|_| format!("{address} returned {}: {}", answer.status, answer.excerpt()))
    }
}

impl Credentials for Tickets {
    fn authorization<'a>(&'a self, server: &'a Name) -> Authorization<'a> {
        Box::pin(async move {
            let secret = match server {
                Name::Master { .. } => self.token.reveal(),
                Name::Agent { .. } | Name::Instance { .. } => self.ticket(server.uri()).await?,
            };
            Ok(Some(format!("Bearer {secret}")))
        })
    }
}

#[test]
fn only_masters_receive_the_token() {
    let text = format!("tepui_user_{0}{0}_{0}_{0}{0}", "0123456789abcdef");
    let tickets = Tickets::new(text.parse().unwrap(), String::from("no address"));
    let sent_to = |name| super::wait(tickets.authorization(&name)).unwrap();
    let master = sent_to(Name::Master { host: 1, id: 1 });
    assert_eq!(master.unwrap(), Some(format!("Bearer {text}")));
    let token = 1;
    let scheduler = String::from("service/shop");
    for other in [Name::Agent { host: 2 }, Name::Instance { token, scheduler }] {
        assert!(sent_to(other).unwrap_err().to_string().contains("ticket"));
    }
}
