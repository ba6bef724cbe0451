//! The handlers that show the cluster network, load balancers, domains, ACME and the place for
//! backups. The scheduler of apps stores them all.

use crate::answer::{Context, Stop};
use crate::schedulers::network::{
    Account, BackupPlace, Balancers, ListBalancers, ListDomains, Network, ShowAcme,
    ShowBackupPlace, ShowNetwork,
};
use crate::schedulers::{Api, Connection, Domains};

pub fn network(context: &Context<'_>) -> Result<Network, Stop> {
    Connection::selected(context, Api::Marathon)?.query(&ShowNetwork)
}

pub fn balancers(context: &Context<'_>) -> Result<Balancers, Stop> {
    Connection::selected(context, Api::Marathon)?.query(&ListBalancers)
}

pub fn domains(context: &Context<'_>) -> Result<Domains, Stop> {
    Connection::selected(context, Api::Marathon)?.query(&ListDomains)
}

pub fn acme(context: &Context<'_>) -> Result<Account, Stop> {
    Connection::selected(context, Api::Marathon)?.query(&ShowAcme)
}

pub fn backup_place(context: &Context<'_>) -> Result<BackupPlace, Stop> {
    Connection::selected(context, Api::Marathon)?.query(&ShowBackupPlace)
}
