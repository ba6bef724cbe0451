//! Assigns a bit to each GPU model.

use crate::InvalidValue;
use tepui_core::placement::Models;

/// The maximum number of GPU models: each has a bit of its own.
const MODELS_MAX: usize = 64;

/// The names of models, in order of first appearance. The index of a name is its bit.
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

    /// The bits of several models, such as `A|B`. No bits, if `names` is empty, mean any model.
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
