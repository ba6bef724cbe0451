//! Tests when backups are made and deleted, and which one a restore uses.

mod dumps;
mod good;
mod place;
mod recovery;
mod steps;
mod storage;

use super::hosts::{DAY, Host, sized};
use super::*;
use alloc::collections::BTreeMap;
use tepui_core::ids::AgentId;
use tepui_core::scheduler::replicated::RESCUED;
use tepui_core::wire;

const HOUR: Duration = Duration::from_secs(3600);

/// A cluster whose agents carry out the jobs at once.
struct Site {
    host: Host,
    /// The backups on the disks, each with its host name.
    files: BTreeMap<Arc<str>, (String, StoredBackup)>,
    storage: storage::Storage,
    is_failing: bool,
    /// The hosts that fail to store a backup.
    full: Vec<String>,
    /// The ids of the files whose contents are damaged.
    damaged: Vec<Arc<str>>,
    /// The size of the next backup.
    bytes: u64,
    free_bytes: u64,
    attempts: usize,
    /// The ids of the backups that were read, in order.
    read: Vec<Arc<str>>,
}

fn db(keep: u32) -> App {
    let mut app = sized("/db", 100, 100);
    app.backup = Some(BackupPolicy {
        keep,
        ..BackupPolicy::every(HOUR)
    });
    app
}

fn hangs(job: &BackupJob) -> bool {
    let is_endless = |command: &BackupCommand| command.text == "sleep 99999";
    matches!(job, BackupJob::Copy(copy) if copy.command.as_ref().is_some_and(is_endless))
}

impl Site {
    fn with(others: &[&str]) -> Site {
        let mut host = Host::with(&db(2));
        for name in others {
            host.add(name);
        }
        let mut site = Site {
            host,
            files: BTreeMap::new(),
            storage: storage::Storage::default(),
            is_failing: false,
            full: Vec::new(),
            damaged: Vec::new(),
            bytes: 9,
            free_bytes: 1000,
            attempts: 0,
            read: Vec::new(),
        };
        site.run(8);
        site
    }

    fn ask(&mut self, request: BackupRequest) -> Reply {
        self.host.bench.request(Request::Backups(request)).unwrap()
    }

    fn responds(&self, agent_id: &AgentId) -> bool {
        let mut machines = self.host.machines.iter();
        machines.any(|one| one.agent_id == *agent_id && one.away.is_none())
    }

    fn run(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.host.run(1);
            for job in self.poll() {
                if !hangs(&job) {
                    let result = self.carry_out(job);
                    self.ask(result);
                }
            }
        }
    }

    fn poll(&mut self) -> Vec<BackupJob> {
        let Reply::BackupJobs(jobs) = self.ask(BackupRequest::Poll) else {
            panic!("a poll returns jobs");
        };
        jobs
    }

    /// Starts a backup of `/db`, which [`Self::run_without_copies`] leaves in progress.
    fn start_copy(&mut self) -> Arc<BackupCopy> {
        self.ask(BackupRequest::Make(path("/db")));
        let copy = self.poll().into_iter().find_map(|job| match job {
            BackupJob::Copy(copy) => Some(copy),
            _ => None,
        });
        copy.expect("the backup starts")
    }

    fn run_without_copies(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.host.run(1);
            for job in self.poll() {
                if !matches!(job, BackupJob::Copy(_)) {
                    let result = self.carry_out(job);
                    self.ask(result);
                }
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.host.bench.wait(time);
        self.run(8);
    }

    fn carry_out(&mut self, job: BackupJob) -> BackupRequest {
        match job {
            BackupJob::List { agent, serial } => {
                let own = (self.files.values()).filter(|(host, _)| *host == agent.hostname);
                let listing = BackupListing {
                    backups: own.map(|(_, stored)| stored.clone()).collect(),
                    free_bytes: self.free_bytes,
                };
                BackupRequest::Listed {
                    agent_id: agent.id.clone(),
                    serial,
                    listing: self.responds(&agent.id).then_some(listing),
                }
            }
            BackupJob::Copy(copy) => {
                self.attempts += 1;
                let id = Arc::clone(&copy.label.id);
                let result = if self.is_failing {
                    Err(CopyFailure::Source("the command exited".into()))
                } else if copy.repository.is_some() {
                    self.storage.store(&copy).map(|()| self.bytes)
                } else if self.responds(&copy.target.id)
                    && !self.full.contains(&copy.target.hostname)
                {
                    let label = copy.label.clone();
                    let bytes = self.bytes;
                    let file = (copy.target.hostname.clone(), StoredBackup { label, bytes });
                    self.files.insert(Arc::clone(&id), file);
                    Ok(bytes)
                } else {
                    Err(CopyFailure::Target("no response".into()))
                };
                BackupRequest::Copied { id, result }
            }
            BackupJob::Delete(backup) => {
                let id = Arc::clone(&backup.label.id);
                let is_done = self.responds(&backup.agent.id);
                if is_done {
                    self.files.remove(&id);
                }
                BackupRequest::Deleted { id, is_done }
            }
            BackupJob::Verify { backup, serial, .. } => {
                let id = &backup.label.id;
                self.read.push(Arc::clone(id));
                let result = match &backup.repository {
                    Some(repository) => self.storage.verify(repository, &backup),
                    None if self.damaged.contains(id) => Verification::Damaged("a bad sum".into()),
                    None => Verification::Good(backup.bytes),
                };
                BackupRequest::Verified { serial, result }
            }
            BackupJob::Place(job) => {
                let now = self.host.bench.now.wall;
                BackupRequest::Place(self.storage.carry_out(job, now))
            }
        }
    }

    /// The listed backups, the newest of each volume first.
    fn listed(&self) -> Vec<Arc<Backup>> {
        let all = self.host.bench.services.backups().into_iter();
        let remaining = all.filter(|view| view.deletion.is_none());
        remaining.map(|view| view.backup).collect()
    }

    fn warning(&self) -> String {
        let all = self.host.bench.services.data_warnings();
        all.first().map(|one| one.text.clone()).unwrap_or_default()
    }
}

