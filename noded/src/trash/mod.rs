//! This node's part of the trash. It records the entries that it may delete, and does so without a master when a pool needs the
//! space. The data stays where it was. Writes that may exist nowhere else have no record, so nothing here can delete them.

mod calls;
mod pressure;

pub(crate) use self::{
    calls::{sync, with_trash},
    pressure::watch,
};
