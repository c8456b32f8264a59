//! Turns Secure Boot on or off in a UEFI variable store, and keeps its other variables.
//!
//! OVMF enforces signatures if the store has a platform key and the variable `SecureBootEnable` is not 0, whichever build
//! runs. A store from before `secure_boot` was set has no keys, and replacing it would lose the boot entries.
//!
//! The guest writes the store, so nothing in it is trusted. Its layout is EDK II's `AUTHENTICATED_VARIABLE_HEADER`.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

/// At the start of the store's padding while `secure_boot` is on. Without it, keys that a user has enrolled stay in force.
const MARK: [u8; 18] = *b"muster:secure_boot";
/// The offsets of the variable area's header, of its size, and of its first variable.
const AREA: usize = 72;
const AREA_SIZE: usize = AREA + 16;
const FIRST: usize = AREA + 28;
/// The first bytes of a variable, and the length of its header.
const START: [u8; 2] = [0xaa, 0x55];
const HEADER_BYTES: usize = 60;
/// The states of a variable that counts: added, and about to be replaced.
const LIVE: [u8; 2] = [0x3f, 0x3e];
const SWITCH: &str = "SecureBootEnable";
const ENROLLED: [&str; 5] = ["db", "dbx", "KEK", "PK", SWITCH];

/// A live variable.
struct Variable<'a> {
    /// Its vendor's GUID, followed by its name in UTF-16.
    key: &'a [u8],
    /// All of it, with the header and the padding.
    bytes: &'a [u8],
    data: std::ops::Range<usize>,
}

impl Variable<'_> {
    fn is(&self, name: &str) -> bool {
        self.key[16..].iter().copied().eq(name.bytes().chain([0]).flat_map(|byte| [byte, 0]))
    }
}

fn number(bytes: &[u8], offset: usize) -> Option<usize> {
    u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?).try_into().ok()
}

/// Returns the live variables, and the free space after all variables.
fn parse(store: &[u8]) -> Option<(Vec<Variable<'_>>, std::ops::Range<usize>)> {
    let area = store.get(..AREA + number(store, AREA_SIZE)?)?;
    let (mut live, mut offset) = (Vec::new(), FIRST);
    while let Some(header) = area.get(offset..offset + HEADER_BYTES).filter(|it| it.starts_with(&START)) {
        // The firmware skips a header whose writing was interrupted.
        let (name, data) =
            if header[2] == 0xff { (0, 0) } else { (number(header, 36)?, number(header, 40)?) };
        let data = offset + HEADER_BYTES + name..offset + HEADER_BYTES + name + data;
        let bytes = area.get(offset..data.end.next_multiple_of(4))?;
        offset += bytes.len();
        if LIVE.contains(&header[2]) {
            live.push(Variable { key: &bytes[HEADER_BYTES - 16..HEADER_BYTES + name], bytes, data });
        }
    }
    Some((live, offset..area.len()))
}

/// Lists the writes that switch Secure Boot, each with its offset. The store is valid after each of them.
///
/// # Errors
/// If the store is damaged or full.
pub fn secure_boot_writes(
    store: &[u8],
    template: &[u8],
    on: bool,
) -> Result<Vec<(usize, Vec<u8>)>, &'static str> {
    let (own, free) = parse(store).ok_or("they are damaged")?;
    let (keys, _) = parse(template).ok_or("their template is damaged; reinstall the package ovmf")?;
    let wrong =
        own.iter().filter(|it| it.is(SWITCH) && it.data.len() == 1 && store[it.data.start] != u8::from(on));
    let mut writes = Vec::from_iter(wrong.map(|it| (it.data.start, vec![u8::from(on)])));
    let missing = keys.iter().filter(|key| on && own.iter().all(|it| it.key != key.key));
    let missing = Vec::from_iter(missing.filter(|key| ENROLLED.iter().any(|name| key.is(name))));
    // A store with a platform key has the keys that its owner wants.
    if missing.iter().any(|key| key.is("PK")) {
        let added = Vec::from_iter(missing.iter().flat_map(|key| key.bytes).copied());
        if added.len() > free.len() {
            return Err("they leave no room for the keys; enroll them in the firmware's menu");
        }
        writes.extend([
            (free.start + START.len(), added[START.len()..].to_vec()),
            (free.start, START.to_vec()),
        ]);
    }
    Ok(writes)
}

