//! The web console's users file, and changes to it.

use std::path::Path;

use muster_host::{
    UserFile,
    web::{check_user_name, parse_users, replace_user},
};

pub(crate) fn read(data: &[u8]) {
    let users_in =
        |bytes: &[u8]| UserFile::decode(Path::new("users"), bytes.to_vec()).map(|file| parse_users(&file).0);
    let Ok(mut users) = users_in(data) else { return };
    let Some((name, user)) = users.pop_first() else { return };
    let has_nul =
        UserFile::decode(Path::new("users"), data.to_vec()).is_ok_and(|file| file.text().contains('\0'));
    // The editor refuses a change that moves these to the start of the file.
    if has_nul || data.windows(2).skip(1).any(|pair| matches!(pair, [0xff, 0xfe] | [0xfe, 0xff])) {
        return;
    }
    let left = users_in(&replace_user(data, &name, None));
    assert_eq!(left.ok().as_ref(), Some(&users), "a removal affects no other user");
    if check_user_name(&name).is_err() {
        return;
    }
    users.insert(name.clone(), user.clone());
    let rewritten = users_in(&replace_user(data, &name, Some(&user)));
    assert_eq!(rewritten.ok(), Some(users), "a line reads back as it was written");
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 4] = [
        b"\xef\xbb\xbfalice #secret read, write # M\xfcller\r\nbob {cleartext}two\ralice\n",
        b"\xff\xfea\0 \0b\0\r\0\n\0c\0 \0d\0",
        b"dave {HA1}d88aacf4bdd227cca786b687ac874862 admin\nerin write\n",
        b"carol {ARGON2}$argon2id$v=19$m=4096,t=3,p=1$c2FsdHNhbHQ$OLeWCvLwvsLRPgRDUFsaPr4TPYfqZKBxQuyYI2VLP2w write\nzoe x",
    ];
    seeds.map(<[u8]>::to_vec).to_vec()
}
