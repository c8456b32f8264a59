//! `gnt-hooks rehearse`: tries hook scripts on recorded cases, on the nodes where they ran or, without a cluster, on this host.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
};

use muster_client::{Master, answer};
use muster_core::{
    access::Caller,
    certificates::ClientRole,
    names::NodeName,
    rehearse::{HookCase, RecordedCases, Report},
};
use muster_host::{FormatError, UserFile, error_chain};
use muster_proto::{
    convert::rehearsal::report_from_wire,
    v1::{
        ListHookCasesRequest, ListNodesRequest, RehearseBegin, RehearseInput, SentFile,
        rehearse_input::Input, rehearse_report::Report as WireReport,
    },
};
use muster_rehearse::{DataDir, HookDirs, NodeCase, Overlay, Trial, TrialError, read_files};
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};
use tonic::{Code, Status};

use super::hook_cases::{Recorded, request, with_caller};
use crate::{
    args::{ConnectionFlags, RehearseFlags},
    exit::Failure,
    output::{
        note, print,
        rehearse::{Output, PROGRESS_INTERVAL},
    },
};

/// Reports that wait to be told.
const REPORTS_MAX: usize = 64;
/// Nodes that rehearse side by side.
const NODES_AT_ONCE_MAX: usize = 16;
/// The newest cases of a node: a thousand jobs and more.
const CASES_MAX: usize = 5000;
/// Four times what a node accepts in one rehearsal.
const CASES_FILE_BYTES_MAX: u64 = 256 << 20;

/// What a node has found, or why it could not go on.
type Found = (NodeName, Result<Report, Status>);

/// Scripts that are tried on nodes.
#[derive(Debug, Default)]
pub(super) struct OnNodes {
    /// What each node is told, but for its name.
    pub(super) begin: RehearseBegin,
    /// What comes along.
    pub(super) files: Vec<SentFile>,
    pub(super) cases: ListHookCasesRequest,
    /// None for those where the recorded scripts ran.
    pub(super) nodes: Vec<NodeName>,
    /// The caller that replaces the recorded ones.
    pub(super) caller: Option<Caller>,
}

/// Tries the scripts; what is found is a failure.
pub(super) async fn run(connection: &ConnectionFlags, flags: RehearseFlags) -> Result<(), Failure> {
    let mut output = Output::new(flags.json.json);
    let has_cases = match flags.cases.clone() {
        Some(file) => here(trial(&file, flags)?, &mut output).await?,
        None => {
            let master = Master::connect(connection).await?;
            on_nodes(&master, wanted(flags)?, &mut output).await?
        }
    };
    if !has_cases {
        return Err(Failure::Usage(
            "no recorded job ran such hook directories on these nodes; gnt-hooks cases lists the recorded cases, and a \
             larger --last includes older jobs"
                .to_owned(),
        ));
    }
    print(&output.end())?;
    match (output.has_findings(), output.failed_nodes()) {
        (true, _) => Err(Failure::Told),
        (false, nodes) if nodes.is_empty() => Ok(()),
        (false, nodes) => Err(Failure::Impossible(format!("could not try the scripts on {nodes}"))),
    }
}

fn caller(flags: &RehearseFlags) -> Option<Caller> {
    let role = flags.as_role.or(Some(ClientRole::Operator));
    flags.caller.caller().map(|caller| Caller { role, ..caller })
}

/// What the flags ask for on this host.
fn trial(file: &Path, flags: RehearseFlags) -> Result<Trial, Failure> {
    let wrong = |error: String| Failure::Usage(format!("{}: {error}", file.display()));
    let unreadable = |error| Failure::Usage(error_chain(&error));
    let read = UserFile::read(file, CASES_FILE_BYTES_MAX).map_err(unreadable)?;
    let text = read.text();
    let decoded = super::hook_cases::CASES_FORMAT.decode(file.display(), text.as_bytes());
    let RecordedCases { cases, data } = decoded.map_err(|error| match error {
        FormatError::Damaged { source, .. } => {
            wrong(format!("{source}; expected the output of gnt-hooks cases"))
        }
        FormatError::File(_) | FormatError::Newer(_) | FormatError::UnknownField { .. } => {
            Failure::Usage(error.to_string())
        }
    })?;
    let caller = caller(&flags);
    // Each on one of its nodes, the master where it is among them.
    let node = |case: HookCase| {
        let mut nodes = case.nodes.keys();
        let node = match &flags.which.node {
            Some(wanted) => nodes.find(|node| *node == wanted),
            None if case.nodes.contains_key(&case.master) => Some(&case.master),
            None => nodes.next(),
        };
        let node = node?.clone();
        Some(NodeCase { case: with_caller(case, caller.as_ref()), node })
    };
    let is_wanted = |case: &HookCase| flags.which.job.is_none_or(|job| job == case.job);
    let cases = cases.into_iter().filter(is_wanted).filter_map(node).collect();
    let set = flags.set.as_deref().expect("clap asks for a set where there is a file of cases");
    let overlays = flags.over.iter().map(|dir| Ok(Overlay { from: directory(dir)?, at: "/".into() }));
    Ok(Trial {
        hooks: HookDirs { own: directory(set)?, set: None, copies: Vec::new() },
        in_use: None,
        only: flags.script.map(|script| script.to_string()),
        cases,
        data_dir: DataDir::Recorded(data),
        overlays: overlays.collect::<Result<_, Failure>>()?,
        ignored: flags.ignore,
        answers_only: false,
        given_up: Vec::new(),
    })
}

