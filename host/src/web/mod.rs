//! The files of `muster-web` that `gnt-web` also reads and writes: `web.toml` and the users file.

mod config;
mod edit;
mod password;
mod token;
mod users;

pub use self::{
    config::{CONFIG_FILE, WebConfig},
    edit::{UsersEditor, replace_user},
    password::{PASSWORD_BYTES_MAX, Password, REALM, check_argon2},
    token::{SESSION_PREFIX, TOKEN_PREFIX, new_session, new_token, random_bytes, secret_hash},
    users::{Rights, USERS_BYTES_MAX, User, check_user_name, parse_users},
};