#[test]
fn each_period_gets_one_backup_on_another_host_even_with_a_new_leader() {
    let mut site = Site::with(&["b", "c"]);
    let first = site.listed();
    assert_eq!(first.len(), 1);
    site.host.bench.fail_over();
    site.host.reconcile();
    site.run(20);
    assert_eq!((site.listed(), site.attempts), (first.clone(), 1));

    site.pass(HOUR);
    let mut hosts = Vec::from_iter(site.files.values().map(|(host, _)| host.as_str()));
    hosts.sort_unstable();
    assert_eq!(hosts, ["b", "c"]);
    site.pass(HOUR);
    assert_eq!((site.files.len(), site.attempts), (2, 3));
    assert!(!site.files.contains_key(&first[0].label.id));
    assert_eq!(site.warning(), "");
}

#[test]
fn a_backup_does_not_expire_while_a_restore_needs_it() {
    let mut site = Site::with(&["b"]);
    let first = Arc::clone(&site.listed()[0].label.id);
    let mut order = site.host.order(VolumeWork::Restore {
        app: path("/db"),
        from: RestoreSource::Backup(Arc::clone(&first)),
        agent: None,
        replace: None,
    });
    (order.start.timeout, order.wait) = (DAY, DAY);
    let cancel = ProcedureRequest::Cancel(order.start.id.clone());
    for (request, is_kept) in [
        (ProcedureRequest::Start(Arc::new(order)), true),
        (cancel, false),
    ] {
        site.host
            .bench
            .request(Request::Procedures(request))
            .unwrap();
        for _ in 0..3 {
            site.pass(HOUR);
        }
        assert_eq!(site.files.contains_key(&first), is_kept);
    }
}

#[test]
fn failed_backups_replace_nothing_and_are_reported() {
    let mut site = Site::with(&["b"]);
    site.pass(HOUR);
    let good = site.listed();
    site.is_failing = true;
    for _ in 0..5 {
        site.pass(HOUR);
    }
    assert_eq!((site.listed(), site.files.len()), (good, 2));
    let warning = site.warning();
    assert!(warning.contains("is too old") && warning.contains("the command exited"));
    assert_eq!(site.host.bench.why("/db"), warning);
    site.is_failing = false;
    site.pass(HOUR);
    assert_eq!(site.warning(), "");
}

