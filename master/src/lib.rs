//! The master daemon. Its modules are layers, and each uses only those listed before it:
//!
//! | module | contents |
//! |---|---|
//! | [`store`] | the configuration and the jobs in SQLite, and their migrations |
//! | [`pki`] | the cluster's keys, the CA, and the accepted certificates |
//! | [`driver`] | the synchronous loop around `core`'s engine, and the view of committed state |
//! | [`nodes`] | clients of the node daemons |
//! | [`candidate`] | this host as a member of the Raft group, and the standby mode |
//! | [`leader`] | the subsystems that run only on the elected master |
//! | [`services`] | the gRPC services for clients |
//! | [`daemon`] | the life cycle of the process |

pub mod candidate;
pub mod daemon;
pub mod driver;
pub mod leader;
pub mod nodes;
pub mod pki;
pub mod services;
pub mod store;
