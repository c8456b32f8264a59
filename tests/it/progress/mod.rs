//! The progress and the limits of long copies.
