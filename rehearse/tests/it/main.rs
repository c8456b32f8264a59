//! Real scripts in real copies of this machine, with the rights of root and with those of a user.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail the test that uses them")]

mod limits;
mod mounts;
mod nothing_left;
mod outside;
mod running;
mod series;
mod speed;
mod states;
mod support;
mod written;
