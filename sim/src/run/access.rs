//! Simulates operators who join and revoke hosts, and create and delete tokens.

use super::operators::Want;
use super::{Planned, Run};
use crate::scenario::OperatorStep;
use crate::time::SimTime;
use tepui_core::access::{Bytes, Change, Grant, Host, HostId, Token, TokenId};
use tepui_core::message::operator::Request;
use tepui_core::time::Wall;

/// The first number for randomly created hosts and tokens. It is large, so that it does not collide
/// with the numbers that scenario steps use.
const RANDOM_FIRST: u64 = 1 << 32;

impl Run<'_> {
    /// Sends the operator request for a step about a host or a token.
    pub(super) fn change_access(&mut self, step: &OperatorStep) {
        let bytes = |number: u64| Bytes::from(&number.to_le_bytes()[..]);
        let change = match *step {
            OperatorStep::JoinHost(number) => Change::Join {
                token: None,
                id: HostId(number),
                host: Host {
                    names: vec![format!("host-{number}")],
                    master: None,
                    key: bytes(number),
                    authority: 1,
                    joined: Wall(0),
                    revoked: None,
                },
            },
            OperatorStep::RevokeHost(number) => Change::Revoke {
                id: HostId(number),
                at: Wall(0),
            },
            OperatorStep::CreateToken(number) => Change::AddToken {
                id: TokenId(number),
                token: Token {
                    digest: bytes(number),
                    grant: Grant::Agent,
                    created: Wall(0),
                    expires: None,
                    uses: None,
                    parent: None,
                    note: String::new(),
                },
            },
            OperatorStep::DeleteToken(number) => Change::DeleteToken {
                id: TokenId(number),
            },
            _ => unreachable!("{step:?} is about neither a host nor a token"),
        };
        self.order(Want::Ask(Request::ChangeAccess(vec![change])));
    }

    /// Adds a new host or token, and schedules its revocation.
    pub(super) fn random_access(&mut self, kind: &str, ends_at: SimTime) {
        let number = RANDOM_FIRST + self.operators.next_order;
        let (begin, end) = match kind {
            "revoke_host" => (
                OperatorStep::JoinHost(number),
                OperatorStep::RevokeHost(number),
            ),
            _ => (
                OperatorStep::CreateToken(number),
                OperatorStep::DeleteToken(number),
            ),
        };
        self.change_access(&begin);
        self.plan(ends_at, Planned::Revoke(Box::new(end)));
    }
}
