//! Certificates, roles, tokens and sockets at the doors of real daemons: who is refused, by whom and in which words.

mod anonymous;
mod automatic;
mod clock;
mod contexts;
mod doors;
mod enrolment;
mod expiry;
mod grants;
mod greedy;
mod kinds;
mod methods;
mod new_ca;
mod remote;
mod renewal;
mod restored;
mod sockets;
mod stolen;
mod withdrawn;

pub(crate) use automatic::signed_on;
pub(crate) use clock::Clock;
pub(crate) use remote::{remote, remote_at};
