//! Decides whether two callers are two people, for approvals (hook rule G4).

use super::{Access, Caller, CallerKind, Subject};

impl Caller {
    /// Returns the person behind it: a token's user, or the login user behind `sudo`. Equal names of different kinds are
    /// one person.
    fn person(&self) -> String {
        if self.kind != CallerKind::Token && !self.login_user.is_empty() {
            return self.login_user.clone();
        }
        self.owner().name
    }

    pub fn is_same_person(&self, other: &Caller) -> bool {
        self.person() == other.person()
    }

    fn is_subject(&self, subject: &Subject) -> bool {
        *subject == self.subject() || *subject == self.owner() || subject.name == self.person()
    }
}

impl Access {
    fn creator(&self, caller: &Caller) -> Option<&Subject> {
        self.token_named(&caller.name).filter(|_| caller.kind == CallerKind::Token)?.creator.as_ref()
    }

    /// Whether the first caller is an admin of the project whose own user the second is.
    fn administers(&self, admin: &Caller, caller: &Caller) -> bool {
        let owner = caller.owner();
        let user = self.user(&owner.name).filter(|_| owner.kind == CallerKind::Password);
        user.and_then(|it| it.project)
            .is_some_and(|project| self.rights_of(admin).administered.contains(&project))
    }

    /// Returns the admin of a project who has made a token for one of its users.
    fn puppeteer(&self, caller: &Caller) -> Option<&Subject> {
        let creator = self.creator(caller)?;
        let stored = self
            .user(&creator.name)
            .filter(|_| creator.kind == CallerKind::Password)
            .and_then(|it| it.caller());
        // The groups of other kinds are not known, but only an admin makes another user's token.
        let is_project_admin = match stored {
            Some(admin) => self.administers(&admin, caller),
            None => {
                creator.kind == CallerKind::Oidc
                    && self.user(&caller.owner().name).is_some_and(|it| it.project.is_some())
            }
        };
        is_project_admin.then_some(creator)
    }

    /// Returns why one person may control both the submitter of a job and its approver, although their names differ.
    pub fn why_dependent(&self, approver: &Caller, submitter: &Caller) -> Option<String> {
        let (approving, submitting) = (approver.subject(), submitter.subject());
        if approver.is_same_person(submitter) {
            return None;
        }
        if self.creator(approver).is_some_and(|creator| submitter.is_subject(creator)) {
            return Some(format!("{approving} was made by the job's submitter, {submitting}"));
        }
        if self.administers(submitter, approver) {
            return Some(format!("{approving} is managed by the job's submitter, {submitting}"));
        }
        let creator = self.puppeteer(submitter)?;
        let is_both = approver.is_subject(creator) || self.creator(approver) == Some(creator);
        is_both.then(|| {
            format!(
                "{creator} has made the token {} that submitted the job, and controls {approving} too",
                submitter.name
            )
        })
    }
}
