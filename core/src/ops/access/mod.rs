//! Operations on projects, grants, users and tokens.

mod common;
pub(super) mod external_user_remove;
pub(super) mod grant_add;
pub(super) mod grant_remove;
pub(super) mod login_policy_set;
pub(super) mod oidc_set;
pub(super) mod project_add;
pub(super) mod project_modify;
pub(super) mod project_remove;
pub(super) mod project_settings;
pub(super) mod token_add;
pub(super) mod token_remove;
pub(super) mod token_resume;
pub(super) mod user_add;
pub(super) mod user_modify;
pub(super) mod user_remove;

pub(super) use common::scope;