fn directory(dir: &Path) -> Result<PathBuf, Failure> {
    let found =
        fs::canonicalize(dir).map_err(|error| Failure::Usage(format!("{}: {error}", dir.display())))?;
    if found.is_dir() {
        Ok(found)
    } else {
        Err(Failure::Usage(format!("{} is not a directory", dir.display())))
    }
}

/// Tries them on this host; whether there was any case.
async fn here(trial: Trial, output: &mut Output) -> Result<bool, Failure> {
    if trial.cases.is_empty() {
        return Ok(false);
    }
    let failed = |error: TrialError| match matches!(error, TrialError::NoScript(_)) {
        true => Failure::Usage(error.to_string()),
        false => Failure::Impossible(error.to_string()),
    };
    output.begin(None, trial.cases.len());
    let mut trial = trial.start().await.map_err(failed)?;
    while let Some(report) = with_progress(output, trial.next()).await.map_err(failed)? {
        print(&output.add(None, report))?;
    }
    Ok(true)
}

/// Waits for the next report, and shows the progress meanwhile.
async fn with_progress<T>(output: &mut Output, next: impl Future<Output = T>) -> T {
    let mut next = pin!(next);
    loop {
        output.show_progress();
        if let Ok(next) = timeout(PROGRESS_INTERVAL, &mut next).await {
            return next;
        }
    }
}

/// What the flags ask for on nodes.
fn wanted(flags: RehearseFlags) -> Result<OnNodes, Failure> {
    let caller = caller(&flags);
    let mut files = Vec::new();
    if let Some(set) = &flags.set {
        files.extend(sent_files(set, "set")?);
    }
    for (number, dir) in flags.over.iter().enumerate() {
        files.extend(sent_files(dir, &format!("over/{number}"))?);
    }
    let text = |path: PathBuf| {
        path.into_os_string()
            .into_string()
            .map_err(|path| Failure::Usage(format!("{path:?} is not valid UTF-8")))
    };
    let begin = RehearseBegin {
        with_set: flags.set.is_some(),
        overlays: u32::try_from(flags.over.len()).unwrap_or(u32::MAX),
        script: flags.script.map(|script| script.to_string()),
        ignored: flags.ignore.into_iter().map(text).collect::<Result<_, _>>()?,
        ..RehearseBegin::default()
    };
    let nodes = flags.which.node.iter().cloned().collect();
    Ok(OnNodes { begin, files, cases: request(flags.which), nodes, caller })
}

/// A directory as it travels, below a name.
pub(super) fn sent_files(dir: &Path, below: &str) -> Result<Vec<SentFile>, Failure> {
    let wrong = |error: std::io::Error| Failure::Usage(format!("{}: {error}", dir.display()));
    let files = read_files(&directory(dir)?).map_err(wrong)?;
    if files.is_empty() {
        return Err(Failure::Usage(format!("{} contains no files", dir.display())));
    }
    let parts = files.into_iter().flat_map(|file| {
        let path = format!("{below}/{}", file.path);
        SentFile { path, mode: file.mode, link: file.link, data: Vec::new() }.with_parts(file.bytes)
    });
    Ok(parts.collect())
}

