//! `tepui domains`: what apps publish, and the state of the certificates.

use super::{alerts, write_json, write_problems, write_table};
use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Only, Shown};
use crate::session::Session;
use crate::table::Cell;
use crate::text::{Tone, clock};
use clap::Args;
use tepui_api::schedulers::{Domains, Published, RoutingAlertKind};
use tepui_api::time::Moment;

/// Flags of `tepui domains`.
#[derive(Clone, Debug, Args)]
pub struct Flags {
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    shown: Shown,
    #[command(flatten)]
    only: Only,
    #[command(flatten)]
    pub to: To,
}

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    flags.shown.list(
        session,
        flags.json,
        &["address"],
        &mut |session, is_json| list(session, &flags.only, is_json),
    )
}

fn list(session: &mut Session<'_, '_>, only: &Only, is_json: bool) -> Result<(), Failure> {
    let Domains { mut domains } = session.view("domains")?;
    only.retain(&mut domains, "domain", |one, name| {
        one.address == name || one.domain.as_deref() == Some(name)
    })?;
    if is_json {
        return domains.iter().try_for_each(|one| write_json(session, one));
    }
    if domains.is_empty() {
        session.hint(format_args!(
            "No app publishes a domain. Add this to a definition: publish: [shop.example.com]"
        ));
    } else {
        let now = session.now();
        let rows = domains.iter().map(|one| {
            [
                Cell::from(&one.address),
                Cell::from(&one.app),
                certificate(one, now),
            ]
        });
        if domains.iter().any(|one| one.rewrite().is_some()) {
            let rows = rows
                .zip(&domains)
                .map(|([address, app, certificate], one)| {
                    let rewrite = Cell::from(one.rewrite().unwrap_or_default());
                    [address, app, certificate, rewrite]
                });
            write_table(session, ["ADDRESS", "APP", "CERTIFICATE", "REQUESTS"], rows)?;
        } else {
            write_table(session, ["ADDRESS", "APP", "CERTIFICATE"], rows)?;
        }
    }
    let mut problems = Vec::new();
    for alert in alerts(session)? {
        if alert.kind != RoutingAlertKind::Network {
            problems.push(match alert.app {
                Some(app) => format!("App {app}: {}", alert.text),
                None => alert.text,
            });
        }
    }
    write_problems(session, &problems)
}

fn certificate(published: &Published, now: Moment) -> Cell {
    if !published.served && !published.lacks_balancer {
        return Cell::new("in conflict", Tone::Bad);
    }
    let source = match (published.tls.as_deref(), &published.secret) {
        _ if published.tcp_port.is_some() => return Cell::new("-", Tone::Quiet),
        (Some("auto"), _) => String::from("automatic"),
        (Some("secret"), Some(name)) => format!("secret {name}"),
        _ => return Cell::new("none", Tone::Quiet),
    };
    let state = published.certificate.clone().unwrap_or_default();
    let (text, tone) = match (state.until, state.error) {
        (Some(until), _) if until <= now => (format!("expired {}", clock(until, now)), Tone::Bad),
        (Some(until), None) => (format!("valid until {}", clock(until, now)), Tone::Plain),
        (Some(until), Some(_)) => {
            let text = format!("valid until {}, renewal fails", clock(until, now));
            (text, Tone::Warning)
        }
        (None, Some(_)) => (String::from("the order fails"), Tone::Bad),
        (None, None) => (String::from("none yet"), Tone::Coming),
    };
    Cell::new(format!("{source}, {text}"), tone)
}

#[test]
fn each_state_of_a_certificate_has_its_words() {
    use serde_json::{Value, json};
    let now = Moment::parse("2027-01-10").unwrap();
    let text = |certificate: Value| {
        let json = json!({ "served": true, "tls": "auto", "certificate": certificate });
        self::certificate(&serde_json::from_value(json).unwrap(), now).text
    };
    assert_eq!(text(Value::Null), "automatic, none yet");
    assert_eq!(text(json!({ "error": "x" })), "automatic, the order fails");
    assert_eq!(
        text(json!({ "until": "2027-02-01T10:00:00.000Z", "error": "x" })),
        "automatic, valid until 1 Feb 10:00, renewal fails"
    );
    assert_eq!(
        text(json!({ "until": "2027-01-09T10:00:00.000Z" })),
        "automatic, expired 9 Jan 10:00"
    );
}
