//! A text file that a user wrote, and the durations and names in it.

use std::{collections::BTreeMap, path::Path};

use muster_core::{duration::parse_ms, names::InstanceName, notes::Notes, text::visible};
use muster_host::UserFile;

pub(crate) fn read(data: &[u8]) {
    let Ok(file) = UserFile::decode(Path::new("file"), data.to_vec()) else { return };
    assert!(!file.text().contains('\r'), "line ends are normalized");
    for line in file.lines() {
        line.content_after(2).ok();
        let Ok(content) = line.content() else { continue };
        assert!(!content.is_empty() && content.trim() == content, "blanks are trimmed");
        assert!(parse_ms(content) != Ok(0), "a duration is above zero");
        if let Ok(notes) = Notes::parse(content) {
            assert_eq!(visible(notes.as_str()), notes.as_str(), "notes need no escapes");
            assert_eq!(Notes::parse(notes.as_str()), Ok(notes), "stored notes read back");
        }
        if let Ok(name) = InstanceName::parse(content) {
            assert_eq!(InstanceName::parse(name.as_str()), Ok(name), "a stored name reads back");
        }
    }
    if let Err(error) = file.toml::<BTreeMap<String, String>>() {
        assert!(error.to_string().starts_with("file, line "), "an error names the file and the line");
    }
    let shown = visible(file.text());
    assert_eq!(visible(&shown), shown, "text may be escaped twice on its way");
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 5] = [
        b"\xef\xbb\xbfname = 'node1' # M\xfcller\r\nlog = \"/a\"\r\n",
        b"\xff\xfea\0 \0b\0\r\0\n\0",
        b"alice #secret read, write # ops\nWEB_1.example.org.\n",
        b"1.5h\n1h 30m\n20 Minutes\n5M\n250 milliseconds\n",
        b"18446744073709551615s 999999999ns\n0.000000001y\n",
    ];
    seeds.map(<[u8]>::to_vec).to_vec()
}
