//! The screen, the logs and the agent of real guests.

mod info;
mod logs;
mod screen;
mod viewer;
