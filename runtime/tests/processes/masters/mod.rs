//! Masters of real clusters that move, join, leave, are replaced, upgraded, and lost.

mod before_upgrade;
mod cluster;
mod followers;
mod founding;
mod moves;
mod rescue;
mod strangers;
mod upgrade;
