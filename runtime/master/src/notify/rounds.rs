//! The loop in which a master checks the cluster, and sends what is due.

use super::{Term, change, note, reach, send_all, stored};
use crate::http::api::{absence, problems};
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use axum::body::Bytes;
use axum::http::{Request, header};
use http_body_util::Full;
use std::time::Duration;
use tepui_api::problems::notes::{NOTIFY_FAILS, NOTIFY_SILENCED, UNCHECKED};
use tepui_api::problems::scheduled::Unread;
use tepui_api::problems::{APP_FAILS, Fault, NO_LEADER, Severity, absent_hosts, merge};
use tepui_api::time::Moment;
use tepui_api::{link, view};
use tepui_core::time::Now;
use tepui_core::words::some_of;
use tepui_notify::{CRITICAL_DELAY, Findings, Format, Message, Notifier, Problem, Watch, api};
use tepui_process::http::client::Expect;
use tokio::time::{sleep, timeout};

/// The pause between two looks at the leadership and the settings.
const IDLE: Duration = Duration::from_secs(1);

/// A count of failures or updates grows by itself, which is no news.
fn size_of(fault: &Fault) -> u64 {
    let counts_events = [APP_FAILS, "updates_unacknowledged"].contains(&&*fault.id);
    if counts_events { 1 } else { fault.count as u64 }
}

fn findings(master: &MasterHttp, found: &problems::Found) -> Findings {
    let mut all = found.faults.clone();
    merge(&mut all);
    let mut problems = Vec::from_iter(all.iter().map(|fault| {
        Problem {
            condition: fault.id.clone(),
            subject: match fault.counts_others() {
                true => Problem::MORE.into(),
                false => fault.subject().into(),
            },
            is_critical: fault.severity == Severity::Critical,
            size: size_of(fault),
            hosts: (master.mirror)
                .read(|cluster| absent_hosts(cluster, &fault.id))
                .unwrap_or_default(),
            text: fault.text.clone(),
        }
    }));
    if all.iter().all(|fault| fault.id != "framework_away") {
        for (api, why) in &found.coverage.unread {
            if let Unread::Denied(why) | Unread::Failed(why) = why {
                problems.push(Problem {
                    condition: UNCHECKED.into(),
                    subject: link::to(&[api.things()]),
                    is_critical: false,
                    size: 1,
                    hosts: Vec::new(),
                    text: format!("The {} cannot be checked: {why}", api.things()),
                });
            }
        }
    }
    let unchecked = found.coverage.unchecked(true).map(String::from).collect();
    Findings {
        problems,
        unchecked,
    }
}

/// A time without a leader, as one master sees it.
struct Outage {
    since: Now,
    /// The message about it, with the receivers that have accepted it.
    sent: Option<(Message, Vec<String>)>,
}

/// Runs until the master stops.
pub async fn run(master: MasterHttp) {
    // A trial has the settings of the real cluster, whose operator it must not confuse.
    if tepui_http::secure::is_trial() {
        return std::future::pending().await;
    }
    let mut outage = None;
    let mut unrecorded = None;
    loop {
        let leader = master.leader.view();
        if leader != LeaderView::ThisMaster {
            *master.mirror.notifications().term.lock() = Term::default();
        }
        let notifier = stored(&master).unwrap_or_default();
        let mut pause = IDLE;
        if leader == LeaderView::Unknown {
            let since = master.clock.now();
            let outage = outage.get_or_insert(Outage { since, sent: None });
            if tell_of_outage(&master, &notifier, outage).await {
                pause = Watch::period(&notifier);
            }
        } else {
            let sent = outage.take().and_then(|outage| outage.sent);
            if let Some((message, _)) = sent.filter(|(_, accepted)| !accepted.is_empty()) {
                unrecorded = Some(message);
            }
            if let Some(message) = &unrecorded
                && record(&master, &leader, message).await
            {
                unrecorded = None;
            }
        }
        if leader == LeaderView::ThisMaster {
            if !notifier.receivers.is_empty() {
                announce(&master).await;
                pause = Watch::period(&notifier);
            }
            ping(&master, &notifier);
            master.mirror.set_notify_notes(notes(&master, &notifier));
        }
        sleep(pause).await;
    }
}

/// Checks the cluster, stores a message if one is due, and sends what receivers lack.
async fn announce(master: &MasterHttp) {
    let Some(found) = problems::find(master).await else {
        return;
    };
    let findings = findings(master, &found);
    let own = master.clone();
    let reviewed = change(
        master,
        Box::new(move |notifier| {
            let watch = &mut own.mirror.notifications().term.lock().watch;
            if let Some(message) = watch.review(notifier, &findings, own.clock.now()) {
                notifier.add_message(message);
            }
            Ok(())
        }),
    );
    let notifier = match reviewed.await {
        Ok(notifier) => notifier,
        Err(error) => return tracing::warn!("cannot store a notification: {error}"),
    };
    let term = &master.mirror.notifications().term;
    let mut due = Vec::new();
    for receiver in &notifier.receivers {
        if term
            .lock()
            .watch
            .may_send(&receiver.name, master.clock.now().mono)
        {
            due.extend(
                notifier
                    .undelivered(receiver)
                    .map(|message| (receiver, message)),
            );
        }
    }
    let notes = due
        .iter()
        .map(|(receiver, message)| (*receiver, note(master, message)));
    let results = send_all(notes.collect()).await;
    let mut delivered = Vec::new();
    for ((receiver, message), result) in due.iter().zip(results) {
        let name = &receiver.name;
        match &result {
            Ok(()) => delivered.push((name.clone(), message.number)),
            Err(why) => tracing::warn!("cannot notify {name}: {why}"),
        }
        term.lock()
            .watch
            .on_sent(name, result, master.clock.now().mono);
    }
    if delivered.is_empty() {
        return;
    }
    let recorded = change(
        master,
        Box::new(move |notifier| {
            for (name, number) in delivered {
                notifier.on_delivered(&name, number);
            }
            Ok(())
        }),
    );
    if let Err(error) = recorded.await {
        tracing::warn!(
            "a notification may be repeated, because its delivery was not stored: {error}"
        );
    }
}

