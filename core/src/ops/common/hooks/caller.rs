//! Hook variables of the caller and the project (hook rule E7).

use crate::{access::Caller, hooks::Env};

const CALLER_VARIABLES: [&str; 7] = [
    "CALLER_ADDRESS",
    "CALLER_GATEWAY",
    "CALLER_GROUPS",
    "CALLER_KIND",
    "CALLER_LOGIN_USER",
    "CALLER_NAME",
    "CALLER_ROLE",
];

/// Builds the variables. A job from before 0.3.0 has no caller, and gets empty ones so that `set -u` is safe.
pub(super) fn env(caller: Option<&Caller>, project: Option<&str>) -> Env {
    let unknown = || CALLER_VARIABLES.iter().fold(Env::new(), |env, name| env.set(name, ""));
    caller.map_or_else(unknown, Caller::env).set("PROJECT", project.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn e7_a_job_without_a_caller_has_the_same_variables_empty() {
        let (known, unknown) = (env(Some(&Caller::example()), Some("shop")), env(None, None));
        assert_eq!(known.get("PROJECT"), Some("shop"));
        assert_eq!(Vec::from_iter(unknown.iter()), Vec::from_iter(known.iter().map(|(name, _)| (name, ""))));
    }
}
