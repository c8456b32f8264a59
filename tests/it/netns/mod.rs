//! Hosts that are cut off from each other: each is a network namespace, and the test has their cables in its hands.
//!
//! At most one master has effect, and nothing that was answered is lost. The witness is what hook scripts and guests saw on the
//! hosts ([`witness`]), never the master's own word. Times are printed, not asserted: machines differ.

mod address;
mod cuts;
mod firewall;
mod forced;
mod freezes;
mod gone;
mod hosts;
mod majority;
mod network;
mod private_network;
mod probe;
mod random;

mod roll;
mod schedules;
mod site;
mod witness;
