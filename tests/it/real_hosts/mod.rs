//! Debian 13 hosts with their own kernel, udev, systemd and KVM, from `tests/guest/kvm_lab.sh`.

mod kvm;
mod lab;