fn ping(master: &MasterHttp, notifier: &Notifier) {
    let term = &master.mirror.notifications().term;
    let is_due = term
        .lock()
        .watch
        .take_ping(notifier, master.clock.now().mono);
    let Some(ping) = notifier.ping.clone().filter(|_| is_due) else {
        return;
    };
    let master = master.clone();
    tepui_spawn::spawn(async move {
        let result = reach(ping.url, Format::Webhook, None).await;
        let term = &mut *master.mirror.notifications().term.lock();
        if result.is_ok() {
            term.ping_succeeded_at = Some(master.clock.now().wall);
        }
        term.ping_failure = result.err();
    });
}

/// All who may view the cluster see these, so they have no address.
fn notes(master: &MasterHttp, notifier: &Notifier) -> Vec<Fault> {
    let note = |id, text: &str| Fault {
        page: link::to(&["overview"]),
        ..Fault::warning(id, text, &["notify"])
    };
    let term = master.mirror.notifications().term.lock();
    let mut notes = Vec::new();
    for receiver in &notifier.receivers {
        if term.watch.failure(&receiver.name).is_some() {
            let text = format!("Messages about problems do not reach {}", receiver.name);
            notes.push(note(NOTIFY_FAILS, &text));
        }
    }
    if notifier.ping.is_some() && term.ping_failure.is_some() {
        notes.push(note(NOTIFY_FAILS, "The leader's regular ping fails"));
    }
    let now = master.clock.now().wall;
    for silence in notifier.silences(now) {
        let until = Moment::from(silence.until).near(now.into());
        let problems = match silence.conditions.is_empty() {
            true => String::from("new problems"),
            false => some_of(&silence.conditions),
        };
        let text = format!("Messages about {problems} are silenced until {until} UTC");
        notes.push(note(NOTIFY_SILENCED, &text));
    }
    notes
}

/// Tells the receivers that there is no leader, unless another master does. Returns whether one of
/// them has failed.
async fn tell_of_outage(master: &MasterHttp, notifier: &Notifier, outage: &mut Outage) -> bool {
    let now = master.clock.now();
    if notifier.receivers.is_empty() || now.mono.since(outage.since.mono) < CRITICAL_DELAY {
        return false;
    }
    if outage.sent.is_none() {
        let Some(cluster) = absence::cluster(master).await else {
            return false;
        };
        let here = &cluster.about.here;
        let answering = cluster.masters.iter().filter(|one| one.answers);
        if answering.map(|one| &one.id).min() != Some(here) {
            return false;
        }
        // The other masters may have a leader, if this one is cut off.
        let problem = Problem {
            condition: NO_LEADER.into(),
            subject: String::new(),
            is_critical: true,
            size: 1,
            hosts: Vec::new(),
            text: format!(
                "Master {here} finds no leader: {}",
                view::masters(&cluster).absence()
            ),
        };
        let message = Watch::without_leader(notifier, problem, outage.since.wall, now.wall);
        outage.sent = message.map(|message| (message, Vec::new()));
    }
    let Some((message, accepted)) = &mut outage.sent else {
        return false;
    };
    let due = Vec::from_iter(
        notifier
            .receivers
            .iter()
            .filter(|one| !accepted.contains(&one.name)),
    );
    let results = send_all(
        due.iter()
            .map(|one| (*one, note(master, message)))
            .collect(),
    )
    .await;
    for (receiver, result) in due.iter().zip(results) {
        if result.is_ok() {
            accepted.push(receiver.name.clone());
        }
    }
    notifier
        .receivers
        .iter()
        .any(|one| !accepted.contains(&one.name))
}

/// Gives the leader a message that was sent without one. Returns whether it has stored it.
async fn record(master: &MasterHttp, leader: &LeaderView, message: &Message) -> bool {
    let LeaderView::Other(leader) = leader else {
        return super::routes::add_sent(master, message.clone())
            .await
            .is_ok();
    };
    let body = serde_json::to_vec(message).expect("plain data");
    let request = Request::post(api::RECORD)
        .header(header::HOST, &leader.address)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)));
    let Ok(request) = request else { return false };
    let sent = timeout(
        CRITICAL_DELAY,
        Expect::Master.send(&leader.address, request),
    )
    .await;
    matches!(sent, Ok(Ok(response)) if response.status().is_success())
}
