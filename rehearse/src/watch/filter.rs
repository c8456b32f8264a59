//! The seccomp filter that stops a script at the traced system calls and at no others. The kernel runs it on each call.

use libc::{c_int, c_long, c_uint, sock_filter};

use super::calls::{LASTING, OTHERS, named};

/// Given with calls that were made in another way than this program makes them.
pub(super) const FOREIGN: u32 = 1;

#[cfg(target_arch = "x86_64")]
const ARCHITECTURE: u32 = 0xc000_003e;
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE: u32 = 0xc000_00b7;

/// Places in what the filter sees of a call.
const NUMBER: u32 = 0;
const ARCHITECTURE_AT: u32 = 4;
const ARGUMENTS: u32 = 16;

/// Most steps that a jump can pass over.
const JUMP_MAX: usize = 255;

/// `fcntl` is watched where it locks.
const LOCKS: [c_int; 4] = [libc::F_SETLK, libc::F_SETLKW, libc::F_OFD_SETLK, libc::F_OFD_SETLKW];

fn step(code: c_uint, jump_if: u8, jump_else: u8, value: u32) -> sock_filter {
    let code = u16::try_from(code).expect("codes of steps are short");
    sock_filter { code, jt: jump_if, jf: jump_else, k: value }
}

fn load(place: u32) -> sock_filter {
    step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, place)
}

/// The lower half of an argument.
fn load_argument(argument: u32) -> sock_filter {
    load(ARGUMENTS + 8 * argument)
}

fn end(action: u32) -> sock_filter {
    step(libc::BPF_RET | libc::BPF_K, 0, 0, action)
}

/// Does the steps if the loaded value is this one.
fn when(value: u32, steps: Vec<sock_filter>) -> Vec<sock_filter> {
    assert!(steps.len() <= JUMP_MAX, "a jump must pass over the steps");
    let over = u8::try_from(steps.len()).expect("checked above");
    let mut all = vec![step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 0, over, value)];
    all.extend(steps);
    all
}

fn number(call: c_long) -> u32 {
    u32::try_from(call).expect("calls have small numbers")
}

pub(super) fn filter() -> Vec<sock_filter> {
    let stop = || end(libc::SECCOMP_RET_TRACE);
    let allow = || end(libc::SECCOMP_RET_ALLOW);
    let refuse = |error: c_int| end(libc::SECCOMP_RET_ERRNO | error.unsigned_abs());

    let mut program = vec![load(ARCHITECTURE_AT)];
    program.push(step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, 0, ARCHITECTURE));
    program.push(end(libc::SECCOMP_RET_TRACE | FOREIGN));
    program.push(load(NUMBER));
    // Files that are opened by way of a queue would not be seen; programs do without it.
    program.extend(when(number(libc::SYS_io_uring_setup), vec![refuse(libc::ENOSYS)]));
    program.extend(when(number(libc::SYS_reboot), vec![refuse(libc::EPERM)]));
    let others = OTHERS.iter().map(|(call, _)| *call).chain(LASTING.iter().copied());
    for call in named().map(|call| call.number).chain(others) {
        program.extend(when(number(call), vec![stop()]));
    }
    let mut locks = vec![load_argument(1)];
    for lock in LOCKS {
        locks.extend(when(lock.unsigned_abs(), vec![stop()]));
    }
    locks.push(allow());
    program.extend(when(number(libc::SYS_fcntl), locks));
    // Sockets of this machine show themselves when they connect.
    let mut sockets = vec![load_argument(0)];
    sockets.extend(when(libc::AF_UNIX.unsigned_abs(), vec![allow()]));
    sockets.push(stop());
    program.extend(when(number(libc::SYS_socket), sockets));
    // Without an address it goes where `connect` said.
    let mut sends = vec![load_argument(4)];
    sends.extend(when(0, vec![allow()]));
    sends.push(stop());
    program.extend(when(number(libc::SYS_sendto), sends));
    program.push(allow());
    program
}
