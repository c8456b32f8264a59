//! Makes room in a guest's address space for the memory of passed devices. OVMF's window for it has 32 GiB, and a device that
//! does not fit stays unusable.

use muster_core::{
    params::{Accel, Firmware},
    spec::{GuestSpec, Machine},
};

use super::Line;

const DEFAULT_WINDOW_MIB: u64 = 32 << 10;
/// QEMU's default width of physical addresses.
const DEFAULT_BITS: u32 = 40;

/// Returns the size of a window for BARs of this total size, if the default is too small. Each BAR is aligned to its size,
/// and the guest's other devices need room too.
fn window_mib(bars_mib: u64) -> Option<u64> {
    Some(2 * bars_mib.next_power_of_two()).filter(|mib| *mib > DEFAULT_WINDOW_MIB)
}

/// Returns the width of addresses that reach the end of a window, which is aligned to its size above the memory.
fn address_bits(memory_mib: u64, window_mib: u64) -> u32 {
    let end_mib = (memory_mib + (4 << 10)).next_multiple_of(window_mib) + window_mib;
    end_mib.next_power_of_two().ilog2() + 20
}

/// Returns the value of `-cpu`.
pub(super) fn cpu(guest: &GuestSpec, machine: &Machine, bars_mib: u64) -> String {
    let has_own_width = guest.hv.cpu_type.split().1.contains("phys-bits")
        || (machine.host_cpu.is_some() && machine.accel == Accel::Kvm);
    let needed = window_mib(bars_mib).map(|window| address_bits(guest.be.memory_mib_max(), window));
    let (others, present) = machine.cpu.rsplit_once(",phys-bits=").unwrap_or((&machine.cpu, ""));
    match needed.filter(|bits| !has_own_width && *bits > present.parse().unwrap_or(DEFAULT_BITS)) {
        Some(bits) => format!("{others},phys-bits={bits}"),
        None => machine.cpu.clone(),
    }
}

fn firmware_setting(bars_mib: u64) -> Option<String> {
    window_mib(bars_mib).map(|mib| format!("name=opt/ovmf/X-PciMmio64Mb,string={mib}"))
}

/// Tells OVMF the window's size. SeaBIOS finds it by itself.
pub(super) fn add(line: &mut Line, guest: &GuestSpec, bars_mib: u64) {
    if let Some(setting) = firmware_setting(bars_mib).filter(|_| guest.hv.firmware == Firmware::Uefi) {
        line.option("-fw_cfg", setting);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        process::{Command, Stdio},
    };

    use super::*;

    #[test]
    fn the_window_and_the_addresses_grow_with_the_devices() {
        assert_eq!([0, 16 << 10, (64 << 10) + 32].map(window_mib), [None, None, Some(256 << 10)]);
        // Eight GPUs with 128 GiB each.
        assert_eq!(
            [(64 << 10, 128 << 10), (512 << 10, 2 << 20)]
                .map(|(memory, window)| address_bits(memory, window)),
            [38, 42]
        );
    }

    #[test]
    fn qemu_and_ovmf_assign_a_bar_of_64_gib_under_a_named_cpu_model() {
        let line = "120 qemu-system-x86_64 -machine q35,accel=tcg -cpu Skylake-Server -m 256 -nodefaults -display none \
            -monitor stdio -drive if=pflash,format=raw,readonly=on,file=/usr/share/OVMF/OVMF_CODE_4M.fd \
            -drive if=pflash,format=raw,snapshot=on,file=/usr/share/OVMF/OVMF_VARS_4M.fd \
            -device pcie-root-port,id=slot1,chassis=1 -device pci-testdev,bus=slot1,membar=64G -fw_cfg";
        let mut command = Command::new("timeout");
        command.arg("--signal=KILL").args(line.split_whitespace()).arg(firmware_setting(64 << 10).unwrap());
        let mut qemu =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let (mut monitor, output) = (qemu.stdin.take().unwrap(), BufReader::new(qemu.stdout.take().unwrap()));
        let mut lines = output.lines().map_while(Result::ok);
        let mut is_assigned = false;
        // The device is listed only once the firmware has numbered its bus, so the status marks the end of each answer.
        while !is_assigned && writeln!(monitor, "info pci\ninfo status").is_ok() {
            let answer = Vec::from_iter(lines.by_ref().take_while(|it| !it.contains("VM status")));
            is_assigned = answer.iter().any(|it| {
                it.contains("BAR2: 64 bit")
                    && !it.contains("at 0xffffffffffffffff")
                    && !it.contains("not mapped")
            });
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
        // QEMU 7.2 can deadlock if it quits while the firmware writes its variables.
        let _ended = writeln!(monitor, "stop\nquit");
        qemu.wait().unwrap();
        assert!(is_assigned, "the firmware has not assigned the BAR");
    }
}
