//! The tests of `deploy/test.sh --kvm`. Only node1's CPU has the SHA instructions.

mod dedicated;
mod devices;
mod failures;
mod migration;
