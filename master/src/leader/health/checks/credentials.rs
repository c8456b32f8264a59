//! Announces the end of the credentials that only a person can renew: client certificates, API tokens, and the server
//! certificates of web consoles. Each credential is a problem of its own, so that one does not hide the next.

use muster_core::{
    access::Token,
    hooks::timestamp,
    model::{Client, Cluster},
    verify::VerifyCode,
};
use muster_proto::{transport::leaf_expiry_ms, v1};

use super::findings::Findings;
use crate::{
    leader::state::LeaderState,
    nodes::certificates::{DAY_MS, Lapse, lapse},
};

const NOTICE_MS_MAX: u64 = 30 * DAY_MS;
/// A token with a shorter life is meant to end.
const TOKEN_LIFETIME_MS_MIN: u64 = 14 * DAY_MS;
/// A token counts as in use for this long. It covers a program that runs once a quarter.
const TOKEN_IDLE_MS_MAX: u64 = 100 * DAY_MS;
/// By then, the failing program has been noticed or is not missed.
const TOKEN_EXPIRED_MS_MAX: u64 = 7 * DAY_MS;

pub(super) fn credential_findings(
    term: &LeaderState,
    cluster: &Cluster,
    now_ms: u64,
    findings: &mut Findings,
) {
    for client in cluster.clients.values() {
        client_findings(client, now_ms, findings);
    }
    for (hash, token) in cluster.access.tokens.iter() {
        let is_enabled = cluster.access.users.get(&token.user).is_some_and(|user| !user.disabled);
        if token.is_suspended() {
            suspension_findings(token, now_ms, findings);
        } else if is_enabled && let Some(used_ms) = term.problems.token_use.last_ms(hash) {
            token_findings(token, used_ms, now_ms, findings);
        }
    }
    for (server, dates) in term.problems.consoles.reported() {
        console_findings(&server, dates, now_ms, findings);
    }
}

/// Whether the last 30 days have begun, or the last quarter of a short life. ACME clients renew before that.
fn is_ending(begin_ms: u64, end_ms: u64, now_ms: u64) -> bool {
    let notice_ms = NOTICE_MS_MAX.min(end_ms.saturating_sub(begin_ms) / 4);
    now_ms >= end_ms.saturating_sub(notice_ms)
}

fn expiry(end_ms: u64, now_ms: u64) -> String {
    format!("{} at {}", if now_ms < end_ms { "expires" } else { "expired" }, timestamp(end_ms))
}

fn client_findings(client: &Client, now_ms: u64, findings: &mut Findings) {
    let end_ms = leaf_expiry_ms(client.created_ms);
    if !is_ending(client.created_ms, end_ms, now_ms) {
        return;
    }
    let (kind, last_step) =
        if client.is_gateway { ("gateway", ", then restart the gateway") } else { ("client", "") };
    let text = format!(
        "its {kind} certificate {}; run gnt-cluster client-cert revoke {} and sign a new one{last_step}",
        expiry(end_ms, now_ms),
        client.name
    );
    findings.warning("client", &client.name, VerifyCode::ClientCertificate, text);
    // All users of a gateway are locked out with it.
    findings.last().error = client.is_gateway && now_ms >= end_ms;
}

fn token_findings(token: &Token, used_ms: u64, now_ms: u64, findings: &mut Findings) {
    let Token { user, name, created_ms, expires_ms, .. } = token;
    let is_short_lived = expires_ms.saturating_sub(*created_ms) < TOKEN_LIFETIME_MS_MIN;
    let is_idle = now_ms.saturating_sub(used_ms) > TOKEN_IDLE_MS_MAX;
    let is_long_expired = now_ms.saturating_sub(*expires_ms) > TOKEN_EXPIRED_MS_MAX;
    if is_short_lived || is_idle || is_long_expired || !is_ending(*created_ms, *expires_ms, now_ms) {
        return;
    }
    let text = format!(
        "is in use and {}; give its program a new token, then run gnt-token remove {user} {name}",
        expiry(*expires_ms, now_ms)
    );
    findings.warning("token", format!("{user}/{name}"), VerifyCode::Token, text);
}

fn suspension_findings(token: &Token, now_ms: u64, findings: &mut Findings) {
    let Token { user, name, expires_ms, .. } = token;
    if now_ms < *expires_ms {
        let text =
            format!("is suspended; run gnt-token remove {user} {name}, or gnt-token resume {user} {name}");
        findings.warning("token", token.full_name(), VerifyCode::Token, text);
    }
}

fn console_findings(server: &str, dates: v1::CertificateDates, now_ms: u64, findings: &mut Findings) {
    let lapse = lapse(dates, now_ms);
    let state = if lapse == Some(Lapse::NotValidYet) {
        format!("is not valid until {}", timestamp(dates.not_before_ms))
    } else if is_ending(dates.not_before_ms, dates.not_after_ms, now_ms) {
        expiry(dates.not_after_ms, now_ms)
    } else {
        return;
    };
    let text = format!(
        "its server certificate {state}; replace cert.pem and key.pem in its state_dir and reload muster-web, or remove both \
         and restart it for a self-signed one"
    );
    findings.warning("console", server, VerifyCode::WebCertificate, text);
    findings.last().error = lapse.is_some();
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;

    use super::*;

    #[test]
    fn only_a_lasting_token_in_use_is_announced() {
        let example = examples::with_team().access.tokens.values().next().unwrap().clone();
        for (lifetime_days, used_day, day, count) in [
            (90, 0, 67, 0),
            (90, 0, 68, 1),
            (90, 89, 97, 1),
            (90, 89, 98, 0),
            (365, 330, 334, 0),
            (365, 330, 335, 1),
            (365, 200, 335, 0),
            (13, 12, 12, 0),
        ] {
            let token = Token { created_ms: 0, expires_ms: lifetime_days * DAY_MS, ..example.clone() };
            let mut findings = Findings::default();
            token_findings(&token, used_day * DAY_MS, day * DAY_MS, &mut findings);
            assert_eq!(findings.all.len(), count, "{lifetime_days} days, used on day {used_day}, day {day}");
        }
    }

    #[test]
    fn a_consoles_certificate_is_a_warning_before_it_is_an_error() {
        let dates = v1::CertificateDates { not_before_ms: 10 * DAY_MS, not_after_ms: 100 * DAY_MS };
        for (day, is_error) in [(9, Some(true)), (10, None), (71, None), (78, Some(false)), (101, Some(true))]
        {
            let mut findings = Findings::default();
            console_findings("web:5080", dates, day * DAY_MS, &mut findings);
            assert_eq!(findings.all.first().map(|it| it.error), is_error, "day {day}");
        }
    }
}
