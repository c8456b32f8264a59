//! A full Debian guest: cloud image, UEFI, debootstrap and ISO.
