//! Has the masters encrypt the variables and files of a definition.

use crate::failure::Failure;
use crate::session::Session;
use serde_json::Value;
use tepui_compose::sealing::Unsealed;
use tepui_security::secrets::{self, SEAL, Seal, SealedData};

/// Adds the encrypted form of each of `unsealed` to the `definition` that they were taken from.
pub(super) fn seal(
    session: &mut Session<'_, '_>,
    definition: &mut Value,
    unsealed: &[Unsealed],
) -> Result<(), Failure> {
    for one in unsealed {
        let request = Seal {
            app: one.app.clone(),
            value: secrets::Value(one.contents.encode()),
        };
        let SealedData { data } = session.call(SEAL, Some(&request))?;
        one.insert(definition, &data);
    }
    Ok(())
}
