use crate::contexts::To;
use crate::failure::Failure;
use crate::list::{Column, Kind, Listing, Terms, list, number, text, wide};
use crate::session::Session;
use crate::text::{age, cpus, mib};
use clap::Args;
use tepui_api::view::{ClaimRow, OfferRow};

/// Flags of `tepui offers`.
#[derive(Clone, Debug, Default, Args)]
pub struct Flags {
    /// Search terms: a framework, an agent, an offer ID, or a filter such as cpus>4.
    words: Vec<String>,
    /// Only list offers to frameworks whose name contains this.
    #[arg(long)]
    framework: Option<String>,
    /// Only list offers from agents whose name contains this.
    #[arg(long)]
    agent: Option<String>,
    /// List claims instead: work that fits into no offer, and what is held or stopped for it.
    #[arg(long, conflicts_with = "agent")]
    claims: bool,
    #[command(flatten)]
    pub listing: Listing,
    #[command(flatten)]
    pub to: To,
}

const COLUMNS: &[Column<OfferRow>] = &[
    number("HELD", |offer, now| age(now.since(offer.since)).into()),
    text("FRAMEWORK", |offer, _| (&*offer.framework).into()),
    text("AGENT", |offer, _| (&*offer.hostname).into()),
    wide(text("ROLE", |offer, _| (&*offer.role).into())),
    number("CPUS", |offer, _| cpus(offer.resources.cpus).into()),
    number("MEM", |offer, _| mib(offer.resources.mem).into()),
    text("OFFER", |offer, _| (&*offer.offer_id).into()),
];

pub const KIND: &Kind<OfferRow> = &Kind {
    path: "offers",
    things: "offers",
    columns: COLUMNS,
    name: |offer| &offer.offer_id,
};

const CLAIMS: &Kind<ClaimRow> = &Kind {
    path: "claims",
    things: "claims",
    columns: &[
        number("WAITS", |claim, now| age(now.since(claim.since)).into()),
        text("STATE", |claim, _| (&*claim.state).into()),
        text("ROLE", |claim, _| (&*claim.role).into()),
        wide(number("COUNT", |claim, _| claim.count.to_string().into())),
        wide(number("CPUS", |claim, _| cpus(claim.resources.cpus).into())),
        wide(number("MEM", |claim, _| mib(claim.resources.mem).into())),
        text("CLAIM", |claim, _| (&*claim.text).into()),
    ],
    name: |claim| &claim.name,
};

pub fn run(session: &mut Session<'_, '_>, flags: &Flags) -> Result<(), Failure> {
    let terms = Terms::of(&flags.words, &flags.listing)
        .with("framework", ':', flags.framework.as_ref())
        .with("agent", ':', flags.agent.as_ref());
    if flags.claims {
        return list(session, CLAIMS, &flags.listing, &terms);
    }
    list(session, KIND, &flags.listing, &terms)
}
