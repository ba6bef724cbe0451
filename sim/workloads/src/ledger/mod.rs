//! A small replicated scheduler that tests the store itself. It keeps accounts, and runs short
//! tasks. Its users check that:
//!
//! | invariant | promise |
//! |---|---|
//! | `ledger.steps-are-atomic` | every new leader finds all writes of a step or none |
//! | `ledger.acknowledged-survives` | every new leader finds each transfer that was answered |
//! | `ledger.rejected-changes-nothing` | a transfer that failed as "not handled" is never found |
//! | `ledger.one-writer` | no two answered transfers have the same number |
//! | `ledger.reads-are-current` | a read includes every transfer that was answered before it |
//! | `ledger.intents-are-stored` | a task starts only after its intent is stored |
//! | `ledger.failover-is-fast` | answers never pause for longer than the scenario allows |
//! | `ledger.leader-stays` | there are no more terms than the scenario allows |

mod customers;
mod logic;

pub(crate) use customers::Customers;
