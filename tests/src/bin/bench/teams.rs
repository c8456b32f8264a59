//! The cost of projects, tokens and quotas: jobs and lists beside a cluster of the same size without them.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use muster_proto::{
    transport::Fingerprint,
    v1::{self, operation::Operation},
};

use crate::{
    Arguments, Failure,
    client::{Client, add, diskless, modify},
    figures::{Figures, Times},
};

const PER_PROJECT: u32 = 100;

fn name(project: u32) -> String {
    format!("team{project}")
}

/// Creates a project with a quota, and returns the client of its operator.
async fn add_team(admin: &Client, project: u32) -> Result<Client, Failure> {
    let (name, secret) = (|| name(project), format!("muster_{}", uuid::Uuid::new_v4().simple()));
    let quota = [("memory_mib".to_owned(), "1000000".to_owned())].into();
    let secret_sha256 = Fingerprint::of(secret.as_bytes()).to_string();
    for operation in [
        Operation::ProjectAdd(v1::ProjectAdd {
            name: name(),
            settings: Some(v1::ProjectSettings { quota, ..Default::default() }),
        }),
        Operation::UserAdd(v1::UserAdd { name: name(), ..Default::default() }),
        Operation::GrantAdd(v1::GrantAdd {
            subject: name(),
            is_group: false,
            project: Some(name()),
            role: "operator".to_owned(),
        }),
        Operation::TokenAdd(v1::TokenAdd { user: name(), name: name(), secret_sha256, ..Default::default() }),
    ] {
        admin.job(operation).await?;
    }
    admin.with_token(&secret)
}

async fn timed<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<Duration, Failure> {
    let began = Instant::now();
    work.await.map(|_| began.elapsed())
}

/// Lets each client change the memory of its own instance, one job after the other.
async fn run_jobs(clients: &[Client], jobs: u32) -> Result<Duration, Failure> {
    let runs = clients.iter().zip(0..).map(async |(client, instance)| {
        for round in 0..jobs {
            client.job(modify(instance, round)).await?;
        }
        Ok(())
    });
    timed(try_join_all(runs)).await
}

pub(crate) async fn measure(
    admin: &Client,
    baseline: &Client,
    arguments: &Arguments,
    projects: u32,
    figures: &mut Figures,
) -> Result<(), Failure> {
    let mut teams = try_join_all((0..projects).map(|project| add_team(admin, project))).await?;
    let in_project =
        |number| v1::InstanceAdd { project: Some(name(number % projects)), ..diskless(number, "node2") };
    admin.jobs((0..projects * PER_PROJECT).map(in_project).map(Operation::InstanceAdd)).await?;
    baseline.jobs((0..projects * PER_PROJECT).map(|number| add(number, "node2"))).await?;
    let count = arguments.clients.min(projects);
    teams.truncate(count.try_into()?);
    let callers = [vec![baseline.clone(); teams.len()], vec![admin.clone(); teams.len()], teams];
    let (mut jobs, mut lists): ([Times; 3], [Times; 3]) = Default::default();
    for _ in 0..arguments.rounds {
        for (index, clients) in callers.iter().enumerate() {
            try_join_all([admin.archive(), baseline.archive()]).await?;
            lists[index].add(timed(clients[0].instances()).await?);
            jobs[index].add(run_jobs(clients, arguments.jobs).await?);
        }
    }
    let rate = |times: &Times| f64::from(count * arguments.jobs) / times.median().as_secs_f64();
    for (index, who) in [(1, "root"), (2, "teams")] {
        figures.ratio(
            &format!("jobs of {who}"),
            rate(&jobs[index]),
            "a second",
            ("the baseline", rate(&jobs[0])),
        )?;
        figures.times(
            &format!("instance list of {who}"),
            &lists[index],
            Some(("the baseline", &lists[0])),
        )?;
    }
    Ok(())
}
