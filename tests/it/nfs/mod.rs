//! Shared files on NFS.
