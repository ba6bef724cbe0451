//! An operator whose backups go to a place outside the cluster. The place fails and is damaged,
//! restores are ordered and tested, and in most runs all hosts are lost once.

use super::apps::give_volume;
use crate::operator::model::Order;
use crate::site::Context;
use crate::site::driver::overview::{PLENTY, agent_reports};
use crate::site::driver::requests::{change, put, setup};
use crate::site::driver::watched::{Call, Watched};
use crate::site::driver::{Driver, Sent};
use crate::site::hosts::Hosts;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{
    AgentReport, Answer, App, BackupPolicy, BackupRequest, Change, PathId, ProcedureOrder,
    ProcedureRequest, RecoveryRequest, Request, RestoreSource, RestoreTest, Services, SetupChange,
    VolumeWork,
};
use tepui_core::ids::AgentId;
use tepui_core::message::operator::Request as MasterRequest;
use tepui_core::procedure::{Kind, ProcedureId, Start};
use tepui_core::resources::Scalar;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Entries;
use tepui_sim::replicated::Intervention;

const URL: &str = "/mnt/place";
/// Two teams. Only the first app's backups are dumps, and only the last one has no test.
pub(crate) const APPS: [&str; 3] = ["/bank/db", "/blog/db", "/blog/files"];

/// The steps of a total loss.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Loss {
    NotYet,
    /// The disks of these agents are gone, and no leader has started from the saved state yet.
    Rescuing(Vec<AgentId>),
    /// The order to restore the volumes is not acknowledged. This is the id of its last request.
    Ordering(Option<u64>),
    Ordered,
}

#[derive(Debug)]
pub(crate) struct Vault {
    rng: Rng,
    /// The restores that the operator has ordered. All others belong to the recovery.
    pub ordered: BTreeSet<ProcedureId>,
    /// The newest saved state in which all apps have run.
    state: Option<Arc<Entries>>,
    loss: Loss,
}

pub(crate) fn id_of(name: &str) -> PathId {
    PathId::parse(name).expect("it is an id")
}

fn definition(name: &str) -> App {
    let mut app = App::new(id_of(name));
    app.cmd = Some("sleep infinity".into());
    app.mem = Scalar::from_units(32);
    app.backoff.max = Duration::from_secs(2);
    give_volume(&mut app, 10);
    if let Some(own) = &mut app.container {
        own.image = Some("db:1".into());
    }
    let has_dumps = name == APPS[0];
    app.backup = Some(BackupPolicy {
        keep: 2,
        command: has_dumps.then(|| "dump".into()),
        restore_command: has_dumps.then(|| "load".into()),
        test: (name != APPS[2]).then(|| RestoreTest {
            every: Duration::from_secs(30),
            command: "check".into(),
        }),
        ..BackupPolicy::every(Duration::from_secs(12))
    });
    app
}

pub(crate) fn runs_all_apps(leader: &Services) -> bool {
    let is_ready = |name: &&str| {
        (leader.app(&id_of(name))).is_some_and(|app| app.tasks.values().any(|one| one.is_ready()))
    };
    APPS.iter().all(is_ready)
}

impl Vault {
    pub fn new(rng: Rng) -> Vault {
        Vault {
            rng,
            ordered: BTreeSet::new(),
            state: None,
            loss: Loss::NotYet,
        }
    }

    pub fn act(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        hosts: &mut Hosts,
        driver: &mut Driver,
    ) {
        match self.loss {
            Loss::Rescuing(_) => {
                let saved = self.state.clone().expect("the loss waits for it");
                cx.request_in(cx.term().unwrap_or(0), Call::Rescue(saved));
                return;
            }
            Loss::Ordering(None) => {
                let begin = RecoveryRequest::Begin {
                    url: URL.into(),
                    hosts: hosts.weather.hosts.len() as u32,
                };
                self.loss = Loss::Ordering(Some(driver.send(cx, Request::Recovery(begin))));
            }
            _ => {}
        }
        if leader.backup_place().is_none() {
            driver.send(cx, setup(SetupChange::SetBackupPlace(Some(URL.into()))));
            return;
        }
        if cx.is_stored() && leader.app(&id_of(APPS[0])).is_none() {
            let changes = APPS.map(|name| put(definition(name)));
            driver.send(cx, change(changes.to_vec(), false));
        }
        let Some((agents, now)) = agent_reports(cx, PLENTY).zip(cx.leader_now()) else {
            return;
        };
        let request = if leader.recovery().is_some() {
            cx.probe("place.recovering");
            Some(Request::Recovery(RecoveryRequest::Advance(agents)))
        } else if leader.has_due_test(now) && self.rng.chance(1, 2) {
            Some(Request::Procedures(ProcedureRequest::StartDueTest(agents)))
        } else if !cx.is_healed() && self.rng.chance(1, 7) {
            self.draw(cx, leader, hosts, agents)
        } else {
            None
        };
        if let Some(request) = request {
            driver.send(cx, request);
        }
    }

