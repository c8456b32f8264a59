//! Tests of guest specifications.
