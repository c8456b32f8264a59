//! Logins through gateways. The master checks each proof itself, so a gateway cannot claim a user who gave it none.

use std::sync::Arc;

use muster_core::access::{Access, Caller, CallerKind, OidcIdentity, OidcProvider, Subject, User};
use muster_host::web::Password;
use muster_proto::v1::{self, login_request::Proof, login_service_server::LoginService};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::{
    access::{ClientRequest, oidc},
    permits::in_turn,
};
use crate::leader::{failed_logins::Evidence, sessions::LIFETIME_MS, state::LeaderState};

/// The groups that a refusal names.
const GROUPS_SHOWN: usize = 10;
/// Concurrent Argon2 computations. Each takes a processor from the jobs.
static HASHES: Semaphore = Semaphore::const_new(1);

type Answer<T> = Result<Response<T>, Status>;

pub(super) struct Logins(pub(super) Arc<LeaderState>);

fn provider(access: &Access) -> Result<&(Arc<OidcProvider>, Uuid), Status> {
    access.oidc.as_ref().ok_or_else(|| Status::failed_precondition("single sign-on is not configured"))
}

/// Refuses a sender that is no gateway. Until a user is known, the audit trail gets only the browser's address.
fn gateway<T>(request: &Request<T>) -> Result<Arc<ClientRequest>, Status> {
    let call = ClientRequest::of(request)?;
    let address = call.user_of_gateway(Caller::new(CallerKind::Password, ""))?.address;
    call.audit(|it| (it.caller, it.address) = (None, address));
    Ok(call)
}

async fn by_password<'a>(
    call: &ClientRequest,
    access: &'a Access,
    proof: v1::PasswordProof,
) -> Result<&'a User, Status> {
    let wrong = || Status::unauthenticated("wrong username or password");
    // An unknown name is not recorded: it may be a password in the wrong field.
    let user = access.user(&proof.name).ok_or_else(wrong)?;
    call.audit(|it| it.target.clone_from(&proof.name));
    let hash = user.password_hash.clone().filter(|_| !user.disabled).ok_or_else(wrong)?;
    let verify = move || Password::Argon2(hash.0).verify(&proof.name, &proof.password);
    let is_right = in_turn(&HASHES, async { spawn_blocking(verify).await }).await?;
    is_right.unwrap_or(false).then_some(user).ok_or_else(wrong)
}

async fn by_oidc(
    access: &Access,
    proof: v1::OidcProof,
    evidence: &mut Evidence,
) -> Result<(Caller, Uuid), Status> {
    let (provider, stamp) = provider(access)?;
    let OidcIdentity { name, groups } = oidc::verify(provider, proof, evidence).await?;
    Ok((Caller { groups, ..Caller::new(CallerKind::Oidc, name) }, *stamp))
}

/// Refuses a user of the provider, and names the groups as grants must spell them.
fn without_role(user: &Caller) -> Status {
    let mut groups =
        Vec::from_iter(user.groups.iter().take(GROUPS_SHOWN).map(|it| format!("'oidc:{it:.80}'")));
    groups.extend(
        (user.groups.len() > GROUPS_SHOWN).then(|| format!("and {} more", user.groups.len() - GROUPS_SHOWN)),
    );
    let groups =
        if groups.is_empty() { "no groups".to_owned() } else { format!("the groups {}", groups.join(", ")) };
    Status::unauthenticated(format!(
        "{} has no role in this cluster: ask an admin for a grant. The identity provider named {groups}",
        user.subject()
    ))
}

impl Logins {
    /// Keeps a failed login by single sign-on for the admins.
    fn failed(&self, refusal: Status, evidence: Evidence) -> Status {
        self.0.failed_logins.record(refusal.message(), evidence);
        refusal
    }

    /// Asks a user whose password is right for a second factor.
    async fn challenge(
        &self,
        call: &ClientRequest,
        user: &User,
        proof: &v1::PasswordProof,
    ) -> Answer<v1::LoginResponse> {
        let (handle, factors) = (&self.0.handle, &self.0.sessions.factors);
        if !proof.accepts_challenge {
            return Err(Status::unauthenticated(format!(
                "{} logs in with a second factor: use an API token here",
                user.name
            )));
        }
        let cluster = handle.cluster()?;
        let challenge = Some(factors.challenge(handle, &cluster, user, proof).await?);
        call.audit(|it| "LoginChallenge".clone_into(&mut it.action));
        Ok(Response::new(v1::LoginResponse { challenge, ..v1::LoginResponse::default() }))
    }

