//! Assigns a bit to each GPU model.

use crate::InvalidValue;
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use tepui_core::placement::Models;

/// The maximum number of GPU models: each has a bit of its own.
const MODELS_MAX: usize = 64;

/// The names of GPU models, in order of first appearance. A name's index is the position of that
/// model's bit in a `Models` set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ModelNames(pub Vec<String>);

impl ModelNames {
    /// The bit of a model; a new name gets the next one.
    ///
    /// # Errors
    /// If there are too many models.
    pub fn bit(&mut self, name: &str) -> Result<Models, InvalidValue> {
        let bit = match self.0.iter().position(|model| model == name) {
            Some(bit) => bit,
            None if self.0.len() < MODELS_MAX => {
                self.0.push(name.to_owned());
                self.0.len() - 1
            }
            None => {
                return Err(InvalidValue::TooManyModels {
                    name: name.to_owned(),
                    max: MODELS_MAX,
                });
            }
        };
        Ok(Models(1 << bit))
    }

    /// Converts a list of GPU models, such as `A|B`, to a bit set. An empty `names` gives the empty
    /// set, which stands for any model.
    ///
    /// # Errors
    /// If there are too many models.
    pub fn bits(&mut self, names: &str) -> Result<Models, InvalidValue> {
        let mut bits = Models::default();
        for name in names
            .split('|')
            .map(str::trim)
            .filter(|name| !name.is_empty())
        {
            bits.0 |= self.bit(name)?.0;
        }
        Ok(bits)
    }
}
