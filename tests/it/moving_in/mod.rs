//! `gnt import ganeti`: with a real Ganeti, and with a stand-in for it on the storage that its lab lacks.

mod check;
mod fake;
mod files;
mod real;
mod storage;
