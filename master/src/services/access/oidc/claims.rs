//! A user's name and groups, from the claims of the ID token and the UserInfo response.

use openidconnect::{
    AdditionalClaims, UserInfoClaims,
    core::{CoreGenderClaim, CoreJweContentEncryptionAlgorithm, CoreJwsSigningAlgorithm},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The claims that the standard does not define.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CustomClaims {
    #[serde(flatten)]
    claims: Map<String, Value>,
}

impl AdditionalClaims for CustomClaims {}

pub(super) type IdToken = openidconnect::IdToken<
    CustomClaims,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJwsSigningAlgorithm,
>;
pub(super) type UserInfo = UserInfoClaims<CustomClaims, CoreGenderClaim>;

/// Returns the first source that has a claim, and its value. A name with dots can also be a path.
pub(super) fn find<'a>(sources: &'a [Value], claim: &str) -> Option<(&'a Value, &'a Value)> {
    sources.iter().find_map(|source| {
        let value =
            source.get(claim).or_else(|| claim.split('.').try_fold(source, |value, key| value.get(key)))?;
        (!value.is_null()).then_some((source, value))
    })
}

pub(super) fn identity(
    sources: &[Value],
    name_claim: &str,
    groups_claim: &str,
) -> Result<(String, Vec<String>), String> {
    let Some((source, Value::String(name))) = find(sources, name_claim) else {
        return Err(format!(
            "the identity provider sent no text in the claim {name_claim}; check the scopes"
        ));
    };
    if name_claim == "email" && source["email_verified"] != true {
        return Err("the identity provider has not verified the email address".to_owned());
    }
    let groups = match find(sources, groups_claim) {
        None => Vec::new(),
        Some((_, Value::String(group))) => vec![group.clone()],
        Some((_, groups)) => Vec::deserialize(groups)
            .map_err(|_| format!("the claim {groups_claim} is not a list of names"))?,
    };
    Ok((name.clone(), groups))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_are_a_list_a_name_or_absent() {
        let sources =
            [json!({ "sub": "ann", "a.b": "x", "realm": { "roles": ["y", "z"] } }), json!({ "ids": [1] })];
        let groups = |claim| identity(&sources, "sub", claim).map(|(_, groups)| groups.join(" "));
        assert_eq!(["a.b", "realm.roles", "absent"].map(|claim| groups(claim).unwrap()), ["x", "y z", ""]);
        assert!(groups("ids").is_err() && identity(&sources, "realm", "absent").is_err());
    }

    #[test]
    fn an_email_address_must_be_verified_by_its_own_source() {
        let sources = [
            json!({ "email": "a@example.org" }),
            json!({ "email": "b@example.org", "email_verified": true }),
        ];
        assert!(identity(&sources, "email", "groups").is_err());
        assert_eq!(identity(&sources[1..], "email", "groups").unwrap().0, "b@example.org");
    }
}
