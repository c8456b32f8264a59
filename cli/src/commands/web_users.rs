//! Implementation of `gnt-web user`.

use std::{
    collections::BTreeMap,
    error::Error,
    io::{self, IsTerminal},
    path::Path,
};

use muster_host::{
    CONFIG_BYTES_MAX, UserFile, error_chain,
    web::{PASSWORD_BYTES_MAX, Password, Rights, USERS_BYTES_MAX, User, UsersEditor, WebConfig, parse_users},
};
use muster_proto::transport::group_id;

use super::{user_namesakes, web_start};
use crate::{
    args::{ConnectionFlags, ListFlags, UserVerb, WebFlags},
    exit::Failure,
    output::{
        fields::{Field, Value, field, select},
        note, print,
    },
};

type Row = (String, User);

const FIELDS: &[Field<Row>] = &[
    field("name", "User", |(name, _): &Row| Value::text(name)),
    field("rights", "Rights", |(_, user): &Row| Value::text(user.rights.as_str())),
    field("scheme", "Scheme", |(_, user): &Row| Value::text(user.password.scheme())),
];

pub(super) async fn run(connection: &ConnectionFlags, verb: UserVerb) -> Result<(), Failure> {
    match verb {
        UserVerb::Add { name, rights, password_file, no_start, host } => {
            let path = config(&host)?.users;
            let is_first = add(&path, &name, rights, password_file.as_deref())?;
            print(&format!("added user {name} with {} rights\n", rights.as_str()))?;
            note_admin(Some(rights));
            user_namesakes::warn_if_stored(connection, &name, &path).await;
            // Another configuration file is not the unit's.
            if is_first && !no_start && host.config.is_none() {
                web_start::start_for_first_user().await
            } else {
                Ok(())
            }
        }
        UserVerb::Modify { name, rights, password, password_file, host } => {
            let path = config(&host)?.users;
            existing(&read(&path)?, &path, &name)?;
            let is_new = password || password_file.is_some();
            let password = is_new.then(|| new_password(&name, password_file.as_deref())).transpose()?;
            let editor = UsersEditor::open(&path).map_err(failure)?;
            let old = existing(&editor.file().map_err(failure)?, &path, &name)?;
            let user =
                User { password: password.unwrap_or(old.password), rights: rights.unwrap_or(old.rights) };
            editor.save(&name, Some(&user), None).map_err(failure)?;
            note_admin(rights);
            print(&format!("changed user {name}\n"))
        }
        UserVerb::Remove { name, host } => {
            let path = config(&host)?.users;
            let editor = UsersEditor::open(&path).map_err(failure)?;
            // Invalid lines count, so that they can be removed.
            if !editor.file().map_err(failure)?.lines().any(|line| line.first_word() == name) {
                return Err(unknown(&path, &name));
            }
            editor.save(&name, None, None).map_err(failure)?;
            print(&format!("removed user {name}\n"))
        }
        UserVerb::List { list: flags, host } => list(&config(&host)?.users, &flags),
    }
}

fn note_admin(rights: Option<Rights>) {
    if rights == Some(Rights::Admin) {
        note(
            "note: a user of this file has at most the role of muster-web, by default operator; to administer from the \
             console, use gnt-user add NAME and gnt-grant add --user NAME --role admin",
        );
    }
}

fn failure(error: impl Error) -> Failure {
    Failure::Refused(error_chain(&error))
}

fn config(host: &WebFlags) -> Result<WebConfig, Failure> {
    WebConfig::load(host.config.as_deref()).map_err(failure)
}

/// Reads the users file, which counts as empty if it does not exist.
fn read(path: &Path) -> Result<UserFile, Failure> {
    match UserFile::read(path, USERS_BYTES_MAX) {
        Err(error) if error.is_missing() => UserFile::decode(path, Vec::new()).map_err(failure),
        file => file.map_err(failure),
    }
}

fn users(file: &UserFile) -> BTreeMap<String, User> {
    parse_users(file).0
}

fn existing(file: &UserFile, path: &Path, name: &str) -> Result<User, Failure> {
    users(file).remove(name).ok_or_else(|| unknown(path, name))
}

fn unknown(path: &Path, name: &str) -> Failure {
    Failure::Refused(format!("there is no user {name:?} in {}", path.display()))
}

/// Adds a user. Returns whether that created the file.
fn add(path: &Path, name: &str, rights: Rights, password_file: Option<&Path>) -> Result<bool, Failure> {
    let check_new = |file: &UserFile| match users(file).contains_key(name) {
        true => Err(Failure::Refused(format!("user {name} already exists; gnt-web user modify changes it"))),
        false => Ok(()),
    };
    // Before the prompt, and again under the lock, which must not be held while somebody types.
    check_new(&read(path)?)?;
    let user = User { password: new_password(name, password_file)?, rights };
    let editor = UsersEditor::open(path).map_err(failure)?;
    check_new(&editor.file().map_err(failure)?)?;
    let is_first = !editor.exists();
    let group =
        if rustix::process::geteuid().is_root() { group_id(c"muster-web").map_err(failure)? } else { None };
    editor.save(name, Some(&user), group).map_err(failure)?;
    Ok(is_first)
}

fn list(path: &Path, flags: &ListFlags) -> Result<(), Failure> {
    let selection = select(FIELDS, &["name", "rights", "scheme"], flags)?;
    let (users, errors) = parse_users(&read(path)?);
    errors.iter().for_each(|error| note(&format!("warning: {error}")));
    print(&selection.render(&users.into_iter().collect::<Vec<Row>>())?)
}

/// Reads a password from a file, or else from the terminal or standard input, and hashes it.
pub(super) fn new_password(name: &str, file: Option<&Path>) -> Result<Password, Failure> {
    let file = file.unwrap_or(Path::new("-"));
    let text = if file == Path::new("-") && io::stdin().is_terminal() {
        prompt(name)?
    } else {
        UserFile::read_or_stdin(file, CONFIG_BYTES_MAX).map_err(failure)?.text().to_owned()
    };
    let password = text.trim_end_matches('\n');
    let why = if password.is_empty() {
        "it is empty".to_owned()
    } else if password.len() > PASSWORD_BYTES_MAX {
        format!("it is longer than {PASSWORD_BYTES_MAX} bytes")
    } else if password.contains(char::is_control) {
        "it has several lines, or a control character".to_owned()
    } else if password.contains(char::REPLACEMENT_CHARACTER) {
        "it is not valid UTF-8".to_owned()
    } else {
        return Password::hash(password).map_err(failure);
    };
    Err(Failure::Refused(format!("cannot use the password for {name}: {why}")))
}

fn prompt(name: &str) -> Result<String, Failure> {
    let ask = |text: &str| {
        rpassword::prompt_password(text)
            .map_err(|error| Failure::Refused(format!("cannot read the password: {error}")))
    };
    let password = ask(&format!("Password for {name}: "))?;
    if ask("Repeat the password: ")? != password {
        return Err(Failure::Refused("the passwords differ; nothing was changed".to_owned()));
    }
    Ok(password)
}
