//! The options for cloud-init and for private OS parameters.
