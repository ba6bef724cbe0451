//! The page of the audit log.

use crate::html as h;
use crate::pages::{Frame, page};
use askama::Template;
use tepui_api::routes::access::audit::{self, AuditLog};
use tepui_api::{Context, Parameters, Response, Stop};

#[derive(Template)]
#[template(path = "access/audit.html")]
struct Page<'a> {
    frame: Frame<'a>,
    view: &'a AuditLog,
    form: &'a Parameters,
}

pub fn list(context: &Context<'_>) -> Result<Response, Stop> {
    page(&Page {
        view: &audit::list(context)?,
        frame: Frame::new(context, "access", "Audit log"),
        form: &context.parameters,
    })
}
