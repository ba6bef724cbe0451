//! What the queue, the masters, the agents and the member program agree on about gangs.
//!
//! A gang is a job with one task on each of several hosts. Its tasks are called members.

/// The program of a member's command. No such file exists: the agent runs its own binary instead,
/// with the command's arguments. So an agent that does not support gangs fails the task, and does
/// not run the script alone.
pub const PROGRAM: &str = "tepui-gang-member";

/// The first argument with which the agent's binary runs as the member program.
pub const ARGUMENT: &str = "gang-member";

/// The directory in a member's sandbox for the member program and its files.
pub const DIRECTORY: &str = ".tepui-gang";

/// The beginning of the name of the secret that holds a gang's key. The leader derives such a
/// secret and does not store it. The name of a stored secret cannot contain a colon.
pub const SECRET_PREFIX: &str = "gang:";

/// The variable with the gang's key. The member program does not pass it on.
pub const KEY: &str = "TEPUI_GANG_KEY";

/// The variable with the `HOST:PORT` of each member, in order, separated by spaces.
pub const ADDRESSES: &str = "TEPUI_GANG_ADDRESSES";

/// The variable with the host name of each member, in order, separated by spaces.
pub const HOSTS: &str = "TEPUI_GANG_HOSTS";

/// The variable with the index of this member, from 0.
pub const RANK: &str = "TEPUI_GANG_RANK";

/// The variable with the number of members.
pub const SIZE: &str = "TEPUI_GANG_SIZE";

/// The variable with the number of MPI processes for each host.
pub const SLOTS: &str = "TEPUI_GANG_SLOTS";
