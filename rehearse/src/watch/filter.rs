//! The seccomp filter that stops a script at the traced system calls and at no others. The kernel runs it on each call.

use std::collections::BTreeMap;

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

/// The most rules that the search tries one after the other.
const LEAF_RULES_MAX: usize = 4;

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

fn jump_over(steps: &[sock_filter]) -> u8 {
    u8::try_from(steps.len()).expect("a jump passes over at most 255 steps")
}

/// Does the steps if the loaded value is this one.
fn when(value: u32, steps: Vec<sock_filter>) -> Vec<sock_filter> {
    let mut all = vec![step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 0, jump_over(&steps), value)];
    all.extend(steps);
    all
}

fn number(call: c_long) -> u32 {
    u32::try_from(call).expect("calls have small numbers")
}

fn stop() -> sock_filter {
    end(libc::SECCOMP_RET_TRACE)
}

fn allow() -> sock_filter {
    end(libc::SECCOMP_RET_ALLOW)
}

/// Does the steps of the call whose number is loaded, and allows all other calls. The rules must be sorted.
///
/// It is a binary search, because the kernel evaluates a new filter for every possible number, at the start of each script.
fn search(rules: &[(u32, Vec<sock_filter>)]) -> Vec<sock_filter> {
    if rules.len() <= LEAF_RULES_MAX {
        let steps = rules.iter().flat_map(|(call, steps)| when(*call, steps.clone()));
        return steps.chain([allow()]).collect();
    }
    let (lower, upper) = rules.split_at(rules.len() / 2);
    let lower = search(lower);
    let jump = step(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, jump_over(&lower), 0, upper[0].0);
    [vec![jump], lower, search(upper)].concat()
}

/// Returns the steps for each call that is not simply allowed.
fn rules() -> BTreeMap<u32, Vec<sock_filter>> {
    let refuse = |error: c_int| vec![end(libc::SECCOMP_RET_ERRNO | error.unsigned_abs())];
    let locks = LOCKS.iter().flat_map(|lock| when(lock.unsigned_abs(), vec![stop()]));
    let stop_unless =
        |argument, value| [vec![load_argument(argument)], when(value, vec![allow()]), vec![stop()]].concat();
    let special = [
        // Files that are opened by way of a queue would not be seen; programs do without it.
        (libc::SYS_io_uring_setup, refuse(libc::ENOSYS)),
        (libc::SYS_reboot, refuse(libc::EPERM)),
        (libc::SYS_fcntl, [vec![load_argument(1)], locks.collect(), vec![allow()]].concat()),
        // Sockets of this machine show themselves when they connect.
        (libc::SYS_socket, stop_unless(0, libc::AF_UNIX.unsigned_abs())),
        // Without an address it goes where `connect` said.
        (libc::SYS_sendto, stop_unless(4, 0)),
    ];
    let traced = always_traced().map(|call| (call, vec![stop()]));
    traced.chain(special).map(|(call, steps)| (number(call), steps)).collect()
}

fn always_traced() -> impl Iterator<Item = c_long> {
    let others = OTHERS.iter().map(|(call, _)| *call).chain(LASTING.iter().copied());
    named().map(|call| call.number).chain(others)
}

pub(super) fn filter() -> Vec<sock_filter> {
    let mut program = vec![load(ARCHITECTURE_AT)];
    program.push(step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, 0, ARCHITECTURE));
    program.push(end(libc::SECCOMP_RET_TRACE | FOREIGN));
    program.push(load(NUMBER));
    program.extend(search(&Vec::from_iter(rules())));
    program
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a filter on a call whose arguments all have one value. Returns its action and the number of its steps.
    fn evaluate(program: &[sock_filter], call: c_long, argument: c_int) -> (u32, usize) {
        let (mut at, mut value, mut count) = (0, 0, 0);
        loop {
            let sock_filter { code, jt, jf, k } = program[at];
            (at, count) = (at + 1, count + 1);
            match (u32::from(code), k) {
                (libc::BPF_RET, _) => return (k, count),
                (libc::BPF_ABS, NUMBER) => value = number(call),
                (libc::BPF_ABS, ARCHITECTURE_AT) => value = ARCHITECTURE,
                (libc::BPF_ABS, _) => value = argument.unsigned_abs(),
                (jump, _) => {
                    let holds = if jump == libc::BPF_JMP | libc::BPF_JEQ { value == k } else { value >= k };
                    at += usize::from(if holds { jt } else { jf });
                }
            }
        }
    }

    #[test]
    fn each_call_gets_its_action_in_few_steps() {
        let program = filter();
        for call in 0..1000 {
            for argument in [0, libc::AF_UNIX, libc::AF_INET, libc::F_SETLK, libc::F_OFD_SETLKW] {
                let stop_if = |stops: bool| if stops { stop().k } else { allow().k };
                let expected = match call {
                    libc::SYS_io_uring_setup => libc::SECCOMP_RET_ERRNO | libc::ENOSYS.unsigned_abs(),
                    libc::SYS_reboot => libc::SECCOMP_RET_ERRNO | libc::EPERM.unsigned_abs(),
                    _ if always_traced().any(|traced| traced == call) => stop().k,
                    libc::SYS_fcntl => stop_if(LOCKS.contains(&argument)),
                    libc::SYS_socket => stop_if(argument != libc::AF_UNIX),
                    libc::SYS_sendto => stop_if(argument != 0),
                    _ => allow().k,
                };
                let (action, steps) = evaluate(&program, call, argument);
                assert_eq!(action, expected, "call {call} with {argument}");
                assert!(steps <= 20, "call {call} takes {steps} steps");
            }
        }
    }
}
