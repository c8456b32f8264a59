//! Hook running shown rule by rule, with real scripts in temporary directories.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail the test that uses them")]

mod calls;
mod crash;
mod daemon;
mod extras;
mod hookset;
mod running;
mod scanning;
mod service;
mod supervisor;
mod support;
mod surroundings;