/// Switches Secure Boot in a file whose variables end at `end`.
pub(crate) fn switch(path: &Path, end: u64, template: &[u8], on: bool) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let write = |bytes: &[u8], offset| file.write_all_at(bytes, offset).and_then(|()| file.sync_data());
    let mut mark = [0; MARK.len()];
    file.read_exact_at(&mut mark, 0)?;
    match (on, mark == MARK) {
        (false, false) => return Ok(()),
        (true, false) => write(&MARK, 0)?,
        (_, true) => {}
    }
    let position =
        |offset| u64::try_from(template.len() - offset).map(|rest| end - rest).map_err(io::Error::other);
    let mut store = vec![0; template.len()];
    file.read_exact_at(&mut store, position(0)?)?;
    match secure_boot_writes(&store, template, on) {
        Ok(writes) => writes.iter().try_for_each(|(offset, bytes)| write(bytes, position(*offset)?))?,
        Err(why) if on => {
            return Err(io::Error::other(format!("{why} (the guest can start with secure_boot=false)")));
        }
        // The firmware may repair it. The mark stays for the next start.
        Err(_) => return Ok(()),
    }
    if on { Ok(()) } else { write(&[0; MARK.len()], 0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(variables: &[(&str, &[u8])]) -> Vec<u8> {
        let length = |length: usize| u32::try_from(length).unwrap().to_le_bytes();
        let mut store = [&[0; AREA_SIZE][..], &length(1024 - AREA), &[0; 8]].concat();
        for (name, data) in variables {
            let name = Vec::from_iter(name.bytes().chain([0]).flat_map(|byte| [byte, 0]));
            store.extend(
                [&START[..], &[0x3f; 34], &length(name.len()), &length(data.len()), &[7; 16], &name, data]
                    .concat(),
            );
            store.resize(store.len().next_multiple_of(4), 0xff);
        }
        store.resize(1024, 0xff);
        store
    }

    fn switched(before: &[(&str, &[u8])], states: &[bool]) -> io::Result<Vec<u8>> {
        let template = store(&[("Lang", b"en"), ("db", b"vendor"), ("PK", b"vendor"), (SWITCH, &[1])]);
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, [vec![0; 1024], store(before)].concat())?;
        states.iter().try_for_each(|on| switch(file.path(), 2048, &template, *on))?;
        Ok(std::fs::read(&file)?.split_off(1024))
    }

    #[test]
    fn keys_are_added_once_and_boot_entries_stay() {
        let entry = ("Boot0001", &b"debian"[..]);
        let enrolled = |on| store(&[entry, ("db", b"vendor"), ("PK", b"vendor"), (SWITCH, &[on])]);
        assert_eq!(switched(&[entry], &[true, true]).unwrap(), enrolled(1));
        assert_eq!(switched(&[entry], &[true, false]).unwrap(), enrolled(0));
        assert_eq!(switched(&[entry], &[true, false, true]).unwrap(), enrolled(1));
    }

    #[test]
    fn a_users_own_keys_are_left_alone() {
        let own = [("PK", &b"mine"[..]), (SWITCH, &[1])];
        assert_eq!([true, false].map(|on| switched(&own, &[on]).unwrap()), [store(&own), store(&own)]);
    }

    #[test]
    fn a_full_or_damaged_store_does_not_boot_unprotected() {
        let error = |bytes| switched(&[("Log", &vec![0; bytes])], &[true]).unwrap_err().to_string();
        assert!(error(800).contains("no room"));
        assert!(error(2000).contains("damaged"));
    }
}
