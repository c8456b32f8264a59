//! Browser login sessions, identified by the secret in a cookie. Those of the users file are kept here; the cluster
//! stores all others.

use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use http::{HeaderMap, StatusCode, header};
use muster_host::{hex_of, lock, web::SESSION_PREFIX};
use muster_proto::{transport::crypto_provider, v1::LoginResponse};

use crate::{
    answer::Refusal,
    auth::{Credential, is_secret},
    login::Logins,
    users::Stamp,
};

/// With this prefix browsers take it from this server alone, and only over TLS.
const COOKIE: &str = "__Host-muster";
/// Then the password is asked for again.
const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// Sessions of one user; the oldest gives way.
const USER_SESSIONS_MAX: usize = 20;
const SECRET_BYTES: usize = 32;

/// The active sessions, by secret.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<HashMap<String, Session>>);

struct Session {
    user: String,
    stamp: Stamp,
    began: Instant,
}

impl Sessions {
    /// Begins a session; gives the cookie for it.
    pub(crate) fn begin(&self, user: &str, stamp: Stamp) -> Result<String, Refusal> {
        let secret = secret()?;
        let mut sessions = lock(&self.0);
        sessions.retain(|_, session| session.began.elapsed() < LIFETIME);
        let own = || sessions.iter().filter(|(_, session)| session.user == user);
        if own().count() >= USER_SESSIONS_MAX
            && let Some(oldest) = own().min_by_key(|(_, session)| session.began).map(|(key, _)| key.clone())
        {
            sessions.remove(&oldest);
        }
        let session = Session { user: user.to_owned(), stamp, began: Instant::now() };
        sessions.insert(secret.clone(), session);
        Ok(cookie(COOKIE, &secret, LIFETIME))
    }

    /// Returns the credential of a request's cookie. A session of the cluster is still to be checked by the master.
    pub(crate) fn person(&self, headers: &HeaderMap, logins: &Logins) -> Result<Option<Credential>, Refusal> {
        let Some(secret) = cookie_in(headers, COOKIE) else { return Ok(None) };
        if is_secret(secret, SESSION_PREFIX) {
            return Ok(Some(Credential::Secret(secret.to_owned())));
        }
        let known = {
            let sessions = lock(&self.0);
            let session = sessions.get(secret).filter(|session| session.began.elapsed() < LIFETIME);
            session.map(|session| (session.user.clone(), session.stamp))
        };
        let Some((name, stamp)) = known else { return Ok(None) };
        Ok(logins.role_since(&name, stamp)?.map(|role| Credential::File { name, role }))
    }

    /// Ends a session; gives the cookie that takes the place of its own.
    pub(crate) fn end(&self, headers: &HeaderMap) -> String {
        if let Some(secret) = cookie_in(headers, COOKIE) {
            lock(&self.0).remove(secret);
        }
        cookie(COOKIE, "", Duration::ZERO)
    }
}

/// Other sites' pages can't send it with what changes something.
pub(super) fn cookie(name: &str, secret: &str, lifetime: Duration) -> String {
    format!("{name}={secret}; Path=/; Max-Age={}; Secure; HttpOnly; SameSite=Lax", lifetime.as_secs())
}

/// Returns the cookie for a session that the cluster stores.
pub(super) fn cluster_cookie(login: &LoginResponse) -> String {
    cookie(COOKIE, &login.session, Duration::from_millis(login.lifetime_ms))
}

pub(super) fn cookie_in<'a>(headers: &'a HeaderMap, wanted: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
    let mut pairs =
        cookies.flat_map(|cookies| cookies.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, _)| *name == wanted).map(|(_, secret)| secret)
}

/// Whether a request that changes something was sent by a page of this server. Every browser says where such a request comes from.
pub(crate) fn is_from_here(headers: &HeaderMap) -> bool {
    if let Some(site) = headers.get("sec-fetch-site") {
        return site == "same-origin";
    }
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let origin = text(header::ORIGIN).and_then(|origin| origin.strip_prefix("https://"));
    origin.is_some() && origin == text(header::HOST)
}

/// Whether a link of another site led here.
pub(crate) fn is_from_elsewhere(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site == "cross-site" || site == "same-site")
}

/// A text that nobody can guess.
pub(crate) fn secret() -> Result<String, Refusal> {
    let mut secret = [0; SECRET_BYTES];
    let no_secret =
        |_| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "cannot get random bytes from the system");
    crypto_provider().secure_random.fill(&mut secret).map_err(no_secret)?;
    Ok(hex_of(&secret))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;
    use muster_proto::transport::Role;

    use super::*;
    use crate::users::Users;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| ((*name).parse().unwrap(), HeaderValue::from_str(value).unwrap()))
            .collect()
    }

    #[tokio::test]
    async fn a_session_ends_with_its_user_his_password_or_his_wish() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("users");
        let logins = || Logins::new(Users::new(file.clone()));
        std::fs::write(&file, "alice one write\n").unwrap();
        let (sessions, now) = (Sessions::default(), logins());
        let begin = async || {
            let (_, stamp) = now.login("192.0.2.1".parse().unwrap(), "alice", "one", || ()).await.unwrap();
            let cookie = sessions.begin("alice", stamp).unwrap();
            headers(&[("cookie", &format!("other=1; {}", cookie.split(';').next().unwrap()))])
        };
        let cookies = begin().await;
        let role = |logins: Logins| match sessions.person(&cookies, &logins).unwrap()? {
            Credential::File { role, .. } => Some(role),
            Credential::Secret(_) => None,
        };
        assert_eq!(role(logins()), Some(Role::Operator));
        for (users, left) in [("alice one read", Some(Role::Reader)), ("alice two write", None), ("", None)] {
            std::fs::write(&file, users).unwrap();
            assert_eq!(role(logins()), left, "{users}");
        }
        std::fs::write(&file, "alice one write\n").unwrap();
        assert!(sessions.end(&cookies).contains("Max-Age=0"));
        assert_eq!(role(logins()), None);
        assert!(sessions.person(&headers(&[("cookie", "__Host-muster=")]), &logins()).unwrap().is_none());
        for _ in 0..=USER_SESSIONS_MAX {
            begin().await;
        }
        assert_eq!(lock(&sessions.0).len(), USER_SESSIONS_MAX);
    }

    #[test]
    fn a_request_of_another_site_is_told_from_an_own_one() {
        for (sent, is_own) in [
            (&[("sec-fetch-site", "same-origin")][..], true),
            (
                &[("sec-fetch-site", "same-site"), ("origin", "https://here:5080"), ("host", "here:5080")],
                false,
            ),
            (&[("sec-fetch-site", "cross-site")], false),
            (&[("origin", "https://here:5080"), ("host", "here:5080")], true),
            (&[("origin", "https://here"), ("host", "here:5080")], false),
            (&[("origin", "null"), ("host", "here:5080")], false),
            (&[("host", "here:5080")], false),
            (&[], false),
        ] {
            assert_eq!(is_from_here(&headers(sent)), is_own, "{sent:?}");
        }
    }
}
