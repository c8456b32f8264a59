//! Real guests with UEFI, CD-ROM drives and user-mode networking.