/// Tries scripts on the nodes where the recorded ones ran, side by side; whether there was any case. A node that can't do it does
/// not end the others' rehearsals.
pub(super) async fn on_nodes(master: &Master, wanted: OnNodes, output: &mut Output) -> Result<bool, Failure> {
    let cases = cases_by_node(master, &wanted).await?;
    let (begin, files) = (wanted.begin, Arc::new(wanted.files));
    let places = Arc::new(Semaphore::new(NODES_AT_ONCE_MAX));
    let (reports, mut heard) = mpsc::channel::<Found>(REPORTS_MAX);
    let asked = cases.len();
    for (node, cases) in cases {
        output.begin(Some(&node), cases.len());
        let begin = RehearseBegin { node: node.to_string(), ..begin.clone() };
        let (master, files) = (master.clone(), Arc::clone(&files));
        let (places, reports) = (Arc::clone(&places), reports.clone());
        tokio::spawn(async move {
            let _place = places.acquire().await;
            if let Err(status) = on_node(&master, &node, begin, files, cases, &reports).await {
                drop(reports.send((node, Err(status))).await);
            }
        });
    }
    drop(reports);
    let mut without_script = 0;
    while let Some((node, told)) = with_progress(output, heard.recv()).await {
        match told {
            Ok(report) => print(&output.add(Some(&node), report))?,
            Err(status) if status.code() == Code::Unavailable => return Err(status.into()),
            Err(status) if status.code() == Code::NotFound => {
                without_script += 1;
                output.forget(&node);
                if without_script == asked {
                    return Err(Failure::Usage(status.message().to_owned()));
                }
            }
            Err(status) => output.failed(&node, status.message()),
        }
    }
    Ok(asked > 0)
}

/// The newest cases of each node that is meant.
async fn cases_by_node(
    master: &Master,
    wanted: &OnNodes,
) -> Result<BTreeMap<NodeName, Vec<HookCase>>, Failure> {
    let mut recorded = Recorded::new(master.clone(), wanted.cases.clone());
    let mut nodes: BTreeMap<NodeName, Vec<HookCase>> = BTreeMap::new();
    while let Some(part) = recorded.next().await? {
        for case in part {
            let mut case = with_caller(case, wanted.caller.as_ref());
            if wanted.caller.is_some() && wanted.begin.with_set {
                // The deployed scripts cannot be expected to repeat what they told another caller.
                case.nodes.values_mut().for_each(BTreeMap::clear);
            }
            for (node, answers) in std::mem::take(&mut case.nodes) {
                let cases = nodes.entry(node.clone()).or_default();
                if cases.len() < CASES_MAX {
                    cases.push(HookCase { nodes: BTreeMap::from([(node, answers)]), ..case.clone() });
                }
            }
        }
    }
    let directory = wanted.begin.script.as_deref().and_then(|script| script.split_once('/'));
    nodes.retain(|_, cases| {
        directory.is_none_or(|(directory, _)| cases.iter().any(|case| case.directory == directory))
    });
    if wanted.nodes.is_empty() {
        // Some have left the cluster since.
        let listed = answer(master.queries().list_nodes(ListNodesRequest::default())).await?.nodes;
        let offline =
            |name: &NodeName| listed.iter().find(|node| node.name == name.as_str()).map(|node| node.offline);
        for name in nodes.keys().filter(|name| offline(name) == Some(true)) {
            note(&format!("note: {name} is marked offline and is skipped"));
        }
        nodes.retain(|name, _| offline(name) == Some(false));
    } else {
        // The master writes out short names.
        let request = ListNodesRequest { names: super::texts(wanted.nodes.clone()), live: false };
        let listed = answer(master.queries().list_nodes(request)).await?.nodes;
        nodes.retain(|name, _| listed.iter().any(|node| node.name == name.as_str()));
    }
    for (name, _) in nodes.iter().filter(|(_, cases)| cases.len() == CASES_MAX) {
        note(&format!("note: only the newest {CASES_MAX} cases of {name} are used"));
    }
    Ok(nodes)
}

/// A rehearsal on one node, to its end.
async fn on_node(
    master: &Master,
    node: &NodeName,
    begin: RehearseBegin,
    files: Arc<Vec<SentFile>>,
    cases: Vec<HookCase>,
    found: &mpsc::Sender<Found>,
) -> Result<(), Status> {
    let files = (0..files.len()).map(move |place| Input::File(files[place].clone()));
    let cases = cases.into_iter().map(|case| Input::HookCase(case.into()));
    let inputs = std::iter::once(Input::Begin(begin)).chain(files).chain(cases);
    let inputs = inputs.map(|input| RehearseInput { input: Some(input) });
    let mut reports = master.hook_runs().rehearse(tokio_stream::iter(inputs)).await?.into_inner();
    while let Some(report) = reports.message().await? {
        match report.report {
            Some(WireReport::Done(_)) => return Ok(()),
            Some(report) => {
                if let Some(report) = report_from_wire(report) {
                    drop(found.send((node.clone(), Ok(report))).await);
                }
            }
            None => {}
        }
    }
    Err(Status::unavailable("the master ended the rehearsal before it finished"))
}