#[test]
fn a_backup_that_cannot_be_read_does_not_count_as_a_newer_one() {
    let mut site = Site::with(&["b"]);
    site.pass(HOUR);
    let both = site.listed();
    site.files.remove(&both[0].label.id);
    site.run(15);
    assert_eq!(site.attempts, 3, "the lost backup is repeated");
    assert!(site.files.contains_key(&both[1].label.id));
}

#[test]
fn a_volume_whose_host_returns_under_a_new_id_is_not_copied_twice_at_once() {
    let mut site = Site::with(&["b"]);
    let copies = |site: &mut Site| {
        let Reply::BackupJobs(mut jobs) = site.ask(BackupRequest::Poll) else {
            panic!("a poll returns jobs");
        };
        jobs.retain(|job| matches!(job, BackupJob::Copy(_)));
        jobs
    };
    site.host.lose(0, TaskState::GoneByOperator);
    site.ask(BackupRequest::Make(path("/db")));
    let slow = copies(&mut site);
    assert_eq!(slow.len(), 1);
    site.host.rejoin(0);
    site.host.run(6);
    assert_eq!(site.host.ready("/db"), 1);
    // A second attempt could read the volume before the first, and would still count as newer.
    assert_eq!(copies(&mut site), slow);

    site.run(3);
    let listed = site.listed();
    let statuses = site.host.bench.services.backup_statuses();
    assert_eq!((listed.len(), listed[0].origin), (2, BackupOrigin::Manual));
    assert_eq!(statuses[0].newest.as_ref(), Some(&listed[0].label.id));
}

#[test]
fn a_backup_that_was_sent_to_the_old_id_of_a_host_is_found_at_once() {
    let mut site = Site::with(&["b", "c"]);
    let copy = site.start_copy();
    let host = copy.target.hostname.clone();
    let index = if host == "b" { 1 } else { 2 };
    site.host.lose(index, TaskState::GoneByOperator);
    site.host.rejoin(index);
    // The new agent is listed while it is still empty.
    site.run_without_copies(8);
    let (label, bytes) = (copy.label.clone(), site.bytes);
    let id = Arc::clone(&label.id);
    let file = (host, StoredBackup { label, bytes });
    site.files.insert(Arc::clone(&id), file);
    site.ask(BackupRequest::Copied {
        id: Arc::clone(&id),
        result: Ok(bytes),
    });
    site.ask(BackupRequest::Wipe(Arc::clone(&id)));
    site.run(15);
    assert!(!site.files.contains_key(&id));
}

#[test]
fn the_target_of_the_last_attempt_is_listed_although_all_backups_are_wiped() {
    let mut site = Site::with(&["b"]);
    let copy = site.start_copy();
    site.host.change(Change::DeleteApp(path("/db")));
    for backup in site.listed() {
        site.ask(BackupRequest::Wipe(Arc::clone(&backup.label.id)));
    }
    site.run_without_copies(10);
    site.ask(BackupRequest::Copied {
        id: Arc::clone(&copy.label.id),
        result: Err(CopyFailure::Source("no response".into())),
    });
    assert!(site.host.bench.services.has_backup_work());
    site.run(1);
    assert!(!site.host.bench.services.has_backup_work());
}

#[test]
fn a_single_host_is_reported_until_another_joins() {
    let mut site = Site::with(&[]);
    site.run(10);
    assert!(site.warning().contains("no other host can store it"));
    site.host.add("b");
    site.run(8);
    assert_eq!((site.files.len(), site.warning()), (1, String::new()));
}

#[test]
fn the_lack_of_a_host_is_not_reported_once_the_host_with_the_backup_is_back() {
    let mut site = Site::with(&["b"]);
    site.host.disconnect(1);
    site.run(90);
    assert!(site.warning().contains("no other host can store it"));
    site.host.machines[1].away = None;
    site.run(30);
    assert_eq!((site.attempts, site.warning()), (1, String::new()));
}

#[test]
fn the_newest_backup_of_a_volume_does_not_depend_on_the_clock() {
    let made = Site::with(&["b"]).listed().remove(0);
    let backup = |volume: &str, serial: u64, taken_at: i64| {
        let mut backup = Backup::clone(&made);
        backup.label.volume = volume.into();
        backup.label.serial = serial;
        backup.label.taken_at = tepui_core::time::Wall(taken_at);
        Arc::new(backup)
    };
    let all = [backup("a", 1, 90), backup("a", 2, 10), backup("b", 1, 20)];
    assert_eq!(Backup::newest(&all[..2]), Some(&all[1]));
    assert_eq!(Backup::newest(&all), Some(&all[2]));
}

