//! Instances with several disks and NICs, and their parameters.

mod batch;
mod compat;
mod devices;
mod ganeti_commands;
mod ganeti_qa;
mod grpc;
mod guests;
mod migration;
mod nics;
mod os;
mod output;
mod parameters;
mod policy;
mod syntax;