    /// Draws a request, or a fault.
    fn draw(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        hosts: &mut Hosts,
        agents: Vec<AgentReport>,
    ) -> Option<Request> {
        let app = id_of(APPS[self.rng.below(3) as usize]);
        let is_settled = matches!(self.loss, Loss::NotYet | Loss::Ordered);
        let place = &mut hosts.place;
        match self.rng.below(16) {
            0..=3 => {
                place.is_down = !place.is_down && self.rng.chance(1, 3);
                cx.note(|| format!("the place is down: {}", place.is_down));
            }
            _ if !is_settled => {}
            4 => place.damage(cx, &app),
            5..=7 if self.loss == Loss::NotYet => self.lose_hosts(cx, hosts, &agents),
            8 => return Some(change(vec![Change::Restart(app)], false)),
            9 | 10 => return Some(Request::Backups(BackupRequest::Make(app))),
            11 => {
                let all = leader.backups();
                let view = all.get(self.rng.below(all.len().max(1) as u64) as usize)?;
                let id = Arc::clone(&view.backup.label.id);
                return Some(Request::Backups(BackupRequest::Verify(id)));
            }
            12 | 13 => return Some(self.restore(app, agents)),
            _ => {}
        }
        None
    }

    fn restore(&mut self, app: PathId, agents: Vec<AgentReport>) -> Request {
        let id = ProcedureId::of(Kind::Restore, self.rng.next_u64() as u32);
        self.ordered.insert(id.clone());
        let order = ProcedureOrder {
            start: Start {
                id,
                author: None,
                timeout: Duration::from_secs(120),
            },
            work: VolumeWork::Restore {
                app,
                from: RestoreSource::NewestBackup,
                agent: None,
                replace: None,
            },
            wait: Duration::from_secs(30),
            force: false,
            dry_run: false,
            keeps_set_id: false,
            agents,
            missing: BTreeSet::new(),
        };
        Request::Procedures(ProcedureRequest::Start(Arc::new(order)))
    }

    /// Loses all hosts, if the cluster can be restored without a decision of the operator.
    fn lose_hosts(&mut self, cx: &mut Context<'_>, hosts: &mut Hosts, agents: &[AgentReport]) {
        let has_backup = |name: &&str| {
            let newest = hosts.place.newest(&id_of(name));
            newest.is_some_and(|one| hosts.place.is_good(&one.stored.label.id))
        };
        // An agent that the master does not list now would return under its old id.
        let are_all_listed = agents.len() == hosts.weather.hosts.len();
        if self.state.is_none() || !APPS.iter().all(has_backup) || !are_all_listed {
            return;
        }
        cx.note(|| String::from("all hosts are lost"));
        for host in hosts.weather.rows() {
            hosts.execute(cx, &Order::ReplaceDisk(host.name));
        }
        let lost = Vec::from_iter(agents.iter().map(|one| one.agent.id.clone()));
        // The masters of a real restore have no connection to these agents, so they offer none.
        for agent_id in lost.iter().cloned() {
            cx.intervene(Intervention::Ask(MasterRequest::DeactivateAgent {
                agent_id,
            }));
        }
        self.loss = Loss::Rescuing(lost);
    }

    pub fn on_state_saved(&mut self, cx: &Context<'_>) {
        let leader = cx.leader();
        if cx.is_stored()
            && self.loss == Loss::NotYet
            && leader
                .and_then(Watched::services)
                .is_some_and(runs_all_apps)
        {
            self.state = leader.map(|one| Arc::new(one.entries().clone()));
        }
    }

    /// Call this when a leader has started from the saved state.
    pub fn on_rescued(&mut self, cx: &mut Context<'_>, hosts: &Hosts) {
        let Loss::Rescuing(lost) = &self.loss else {
            return;
        };
        for agent_id in lost.iter().cloned() {
            cx.intervene(Intervention::Ask(MasterRequest::MarkAgentGone { agent_id }));
        }
        for host in hosts.weather.hosts.keys() {
            cx.intervene(Intervention::PowerOn(host.clone()));
        }
        self.loss = Loss::Ordering(None);
    }

    /// `answer` is `None` if it is lost.
    pub fn on_answer(&mut self, sent: &Sent, answer: Option<&Answer>) {
        if self.loss == Loss::Ordering(Some(sent.id)) {
            self.loss = match answer {
                Some(Ok(_)) => Loss::Ordered,
                _ => Loss::Ordering(None),
            };
        }
    }
}
