//! A made-up cluster without a network, load balancers, certificates and a place for backups.

use super::protocol::answer;
use crate::schedulers::network::{
    Account, BackupPlace, Balancers, ListBalancers, ListDomains, Network, ShowAcme,
    ShowBackupPlace, ShowNetwork,
};
use crate::schedulers::{Call, Domains, Reply};

pub(super) fn reply(call: &Call) -> Option<Reply> {
    answer(call, |_: ShowNetwork| Some(Network::default()))
        .or_else(|| answer(call, |_: ListBalancers| Some(Balancers::default())))
        .or_else(|| answer(call, |_: ListDomains| Some(Domains::default())))
        .or_else(|| answer(call, |_: ShowAcme| Some(Account::default())))
        .or_else(|| answer(call, |_: ShowBackupPlace| Some(BackupPlace::default())))
}
