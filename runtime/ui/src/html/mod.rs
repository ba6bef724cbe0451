//! HTML fragments shared by the templates. All untrusted input is escaped, either here or by
//! [`Escape`].

mod amounts;
mod escape;
pub mod link;
mod sign;
mod status;
mod when;

pub use amounts::{bar, bytes, cell, count, counted, cpus, mib, of_cpus, percent, share, units};
pub use escape::{Escape, whole};
pub use sign::sign;
pub use status::status;
pub use when::{ago, away, exact, moment, since};

/// A `Copy` value or a reference to one, since templates pass both.
pub trait Plain<T> {
    fn plain(self) -> T;
}

impl<T: Copy> Plain<T> for T {
    fn plain(self) -> T {
        self
    }
}

impl<T: Copy> Plain<T> for &T {
    fn plain(self) -> T {
        *self
    }
}

impl<T: Copy> Plain<T> for &&T {
    fn plain(self) -> T {
        **self
    }
}

#[cfg(test)]
mod tests;
