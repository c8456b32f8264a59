//! A guest's screen for a local VNC viewer.
//!
//! The master's tunnel carries RFB (RFC 6143) without authentication. This side does one handshake with the viewer, which
//! must know a one-time password, and another with the guest's VNC server. After those it only copies bytes.
//!
//! | module | contents |
//! |---|---|
//! | `password` | the password, and the DES challenge of VNC authentication |
//! | `handshake` | the viewer's handshake, as a pure state machine |
//! | `listener` | the loopback port, which admits one viewer |
//! | `tunnel` | the connection through the master, and the relay |

mod handshake;
mod listener;
mod password;
mod tunnel;

pub use handshake::{Handshake, Step, Version};
pub use listener::{Listener, VIEWER_TIMEOUT, Viewer};
pub use password::{Challenge, Password};
pub use tunnel::{ClosedBy, Tunnel};
