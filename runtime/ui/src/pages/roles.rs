use super::{Button, Frame, page};
use crate::html as h;
use askama::Template;
use tepui_api::model::Role;
use tepui_api::rights::{Object, Verb};
use tepui_api::routes::cluster;
use tepui_api::view::{self, List, RoleDetail, RoleRow};
use tepui_api::{Context, Response, Stop};

#[derive(Template)]
#[template(path = "roles.html")]
struct ListPage<'a> {
    frame: Frame<'a>,
    view: &'a List<RoleRow>,
    total: i64,
}

#[derive(Template)]
#[template(path = "role.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a RoleDetail,
    buttons: Vec<Button>,
}

impl ListPage<'_> {
    /// Names of the roles that receive the next offers, in their order.
    fn next(&self) -> Vec<&str> {
        let roles = self.view.items.iter().map(|row| &row.role);
        let mut turns: Vec<(u32, &str)> = roles
            .filter_map(|role| Some((role.turn?, &*role.name)))
            .collect();
        turns.sort_unstable();
        turns.into_iter().map(|(_, name)| name).take(5).collect()
    }
}

/// Whether a role has reached the CPU limit of its quota.
pub fn is_at_limit(role: &Role) -> bool {
    // Treat the role as at its limit when less than half a CPU is left.
    role.limit
        .cpus
        .is_some_and(|most| role.consumed.cpus as f64 + 500.0 >= most * 1000.0)
}

/// Shows all roles.
pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    let view = view::roles(context.cluster);
    let total = context.cluster.totals().total.cpus;
    page(&ListPage {
        frame: Frame::new(context, "more", "Roles"),
        view: &view,
        total,
    })
}

/// Shows the details of one role.
pub fn one(context: &Context<'_>) -> Result<Response, Stop> {
    let name = context.name(0);
    let view = cluster::role(context)?;
    let object = Object::Role(name.to_string());
    let button = |label, verb, act| {
        Button::of_act(
            context,
            label,
            verb,
            &object,
            &[("do", act), ("role", name)],
        )
    };
    let buttons = vec![
        button("Quota…", Verb::UpdateQuotas, "quota"),
        button("Weight…", Verb::UpdateWeights, "weight"),
        match view.row.role.preemptible {
            true => button("Stop preempting…", Verb::UpdateQuotas, "not-preemptible"),
            false => button("Mark as preemptible…", Verb::UpdateQuotas, "preemptible"),
        },
    ];
    let frame = Frame::new(context, "more", name).below("Roles", h::link::to(&["roles"]));
    page(&Page {
        frame,
        view: &view,
        buttons,
    })
}
