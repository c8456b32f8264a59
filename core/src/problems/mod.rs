//! Problems: the findings of the master's checks, grouped under their causes and tracked over time.

mod finding;
mod grouping;
mod problem;
mod silence;
mod tracker;

pub use finding::{Finding, Key, Owner};
pub use grouping::Survey;
pub use problem::{Audience, CONSEQUENCES_MAX, Problem, ProblemEvent};
pub use silence::Silence;
pub use tracker::{OpenProblem, State, Tracker};
