//! The definition of starvation: how high a wait must be, and for how long.
//!
//! A node counts the time for which each wait has been high, and the master judges that time. So one report is
//! enough for a verdict, and a new master needs no history.

/// The limit on the share of time that is lost to waiting for one resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Threshold {
    permille: u32,
    pub minutes: u32,
}

impl Threshold {
    pub const CPU_PRESSURE: Self = Threshold { permille: 500, minutes: 5 };
    pub const MEMORY_PRESSURE: Self = Threshold { permille: 100, minutes: 5 };
    /// Lenient, because a single disk copy keeps the I/O pressure of a quiet host high.
    pub const IO_PRESSURE: Self = Threshold { permille: 800, minutes: 30 };
    /// Of a guest's average vCPU.
    pub const CPU_WAIT: Self = Threshold { permille: 200, minutes: 5 };

    /// Whether a wait is high. Once it is sustained, it must fall by a quarter of the limit, so that a wait close to
    /// the limit is one problem and not many.
    pub fn is_high(self, permille: u32, high_s: u32) -> bool {
        permille >= if self.is_sustained(high_s) { self.permille * 3 / 4 } else { self.permille }
    }

    /// Whether a wait that has been high for this long is starvation.
    pub fn is_sustained(self, high_s: u32) -> bool {
        high_s >= self.minutes * 60
    }
}