#[test]
fn a_warning_names_the_backup_of_the_previous_volume() {
    let mut site = Site::with(&["b"]);
    site.is_failing = true;
    site.host.restore("/db", &hosts::agent_id());
    site.run(60);
    let why = site.host.bench.why("/db");
    assert!(why.contains("is from before its volume"), "{why}");
}

#[test]
fn backups_outlive_their_app_and_a_rescue_until_they_are_wiped() {
    let mut site = Site::with(&["b"]);
    let saved = site.host.bench.entries.clone();
    site.ask(BackupRequest::Make(path("/db")));
    site.run(3);
    for _ in 0..3 {
        site.pass(HOUR);
    }
    assert_eq!(site.files.len(), 3, "the manual backup does not expire");
    let files = site.files.clone();

    site.host.bench.entries = saved;
    let now = wire::encode(&site.host.bench.now.wall);
    site.host.bench.entries.insert(RESCUED.into(), now.into());
    site.host.bench.fail_over();
    site.host.reconcile();
    site.run(8);
    let found = site.listed().into_iter();
    assert_eq!(
        found
            .filter(|one| one.origin == BackupOrigin::Found)
            .count(),
        3
    );

    site.host.change(Change::DeleteApp(path("/db")));
    site.run(60);
    site.pass(10 * DAY);
    assert_eq!(site.files, files);
    for backup in site.listed() {
        site.ask(BackupRequest::Wipe(Arc::clone(&backup.label.id)));
    }
    site.run(3);
    assert!(site.files.is_empty() && site.host.bench.services.backups().is_empty());
}

#[test]
fn an_unconfirmed_backup_is_found_after_all_others_were_wiped() {
    let mut site = Site::with(&["b", "c"]);
    let (holder, mut unconfirmed) = site.files.values().next().cloned().unwrap();
    let (index, other) = if holder == "b" { (2, "c") } else { (1, "b") };
    unconfirmed.label.id = "unconfirmed".into();
    (site.files).insert("unconfirmed".into(), (other.into(), unconfirmed));
    site.host.bench.fail_over();
    site.host.reconcile();
    site.host.run(3);
    site.host.disconnect(index);
    site.run(8);

    site.host.change(Change::DeleteApp(path("/db")));
    for backup in site.listed() {
        site.ask(BackupRequest::Wipe(Arc::clone(&backup.label.id)));
    }
    site.run(10);
    assert!(site.host.bench.services.backups().is_empty());
    assert!(site.host.bench.services.has_backup_work());
    site.host.machines[index].away = None;
    site.run(40);
    assert_eq!(&*site.listed()[0].label.id, "unconfirmed");
}

#[test]
fn a_lost_host_is_waited_for_and_its_backups_outlive_a_new_volume() {
    let mut site = Site::with(&["b", "c"]);
    let key = site.host.used_key();
    let of_lost = site.listed().remove(0);
    site.host.lose(0, TaskState::Unreachable);
    site.pass(DAY);
    assert_eq!(site.host.ready("/db"), 0);
    let why = site.host.bench.why("/db");
    assert!(why.contains("`tepui volumes restore /db` starts"), "{why}");

    site.host.bench.request(Request::SetAside(key)).unwrap();
    for _ in 0..5 {
        site.pass(HOUR);
    }
    assert_eq!((site.host.ready("/db"), site.files.len()), (1, 3));
    assert!(site.listed().contains(&of_lost));
}

#[test]
fn only_a_change_that_can_push_backups_out_endangers_them() {
    let site = Site::with(&["b"]);
    let services = &site.host.bench.services;
    let endangers = |change: fn(&mut BackupPolicy)| {
        let mut after = db(2);
        change(after.backup.as_mut().unwrap());
        services.endangers_backups(Some(&db(2)), &after)
    };
    assert!(endangers(|policy| policy.keep = 1));
    assert!(endangers(|policy| policy.every = SECOND));
    assert!(endangers(|policy| policy.command = Some("true".into())));
    assert!(!endangers(|policy| policy.keep = 3));
    let without = sized("/db", 100, 100);
    assert!(!services.endangers_backups(Some(&db(2)), &without));
    assert!(services.endangers_backups(Some(&without), &db(1)));
}

