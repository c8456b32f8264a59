//! Instances with several disks and NICs, and their parameters.