    /// Checks the second step of a login, and returns its user and any new recovery codes.
    async fn by_code(
        &self,
        call: &ClientRequest,
        proof: &v1::CodeProof,
    ) -> Result<(User, Vec<String>), Status> {
        let (handle, sessions) = (&self.0.handle, &self.0.sessions);
        call.audit(|it| it.target = sessions.factors.user_of(&proof.ticket).unwrap_or_default());
        let proved = sessions.factors.answer(handle, proof).await?;
        if !proved.recovery_codes.is_empty() {
            call.audit(|it| "with a new second factor".clone_into(&mut it.detail));
            let subject = Subject { kind: CallerKind::Password, name: proved.user.name.to_string() };
            sessions.end_all(handle, &subject).await?;
        }
        Ok((proved.user, proved.recovery_codes))
    }
}

impl LoginService for Logins {
    async fn get_login_methods(&self, _: Request<v1::GetLoginMethodsRequest>) -> Answer<v1::LoginMethods> {
        let oidc_issuer =
            self.0.handle.view.cluster().and_then(|it| Some(it.access.oidc.as_ref()?.0.issuer.clone()));
        Ok(Response::new(v1::LoginMethods { oidc_issuer }))
    }

    async fn begin_oidc_login(
        &self,
        request: Request<v1::BeginOidcLoginRequest>,
    ) -> Answer<v1::BeginOidcLoginResponse> {
        gateway(&request)?;
        let cluster = self.0.handle.cluster()?;
        oidc::begin(&provider(&cluster.access)?.0, &request.get_ref().redirect_uri).await.map(Response::new)
    }

    async fn login(&self, request: Request<v1::LoginRequest>) -> Answer<v1::LoginResponse> {
        let call = gateway(&request)?;
        let access = self.0.handle.view.cluster().map(|it| it.access.clone()).unwrap_or_default();
        let mut evidence = Evidence::default();
        let (proof, mut recovery_codes) = (request.into_inner().proof, Vec::new());
        let has_factor = matches!(proof, Some(Proof::Code(_)));
        let stored = |user: &User| {
            user.caller()
                .map(|caller| (caller, user.stamp))
                .ok_or_else(|| Status::unauthenticated("the user is disabled"))
        };
        let (user, stamp) = match proof {
            Some(Proof::Password(proof)) => {
                let user = by_password(&call, &access, proof.clone()).await?;
                if proof.enrols || self.0.sessions.factors.is_needed(&access, user) {
                    return self.challenge(&call, user, &proof).await;
                }
                stored(user)?
            }
            Some(Proof::Code(proof)) => {
                let (user, codes) = self.by_code(&call, &proof).await?;
                recovery_codes = codes;
                stored(&user)?
            }
            Some(Proof::Oidc(proof)) => match by_oidc(&access, proof, &mut evidence).await {
                Ok(identified) => identified,
                Err(refusal) => return Err(self.failed(refusal, evidence)),
            },
            None => return Err(Status::invalid_argument("proof is missing")),
        };
        let user = call.user_of_gateway(Caller { role: access.rights_of(&user).highest(), ..user })?;
        call.audit(|it| (it.target, it.caller) = (user.name.clone(), Some(user.clone())));
        // Anybody may have an account with the provider, and must not push out others' sessions.
        if user.role.is_none() && user.kind == CallerKind::Oidc {
            return Err(self.failed(without_role(&user), evidence));
        }
        let session = self.0.sessions.begin(&self.0.handle, &user, stamp, has_factor).await?;
        Ok(Response::new(v1::LoginResponse {
            session,
            lifetime_ms: LIFETIME_MS,
            caller: Some((&user).into()),
            challenge: None,
            recovery_codes,
        }))
    }

    async fn report_login(
        &self,
        request: Request<v1::ReportLoginRequest>,
    ) -> Answer<v1::ReportLoginResponse> {
        let call = gateway(&request)?;
        let v1::ReportLoginRequest { name, failed, is_logout } = request.into_inner();
        if !Subject::is_name(&name) {
            return Err(Status::invalid_argument("name is not one line of 1 to 255 bytes"));
        }
        let user = call.user_of_gateway(Caller::new(CallerKind::Password, &name))?;
        call.audit(|it| {
            (it.target, it.detail) = (name, format!("in the users file of {}", user.gateway));
            it.action = if is_logout { "Logout" } else { "Login" }.to_owned();
            match failed {
                true => it.result = "refused".to_owned(),
                false => it.caller = Some(user),
            }
        });
        Ok(Response::new(v1::ReportLoginResponse {}))
    }

    async fn report_certificate(
        &self,
        request: Request<v1::ReportCertificateRequest>,
    ) -> Answer<v1::ReportCertificateResponse> {
        gateway(&request)?;
        let v1::ReportCertificateRequest { server, not_before_ms, not_after_ms } = request.into_inner();
        if !Subject::is_name(&server) {
            return Err(Status::invalid_argument("server is not one line of 1 to 255 bytes"));
        }
        self.0.problems.consoles.report(server, v1::CertificateDates { not_before_ms, not_after_ms })?;
        Ok(Response::new(v1::ReportCertificateResponse {}))
    }
}
