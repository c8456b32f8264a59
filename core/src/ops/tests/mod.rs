//! Tests of the table of operations, mostly against independently written tables.

mod actions;
mod defaults;
mod hook_table_v1;
mod hook_table_v2;
mod hook_table_v2_rows;
mod redact;
