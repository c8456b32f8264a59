//! The page on which a person approves or rejects a job. It does not update itself, so that the form names the effects that it
//! shows.

use maud::{Html, html};
use muster_client::words::text::visible_line;
use muster_proto::v1::{Approval, Job};

use crate::{
    answer::Refusal,
    console::{
        request::PageRequest,
        ui::{Page, Tab, link, moment, words::job_title},
    },
};

pub(super) async fn page(visit: &PageRequest, id: &str) -> Result<Page, Refusal> {
    let job = visit.data.job(id).await?;
    let content = html! {
        h1 { "Approve job " (job.id) ": " (job_title(&Job { dry_run: false, ..job.clone() })) }
        @if let Some(approval) = &job.approval { (form(visit, &job, approval)) } @else {
            p { "Job " (link("jobs", &job.id.to_string())) " is not waiting for an approval." }
        }
    };
    Ok(Page::still(format!("Approve job {id}"), Tab::JOBS, content))
}

fn form(visit: &PageRequest, job: &Job, approval: &Approval) -> Html {
    html! {
        form .card method="post" action={ "/console/jobs/" (job.id) "/approval" } {
            p {
                "Submitted by " b { (visible_line(&job.user)) }
                @if !job.reason.is_empty() { ": " (visible_line(&job.reason)) }
            }
            (requests(approval))
            h2 { "Effects" }
            ul { @for effect in &approval.effects { li { (visible_line(effect)) } } }
            p .more {
                "An approval counts only for these effects. Without a decision, the job fails at "
                (moment(approval.deadline_ms)) " (UTC)."
            }
            input type="hidden" name="digest" value=(approval.digest);
            label { "Reason" input name="reason" required maxlength="1024"; small { "Stored with the job and in the audit trail" } }
            div .actions {
                @if visit.within(&job.project).may_change() {
                    button name="approve" value="yes" { "Approve" }
                    button .danger { "Reject" }
                }
                a .button href={ "/console/jobs/" (job.id) } { "Back" }
            }
        }
    }
}

/// Renders who is asked, by which script, and why.
pub(super) fn requests(approval: &Approval) -> Html {
    html! {
        @for request in &approval.requests {
            p {
                "Needs an approval by the group " b { (visible_line(&request.group)) } ": "
                code { (visible_line(&request.script)) } " " (visible_line(&request.words))
            }
        }
    }
}
