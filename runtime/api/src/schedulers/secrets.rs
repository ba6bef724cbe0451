//! Which apps, jobs and unfinished submissions use which secrets.

use super::protocol::Question;
use serde::{Deserialize, Serialize};

/// The maximum number of uses in one answer.
const USES_MAX: usize = 20_000;

/// Asks either kind of scheduler for the uses that the caller may see.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ListSecretUses;

impl Question for ListSecretUses {
    const NAME: &'static str = "secret-uses";
    type Answer = SecretUses;
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SecretUses {
    pub uses: Vec<SecretUse>,
    /// False if there are more.
    pub is_complete: bool,
}

impl FromIterator<SecretUse> for SecretUses {
    /// Takes as many uses as an answer can have.
    fn from_iter<I: IntoIterator<Item = SecretUse>>(uses: I) -> SecretUses {
        let mut all = uses.into_iter();
        SecretUses {
            uses: all.by_ref().take(USES_MAX).collect(),
            is_complete: all.next().is_none(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretUse {
    pub secret: String,
    pub kind: UserKind,
    /// The id of the app or submission, or the name of the job.
    pub name: String,
    /// Whether load balancers use the secret as the app's certificate.
    pub is_certificate: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserKind {
    App,
    Job,
    Submission,
}

#[test]
fn an_answer_says_whether_it_has_all_uses() {
    let one = SecretUse {
        secret: String::from("shop/db"),
        kind: UserKind::App,
        name: String::from("/shop/web"),
        is_certificate: false,
    };
    for (count, is_complete) in [(USES_MAX, true), (USES_MAX + 1, false)] {
        let all = SecretUses::from_iter(std::iter::repeat_n(one.clone(), count));
        assert_eq!((all.uses.len(), all.is_complete), (USES_MAX, is_complete));
    }
}
