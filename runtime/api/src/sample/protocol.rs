//! What a made-up scheduler needs to speak [`crate::schedulers::protocol`].

use crate::answer::Parameters;
use crate::schedulers::protocol::{Order, PREFIX, QUESTION, Question};
use crate::schedulers::{Call, Reply};
use serde::Serialize;
use serde_json::json;

/// The question that `call` carries, if it is a `Q`.
#[must_use]
pub fn asked<Q: Question>(call: &Call) -> Option<Q> {
    let (name, query) = call.path.strip_prefix(PREFIX)?.split_once('?')?;
    if name != Q::NAME {
        return None;
    }
    serde_json::from_str(Parameters::parse(query).get(QUESTION)).ok()
}

/// Responds with what `answer` makes of the question, if `call` carries a `Q`. If `answer` returns
/// `None`, the response says that the object does not exist.
pub fn answer<Q: Question>(
    call: &Call,
    answer: impl FnOnce(Q) -> Option<Q::Answer>,
) -> Option<Reply> {
    Some(match answer(asked(call)?) {
        Some(answer) => ok(&answer),
        None => refused(404, "It does not exist"),
    })
}

/// Changes the answer in `reply`, if `call` carries a `Q` that has succeeded.
pub fn edit<Q: Question>(call: &Call, reply: &mut Reply, edit: impl FnOnce(Q, &mut Q::Answer)) {
    if let Some(question) = asked::<Q>(call)
        && let Ok(mut answer) = reply.read()
    {
        edit(question, &mut answer);
        *reply = ok(&answer);
    }
}

/// The order that `call` plans or applies. [`Call::applies`] tells which.
#[must_use]
pub fn ordered(call: &Call) -> Option<Order> {
    call.path.strip_prefix(PREFIX)?;
    serde_json::from_str(&call.body).ok()
}

#[must_use]
pub fn ok(body: &impl Serialize) -> Reply {
    Reply {
        status: 200,
        body: serde_json::to_vec(body).expect("the protocol's maps have keys of text"),
    }
}

#[must_use]
pub fn refused(status: u16, message: &str) -> Reply {
    Reply {
        status,
        ..ok(&json!({ "message": message }))
    }
}
