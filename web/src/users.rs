//! The accounts of the users file, which follow every change to the file.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
};

use muster_host::{
    UserFile, UserFileError, error_chain, lock,
    web::{Password, Rights, USERS_BYTES_MAX, User, parse_users},
};
use muster_proto::transport::Role;
use sha2::{Digest, Sha256};

/// At most this many bad lines are logged at each change.
const LOGGED_MAX: usize = 100;

/// A users file that cannot be read at all.
#[derive(Debug, thiserror::Error)]
#[error("{}", error_chain(.0))]
pub(crate) struct UsersError(UserFileError);

/// A digest of the password that a user logged in with; it changes with the password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp([u8; 32]);

/// A user who can log in.
pub(crate) struct Account {
    name: String,
    user: User,
    /// A salted digest of the password that was accepted. API clients send it with every request, and Argon2 is slow.
    accepted: OnceLock<[u8; 32]>,
}

impl Account {
    pub(crate) fn role(&self) -> Role {
        match self.user.rights {
            Rights::Read => Role::Reader,
            Rights::Write => Role::Operator,
            Rights::Admin => Role::Admin,
        }
    }

    pub(crate) fn stamp(&self) -> Stamp {
        Stamp(Sha256::digest(self.user.password.text()).into())
    }

    /// Whether [`Account::verify`] would compute Argon2.
    pub(crate) fn is_slow_to_verify(&self, password: &str) -> bool {
        matches!(self.user.password, Password::Argon2(_)) && !self.was_accepted(password)
    }

    pub(crate) fn verify(&self, password: &str) -> bool {
        let is_right = self.was_accepted(password) || self.user.password.verify(&self.name, password);
        if is_right {
            self.accepted.get_or_init(|| self.digest(password));
        }
        is_right
    }

    fn was_accepted(&self, password: &str) -> bool {
        self.accepted.get() == Some(&self.digest(password))
    }

    fn digest(&self, password: &str) -> [u8; 32] {
        Sha256::new().chain_update(self.stamp().0).chain_update(password).finalize().into()
    }
}

type Known = Arc<HashMap<String, Arc<Account>>>;

/// The users file. Its content is compared at each use, because a copy can keep the old size and modification time.
pub(crate) struct Users {
    path: PathBuf,
    known: Mutex<Option<(UserFile, Known)>>,
}

impl Users {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, known: Mutex::default() }
    }

    /// Whether the file can be used.
    pub(crate) fn check(&self) -> Result<(), UsersError> {
        self.known().map(drop)
    }

    pub(crate) fn find(&self, name: &str) -> Result<Option<Arc<Account>>, UsersError> {
        Ok(self.known()?.get(name).cloned())
    }

    fn known(&self) -> Result<Known, UsersError> {
        let file = match UserFile::read(&self.path, USERS_BYTES_MAX) {
            Err(error) if error.is_missing() => return Ok(Known::default()),
            file => file.map_err(UsersError)?,
        };
        let mut last = lock(&self.known);
        if let Some((read, known)) = &*last
            && *read == file
        {
            return Ok(known.clone());
        }
        let (users, errors) = parse_users(&file);
        for error in errors.iter().take(LOGGED_MAX) {
            tracing::warn!("skipped a user: {error}");
        }
        let account = |(name, user): (String, User)| {
            (name.clone(), Arc::new(Account { name, user, accepted: OnceLock::new() }))
        };
        let known = Known::new(users.into_iter().map(account).collect());
        *last = Some((file, known.clone()));
        Ok(known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(text: &str) -> (tempfile::TempDir, Users) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("users"), text).unwrap();
        let users = Users::new(folder.path().join("users"));
        (folder, users)
    }

    #[test]
    fn a_user_has_the_rights_of_his_line() {
        // echo -n 'dave:Ganeti Remote API:secret' | md5sum
        let hash = "d88aacf4bdd227cca786b687ac874862";
        let text = format!(
            "# people\n\nalice one\nbob {{cleartext}}two write\ncarol three read,admin\ndave {{HA1}}{hash} write\n"
        );
        let (_folder, users) = users(&text);
        for (name, password, role) in [
            ("alice", "one", Some(Role::Reader)),
            ("alice", "two", None),
            ("alice", "", None),
            ("nobody", "one", None),
            ("bob", "two", Some(Role::Operator)),
            ("bob", "{cleartext}two", None),
            ("carol", "three", Some(Role::Admin)),
            ("dave", "secret", Some(Role::Operator)),
            ("dave", hash, None),
        ] {
            assert_eq!(self::role(&users, name, password), role, "{name} {password}");
        }
    }

    fn role(users: &Users, name: &str, password: &str) -> Option<Role> {
        users.find(name).unwrap().filter(|account| account.verify(password)).map(|account| account.role())
    }

    #[test]
    fn lines_are_read_as_people_write_them() {
        let (folder, users) = users("");
        let text = b"\xef\xbb\xbfalice one write\r\n# M\xfcller\r\nbob two Read, WRITE # M\xfcller \r\n\
            carol #three admin\ndave old admin\ndave new\ndave\n";
        std::fs::write(folder.path().join("users"), text).unwrap();
        assert_eq!(role(&users, "alice", "one"), Some(Role::Operator));
        assert_eq!(role(&users, "bob", "two"), Some(Role::Operator));
        assert_eq!(role(&users, "carol", "#three"), Some(Role::Admin));
        assert_eq!((role(&users, "dave", "old"), role(&users, "dave", "new")), (None, Some(Role::Reader)));
    }

    #[test]
    fn a_change_counts_although_size_and_modification_time_are_the_same() {
        let (folder, users) = users("alice one write\n");
        assert_eq!(role(&users, "alice", "one"), Some(Role::Operator));
        let path = folder.path().join("users");
        let modified = path.metadata().unwrap().modified().unwrap();
        std::fs::write(&path, "carol two write\n").unwrap();
        std::fs::File::options().write(true).open(&path).unwrap().set_modified(modified).unwrap();
        assert_eq!(
            (role(&users, "alice", "one"), role(&users, "carol", "two")),
            (None, Some(Role::Operator))
        );
    }

    #[test]
    fn only_the_right_password_is_remembered_and_only_until_it_changes() {
        let line = |password| format!("alice {{ARGON2}}{} write", Password::hash(password).unwrap().text());
        let (folder, users) = users(&line("one"));
        let is_slow = |password| users.find("alice").unwrap().unwrap().is_slow_to_verify(password);
        assert!(role(&users, "alice", "two").is_none() && is_slow("one") && is_slow("two"));
        assert!(role(&users, "alice", "one").is_some() && !is_slow("one"));
        assert!(role(&users, "alice", "two").is_none());
        std::fs::write(folder.path().join("users"), line("two")).unwrap();
        assert!(role(&users, "alice", "one").is_none() && role(&users, "alice", "two").is_some());
    }

    #[test]
    fn a_huge_file_is_refused_by_its_size() {
        let (folder, users) = users("");
        std::fs::File::create(folder.path().join("users")).unwrap().set_len(100 << 20).unwrap();
        assert!(
            users
                .check()
                .unwrap_err()
                .to_string()
                .ends_with("users is larger than the limit of 1048576 bytes")
        );
    }
}
