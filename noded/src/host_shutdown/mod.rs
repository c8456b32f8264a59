//! The orderly shutdown of a host. A marker makes the node refuse guests, and all guests are shut down in parallel.
//!
//! ```text
//! accepting --stop_guests--> stopping --allow_guests, or a boot--> accepting
//! ```
//!
//! The master's locks keep two calls for one guest apart, but a host shutdown is not a job. So each call registers in
//! [`GuestCalls`], and the shutdown of a guest starts when its calls have ended or were canceled.

mod guest_calls;
mod marker;
mod stop;

pub(crate) use self::{
    guest_calls::GuestCalls,
    marker::StoppingMarker,
    stop::{OVERRUN_MAX, TIMEOUT_MAX, allow_guests, stop_guests},
};