#[test]
fn a_schedule_that_was_removed_can_be_put_back_without_endangering_backups() {
    let mut site = Site::with(&["b"]);
    let without = sized("/db", 100, 100);
    site.host.change(put(&without));
    let services = &site.host.bench.services;
    assert!(!services.endangers_backups(Some(&without), &db(2)));
    assert!(services.endangers_backups(Some(&without), &db(1)));
}

#[test]
fn the_schedule_of_a_removed_namesake_endangers_the_backups_of_an_undeleted_app() {
    let mut site = Site::with(&["b"]);
    let key = site.host.used_key();
    let without = sized("/db", 100, 100);
    for app in [&without, &db(1)] {
        site.host.change(put(app));
        site.host.change(Change::DeleteApp(path("/db")));
    }
    site.host.take_back(&key);
    let services = &site.host.bench.services;
    assert!(services.endangers_backups(Some(&without), &db(1)));
}

#[test]
fn a_rollback_does_not_lower_keep() {
    let mut host = Host::with(&db(2));
    host.change(put(&db(30)));
    let versions = host.bench.services.app_versions(&path("/db")).unwrap();
    assert_eq!(versions.len(), 2);
    let apps = vec![(path("/db"), AppChange::Revert(*versions.last().unwrap()))];
    let mode = Mode::Update;
    host.change(Change::Apps { apps, mode });
    assert_eq!(host.bench.view("/db").definition.app.backup, db(30).backup);
}

#[test]
fn a_policy_needs_a_volume_a_copy_to_keep_and_room_for_its_command() {
    let mut host = Host::with(&db(2));
    let mut refused = |app: &App| {
        let problems = host.bench.refusal(put(app)).into_iter();
        Vec::from_iter(problems.map(|problem| problem.path))
    };
    let mut web = app("/web", 1);
    web.backup = db(2).backup;
    assert_eq!(refused(&web), ["/backup"]);
    assert_eq!(refused(&db(0)), ["/backup/keep"]);
    let mut small = db(2);
    small.disk = tepui_core::resources::Scalar::from_units(10);
    small.backup.as_mut().unwrap().command = Some("dump".into());
    assert_eq!(refused(&small), ["/disk"]);
}

#[test]
fn an_expired_backup_stays_if_the_newer_ones_are_lost_before_its_host_returns() {
    let mut site = Site::with(&["b", "c"]);
    let first = site.listed().remove(0);
    let index = if first.agent.hostname == "b" { 1 } else { 2 };
    site.host.lose(index, TaskState::Unreachable);
    for _ in 0..3 {
        site.pass(HOUR);
    }
    assert!(!site.listed().contains(&first));
    site.is_failing = true;
    site.files.retain(|id, _| *id == first.label.id);
    site.run(8);
    site.host.machines[index].away = None;
    site.host.bench.fail_over();
    site.host.reconcile();
    site.run(8);
    assert!(site.files.contains_key(&first.label.id) && site.listed().contains(&first));
}

#[test]
fn backups_are_deleted_together_and_only_with_their_own_app() {
    let mut site = Site::with(&["other"]);
    site.pass(HOUR);
    let ids = site.listed().into_iter().map(|one| one.label.id.clone());
    let ids = Vec::from_iter(ids);
    assert_eq!(ids.len(), 2);
    let mut delete = |owner, backups: &[Arc<str>]| {
        let change = VolumeChange::DeleteBackups {
            owner: path(owner),
            backups: backups.iter().cloned().collect(),
        };
        let request = Request::apply(Command::Volumes(change).into());
        site.host.bench.request(request)
    };
    assert!(delete("/other", &ids).is_err());
    assert!(delete("/db", &[ids[0].clone(), "unknown".into()]).is_err());
    let Ok(Reply::Applied(plan)) = delete("/db", &ids) else {
        panic!("the refused requests have deleted nothing");
    };
    let none_left = VolumeEffect::KeepBackups(0);
    assert_eq!(plan.volume_effects().last(), Some(&none_left));
    let all = site.host.bench.services.backups();
    assert!(all.iter().all(|view| view.deletion.is_some()));
}
