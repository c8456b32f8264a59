//! Support for the black-box suites: the generated references, the simulator, and calls to daemons.

pub mod effect_reference;
pub mod hook_reference;
pub mod parameter_reference;

pub use muster_devcluster::rpc;
pub use muster_sim as sim;
