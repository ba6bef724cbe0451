//! Two model frameworks, which stand for outside frameworks in simulations: [`service`] keeps
//! instances running, and [`batch`] runs jobs. No real cluster runs them.

#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod batch;
pub mod service;
mod unwanted;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
