//! Tests how jobs become calls to agents, and their results requests.

use super::*;
use tepui_core::ids::AgentId;
use tepui_core::procedure::ProcedureId;
use tepui_core::resources::Role;
use tepui_core::time::{Time, Wall};
use tepui_workload::Agent;

fn agent(name: &str) -> Arc<Agent> {
    Arc::new(Agent {
        id: AgentId::new(name).expect("valid"),
        hostname: name.into(),
        port: 5051,
        attributes: Vec::new(),
        domain: None,
        is_remote: false,
    })
}

fn volumes(host: &str) -> VolumeSet {
    VolumeSet {
        agent: agent(host),
        role: Role::new("services").expect("valid"),
        key: format!("db.{host}").into(),
        count: 1,
    }
}

fn transfer(step: TransferStep) -> Vec<Arc<Transfer>> {
    vec![Arc::new(Transfer {
        procedure: ProcedureId::parse("one").expect("valid"),
        author: None,
        spare: volumes("to"),
        keeps_set_id: false,
        is_unsized: false,
        step,
    })]
}

fn error(kind: AgentErrorKind) -> Result<AgentResponse, AgentError> {
    let why = "it failed".into();
    Err(AgentError { kind, why })
}

#[track_caller]
fn next_call(jobs: &mut AgentJobs) -> AgentCall {
    match &jobs.take_effects()[..] {
        [JobEffect::Call(call)] => AgentCall::clone(call),
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn reported(jobs: &mut AgentJobs) -> Result<(), CopyFailure> {
    if let [JobEffect::Report(request)] = &jobs.take_effects()[..]
        && let Request::Procedures(ProcedureRequest::Transferred { result, .. }) = &**request
    {
        return result.clone();
    }
    panic!("no result was reported");
}

#[test]
fn a_copy_runs_once_waits_for_its_agents_and_blames_the_right_one() {
    let copy = transfer(TransferStep::CopyVolumes(volumes("from")));
    let mut jobs = AgentJobs::new("marathon");
    jobs.set_transfers(copy.clone());
    let mut waited = Duration::ZERO;
    while waited < 10 * SECOND {
        jobs.set_transfers(copy.clone());
        let export = next_call(&mut jobs);
        assert!(export.agent == agent("from") && export.delay <= waited + SECOND / 100);
        waited += export.delay;
        jobs.on_result(export.id, Ok(AgentResponse::Ticket("t".into())), Time::ZERO);
        let fill = next_call(&mut jobs);
        assert_eq!(fill.agent, agent("to"));
        let kind = match waited < 10 * SECOND {
            true => AgentErrorKind::NotReady,
            false => AgentErrorKind::OfSource,
        };
        jobs.on_result(fill.id, error(kind), Time::ZERO);
    }
    let failure = Err(CopyFailure::Source("on from, it failed".into()));
    assert_eq!(reported(&mut jobs), failure);
    jobs.set_transfers(copy);
    assert_eq!(
        reported(&mut jobs),
        failure,
        "the result may have been lost"
    );
    jobs.set_transfers(Vec::new());
    assert!(jobs.is_empty() && jobs.take_effects().is_empty());
}

#[test]
fn a_check_covers_both_agents_and_an_unlisted_job_is_aborted() {
    let empty = || Ok(AgentResponse::Inspected { is_filled: false });
    let mut jobs = AgentJobs::new("marathon");
    jobs.set_transfers(transfer(TransferStep::Check(Some(volumes("from")))));
    let first = next_call(&mut jobs);
    assert!(matches!(&first.request, AgentRequest::InspectAndReach(_, to) if *to == agent("from")));
    jobs.on_result(first.id, empty(), Time::ZERO);
    let second = next_call(&mut jobs);
    assert_eq!([first.agent, second.agent], [agent("to"), agent("from")]);
    jobs.set_backup_jobs(Vec::new());
    jobs.set_transfers(Vec::new());
    jobs.on_result(second.id, empty(), Time::ZERO);
    assert!(matches!(jobs.take_effects()[..], [JobEffect::Abort(id)] if id == second.id));

    jobs.set_transfers(transfer(TransferStep::ConfirmUpload));
    let confirmation = next_call(&mut jobs);
    jobs.on_result(confirmation.id, empty(), Time::ZERO);
    assert!(reported(&mut jobs).is_err());
}

#[test]
fn an_exchange_may_fail_but_is_undone_until_the_agent_confirms_that() {
    let from = ExchangedVolume {
        role: volumes("to").role,
        id: "db.1.0".into(),
    };
    let exchanged = |is_in_spare| Ok(AgentResponse::Exchanged { is_in_spare });
    for is_in_spare in [false, true] {
        let mut jobs = AgentJobs::new("marathon");
        jobs.set_transfers(transfer(TransferStep::Exchange(from.clone())));
        let call = next_call(&mut jobs);
        jobs.on_result(call.id, exchanged(is_in_spare), Time::ZERO);
        assert_eq!(reported(&mut jobs).is_ok(), is_in_spare);
    }
    let mut jobs = AgentJobs::new("marathon");
    jobs.set_transfers(transfer(TransferStep::ExchangeBack(from)));
    for _ in 0..50 {
        for result in [error(AgentErrorKind::Other), exchanged(true)] {
            let call = next_call(&mut jobs);
            assert!(call.delay <= 3 * SECOND);
            jobs.on_result(call.id, result, Time::ZERO);
        }
    }
    let call = next_call(&mut jobs);
    jobs.on_result(call.id, exchanged(false), Time::ZERO);
    assert_eq!(reported(&mut jobs), Ok(()));
}

#[test]
fn a_listing_counts_only_for_its_agent_and_scheduler() {
    let backup = |scheduler: &str, id: String| {
        let label = BackupLabel {
            id: id.into(),
            volume: "db.1".into(),
            serial: 1,
            taken_at: Wall(0),
        };
        (String::from(scheduler), StoredBackup { label, bytes: 9 })
    };
    for (responding, expected) in [("to", Some(1)), ("another", None)] {
        let mut jobs = AgentJobs::new("marathon");
        assert!(jobs.take_poll(Time::ZERO) && !jobs.take_poll(Time::ZERO));
        let agent = agent("to");
        jobs.set_backup_jobs(vec![BackupJob::List { agent, serial: 1 }]);
        let listing = AgentResponse::Listing {
            agent_id: responding.into(),
            backups: vec![
                backup("marathon", "own".into()),
                backup("marathon", "long".repeat(200)),
                backup("second", "foreign".into()),
            ],
            free_bytes: 1,
        };
        let call = next_call(&mut jobs);
        jobs.on_result(call.id, Ok(listing), Time::ZERO);
        let Some(JobEffect::Report(request)) = jobs.take_effects().pop() else {
            panic!("no result was reported");
        };
        let Request::Backups(BackupRequest::Listed { listing, .. }) = *request else {
            panic!("it is not a listing");
        };
        assert_eq!(listing.map(|own| own.backups.len()), expected);
        assert!(jobs.poll_at() < Time::ZERO + SECOND);
    }
}
