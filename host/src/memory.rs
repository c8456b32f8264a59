//! Returns a daemon's unused memory to the operating system.

use std::{io, thread, time::Duration};

const PERIOD: Duration = Duration::from_secs(30);

/// From now on, until the process ends. Without this, the memory of a moment in which many callers wanted much would be kept for good,
/// and each such moment would add to it.
///
/// # Errors
/// When the thread can't be made.
pub fn return_memory_regularly() -> io::Result<()> {
    let work = || {
        loop {
            thread::sleep(PERIOD);
            return_memory();
        }
    };
    thread::Builder::new().name("memory".to_owned()).spawn(work).map(drop)
}

fn return_memory() {
    // Other C libraries do so by themselves.
    #[cfg(target_env = "gnu")]
    // SAFETY: it may be called at any time, by any thread.
    unsafe {
        libc::malloc_trim(0);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn used_kib() -> usize {
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    }

    /// By itself, the allocator keeps free memory that lies between live allocations, so each peak would add
    /// to the last.
    #[test]
    fn what_is_free_goes_back_though_something_behind_it_is_in_use() {
        const BLOCKS: usize = 20_000;
        let blocks: Vec<Vec<u8>> = (0..BLOCKS).map(|_| vec![1; 4096]).collect();
        let last = blocks.into_iter().next_back();
        let before = used_kib();
        return_memory();
        let after = used_kib();
        assert!(after + BLOCKS * 2 < before, "{before} KiB, then {after} KiB");
        assert_eq!(last.unwrap()[0], 1);
    }
}
