//! The names of files in a guest's backup, and the paths that a user types for them.

use muster_core::guest_path::{GuestPath, escape, unescape};

pub(crate) fn read(data: &[u8]) {
    let name = escape(data);
    assert!(!name.contains(char::is_control));
    assert_eq!(unescape(&name).as_deref(), Ok(data), "a listed name means its file");
    for text in [name, String::from_utf8_lossy(data).into_owned()] {
        let Ok(path) = GuestPath::parse(&text) else { continue };
        assert_eq!(
            GuestPath::parse(&path.to_string()).as_ref(),
            Ok(&path),
            "the node reads the path that guards saw"
        );
        let within = path.split().map(|it| it.1).unwrap_or_default();
        assert!(!within.contains(&0) && within.split(|byte| *byte == b'/').all(|name| name != b".."));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    [&b"/sda1/etc/fstab"[..], br"vg-root//./a\x0a\\b/\x2e\x2e", b"/caf\xe9/\xe2\x80\xae\x1b[2J"]
        .map(Vec::from)
        .into()
}
