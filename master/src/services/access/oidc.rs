//! Logins by OpenID Connect: the authorization code flow with PKCE. The provider's metadata and keys are fetched for each
//! step, so a change of master or of the provider's keys needs no handling.

mod claims;
mod transport;

use std::{error::Error, time::Duration};

use muster_core::access::OidcProvider;
use muster_host::{error_chain, hex_of};
use muster_proto::v1;
use openidconnect::{
    AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet,
    EndpointSet, IssuerUrl, Nonce, OAuth2TokenResponse, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    RequestTokenError, Scope, TokenResponse,
    core::{
        CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreProviderMetadata, CoreTokenResponse,
    },
};
use sha2::{Digest, Sha256};
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};
use tonic::Status;

use self::{
    claims::{IdToken, UserInfo},
    transport::Transport,
};

/// Concurrent exchanges with the provider. Anybody can cause one, and each takes a thread.
static EXCHANGES: Semaphore = Semaphore::const_new(8);
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
/// Errors quote the provider, and go to the audit trail.
const CAUSE_CHARS_MAX: usize = 300;

type Client = CoreClient<
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

/// Returns the provider's login URL, and the secrets that bind the login to one browser.
pub(crate) async fn begin(
    provider: &OidcProvider,
    redirect_uri: &str,
) -> Result<v1::BeginOidcLoginResponse, Status> {
    with_provider(provider, redirect_uri.to_owned(), |provider, client, _| {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = Nonce::new_random().secret().clone();
        let public = public_nonce(&nonce);
        let (url, state, _) = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, CsrfToken::new_random, || public)
            .add_scopes(provider.scopes.iter().filter(|scope| *scope != "openid").cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        Ok(v1::BeginOidcLoginResponse {
            url: url.into(),
            state: state.into_secret(),
            nonce,
            pkce_verifier: verifier.into_secret(),
        })
    })
    .await
}

/// Redeems an authorization code, and returns the name and the groups of its user.
pub(crate) async fn verify(
    provider: &OidcProvider,
    proof: v1::OidcProof,
) -> Result<(String, Vec<String>), Status> {
    with_provider(provider, proof.redirect_uri.clone(), move |provider, client, transport| {
        let tokens = redeem(client, transport, &proof)?;
        // Parsed again, because the client's own type drops the claims that it does not know.
        let token = tokens.id_token().and_then(|token| token.to_string().parse::<IdToken>().ok());
        let token = token.ok_or_else(|| Status::unauthenticated("the identity provider sent no ID token"))?;
        let verified = token.claims(&client.id_token_verifier(), &public_nonce(&proof.nonce));
        let verified = verified.map_err(|error| {
            Status::unauthenticated(format!("the ID token is refused: {}", cause(&error)))
        })?;
        let mut sources = vec![serde_json::to_value(verified).map_err(unusable)?];
        if [&provider.name_claim, &provider.groups_claim]
            .iter()
            .any(|it| claims::find(&sources, it).is_none())
            && let Ok(request) =
                client.user_info(tokens.access_token().clone(), Some(verified.subject().clone()))
        {
            let info: UserInfo = request.request(transport).map_err(unusable)?;
            sources.push(serde_json::to_value(info).map_err(unusable)?);
        }
        claims::identity(&sources, &provider.name_claim, &provider.groups_claim)
            .map_err(Status::unauthenticated)
    })
    .await
}

/// Derives the nonce for the URL, so that reading the URL is not enough to complete the login.
fn public_nonce(secret: &str) -> Nonce {
    Nonce::new(hex_of(&Sha256::digest(secret)))
}

/// Discovers the provider, and runs a blocking exchange with it.
async fn with_provider<T: Send + 'static>(
    provider: &OidcProvider,
    redirect_uri: String,
    exchange: impl FnOnce(&OidcProvider, &Client, &Transport) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let redirect = RedirectUrl::new(redirect_uri)
        .map_err(|error| Status::invalid_argument(format!("the redirect URI is not valid: {error}")))?;
    let Ok(Ok(permit)) = timeout(TURN_TIMEOUT, EXCHANGES.acquire()).await else {
        return Err(Status::failed_precondition("too many logins wait for the identity provider; try again"));
    };
    let provider = provider.clone();
    let task = spawn_blocking(move || {
        let _permit = permit;
        let transport = Transport::new(&provider.issuer, provider.ca_pem.as_deref()).map_err(unusable)?;
        exchange(&provider, &discover(&provider, &transport)?.set_redirect_uri(redirect), &transport)
    });
    task.await.map_err(unusable)?
}

fn discover(provider: &OidcProvider, transport: &Transport) -> Result<Client, Status> {
    let issuer = IssuerUrl::new(provider.issuer.clone()).map_err(unusable)?;
    let metadata = CoreProviderMetadata::discover(&issuer, transport).map_err(unusable)?;
    transport.check_url(metadata.authorization_endpoint()).map_err(unusable)?;
    let methods = metadata.token_endpoint_auth_methods_supported();
    let takes_basic =
        methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
    let secret = provider.client_secret.clone().map(ClientSecret::new);
    Ok(CoreClient::from_provider_metadata(metadata, ClientId::new(provider.client_id.clone()), secret)
        .set_auth_type(if takes_basic { AuthType::BasicAuth } else { AuthType::RequestBody }))
}

fn redeem(
    client: &Client,
    transport: &Transport,
    proof: &v1::OidcProof,
) -> Result<CoreTokenResponse, Status> {
    let request = client.exchange_code(AuthorizationCode::new(proof.code.clone())).map_err(unusable)?;
    let request = request.set_pkce_verifier(PkceCodeVerifier::new(proof.pkce_verifier.clone()));
    // Neither the provider's description nor the parser's message is repeated: they can quote the code or a token.
    request.request(transport).map_err(|error| match error {
        RequestTokenError::ServerResponse(response) => Status::unauthenticated(format!(
            "the identity provider refused the authorization code: {:.40}",
            response.error().as_ref()
        )),
        RequestTokenError::Request(error) => unusable(error),
        RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
            Status::failed_precondition("cannot use the identity provider: its token response is not valid")
        }
    })
}

/// Reports a fault of the provider. `UNAVAILABLE` would make clients look for another master.
fn unusable(error: impl Error + 'static) -> Status {
    Status::failed_precondition(format!("cannot use the identity provider: {}", cause(&error)))
}

fn cause(error: &(dyn Error + 'static)) -> String {
    error_chain(error).chars().take(CAUSE_CHARS_MAX).collect()
}
