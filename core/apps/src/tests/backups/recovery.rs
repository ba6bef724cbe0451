//! Tests the restore of all volumes after the loss of all hosts.

use super::*;
use tepui_core::model::TaskState;

impl Site {
    /// Restores the scheduler's `entries` without its only host, and orders the recovery.
    fn lose_everything(&mut self, hosts: u32) {
        let now = wire::encode(&self.host.bench.now.wall);
        self.host.bench.entries.insert(RESCUED.into(), now.into());
        self.host.bench.fail_over();
        self.host.lose(0, TaskState::GoneByOperator);
        let url = "/mnt/copy".into();
        self.recover(RecoveryRequest::Begin { url, hosts });
    }

    fn recover(&mut self, request: RecoveryRequest) {
        self.host.bench.request(Request::Recovery(request)).unwrap();
    }

    /// Returns the ids of the backups that were restored meanwhile.
    fn run_recovery(&mut self, seconds: usize) -> Vec<Arc<str>> {
        let mut restored = Vec::new();
        for _ in 0..seconds {
            self.run(1);
            let mut agents = self.host.agent_reports();
            agents.retain(|report| report.presence == Presence::InUse);
            self.recover(RecoveryRequest::Advance(agents));
            for transfer in self.host.bench.services.transfers() {
                let mut result = Ok(());
                if let TransferStep::CopyBackup(backup) = &transfer.step {
                    match self.storage.is_down {
                        true => result = Err(CopyFailure::Target("no response".into())),
                        false => restored.push(Arc::clone(&backup.label.id)),
                    }
                }
                self.host.report_transfer(&transfer, result);
            }
        }
        restored
    }
}

#[test]
fn volumes_are_restored_from_their_newest_backup_once_the_hosts_have_joined() {
    let mut site = Site::with_place();
    let saved = site.host.bench.entries.clone();
    site.ask(BackupRequest::Make(path("/db")));
    site.run(3);
    let newest = Arc::clone(&site.listed()[0].label.id);
    site.host.bench.entries = saved;
    site.lose_everything(2);
    site.host.add("new-1");
    assert_eq!(site.run_recovery(70), []);
    assert_eq!(
        site.host.bench.services.recovery().unwrap().missing_hosts,
        1
    );
    assert!(
        site.warning().contains("see `tepui backups`"),
        "{}",
        site.warning()
    );

    let why = site.host.bench.why("/db");
    assert!(
        why.contains("`tepui backups`") && !why.contains("Bring"),
        "{why}"
    );

    site.storage.is_down = true;
    site.host.add("new-2");
    assert_eq!(site.run_recovery(20), []);
    let pending = site.host.bench.services.recovery().unwrap().pending;
    assert!(pending[0].failure.as_ref().unwrap().contains("no response"));

    site.storage.is_down = false;
    site.host.bench.fail_over();
    site.host.reconcile();
    assert_eq!(site.run_recovery(30), [newest]);
    assert_eq!(site.host.bench.services.recovery(), None);
    assert_ne!(
        site.host.bench.launched.last().unwrap().agent_id.as_str(),
        "agent-0"
    );
}

#[test]
fn only_a_restored_cluster_recovers_and_never_a_volume_that_an_agent_has() {
    let mut site = Site::with_place();
    let begin = || RecoveryRequest::Begin {
        url: "/mnt/place".into(),
        hosts: 1,
    };
    assert!(site.host.bench.request(Request::Recovery(begin())).is_err());
    let now = wire::encode(&site.host.bench.now.wall);
    site.host.bench.entries.insert(RESCUED.into(), now.into());
    site.host.bench.fail_over();
    site.recover(begin());
    site.host.reconcile();
    assert_eq!(site.run_recovery(70), []);
    assert_eq!(site.host.bench.services.recovery(), None);
}

#[test]
fn a_trial_cluster_restores_its_volumes_and_never_changes_the_place() {
    let mut site = Site::with_place();
    site.pass(HOUR);
    let subscribe = || Request::Subscribe("http://balancer".into());
    site.host.bench.request(subscribe()).unwrap();
    let newest = Arc::clone(&site.listed()[0].label.id);
    // This deletion is decided, but not done, when the state is saved.
    site.ask(BackupRequest::Wipe(Arc::clone(&site.listed()[1].label.id)));
    let before = format!("{:?}", site.storage);

    site.host.bench.config.is_trial = true;
    site.lose_everything(1);
    site.host.add("new-1");
    site.host.add("new-2");
    assert_eq!(site.run_recovery(70), core::slice::from_ref(&newest));
    (0..5).for_each(|_| site.pass(HOUR));
    for request in [
        Request::Backups(BackupRequest::Make(path("/db"))),
        Request::Backups(BackupRequest::Wipe(newest)),
        Request::Backups(BackupRequest::Place(PlaceRequest::SaveState)),
        Request::Backups(BackupRequest::Place(PlaceRequest::Set(None))),
        subscribe(),
    ] {
        let refusal = site.host.bench.request(request).unwrap_err();
        assert!(refusal.to_string().starts_with("A trial cluster"));
    }
    assert_eq!(format!("{:?}", site.storage), before);
    assert!(site.files.is_empty() && site.host.bench.services.callbacks().is_empty());
    let warnings = site.host.bench.services.data_warnings();
    assert!(
        warnings.iter().all(|one| !one.is_about_backups),
        "{warnings:?}"
    );
}
