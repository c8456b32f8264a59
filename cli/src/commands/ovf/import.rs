//! The order of an import: plan it, try it with blank disks, upload the files, and submit the job.

use muster_client::{Master, answer, digest_check::DigestCheck};
use muster_core::ovf::ImportRequest;
use muster_proto::{convert::operation::ovf, v1};

use super::{content::Content, package::Package, summary};
use crate::{
    args::{ConnectionFlags, OperationFlags, import::OvfImport},
    commands::{
        hardware,
        instance::add::{choose_template, print_next_steps},
        operation,
        os::upload,
    },
    exit::Failure,
    follow::follow,
    output::{denial, note, progress::Detail},
};

/// A disk's file, opened, with the digest that it must have.
type OpenFile<'a> = (&'a v1::OvfDiskFile, (Content, Option<DigestCheck>));

struct Import<'a> {
    master: Master,
    given: &'a OvfImport,
    request: v1::PlanOvfImportRequest,
    /// The start of each error.
    context: String,
}

pub(in crate::commands) async fn run(connection: &ConnectionFlags, given: OvfImport) -> Result<(), Failure> {
    // A URL may hold a password, so the error does not repeat it.
    if given.file.to_string_lossy().contains("://") {
        return Err(Failure::Usage("cannot import from a URL: download the package first".to_owned()));
    }
    let (context, flags) = (format!("cannot import {}", given.file.display()), &given.operation);
    let refused = |why: String| Failure::Refused(format!("{context}: {why}"));
    let package = Package::open(&given.file).map_err(refused)?;
    let master = Master::connect(connection).await?;
    let request = ovf::write_request(package.descriptor.clone(), request(&master, &given).await?);
    let import = Import { master, given: &given, request, context: context.clone() };
    let plan = import.plan(&[]).await?;
    let files = plan.files.iter().map(|file| Ok((file, package.disk(file)?)));
    let files = files.collect::<Result<Vec<_>, String>>().map_err(refused)?;
    let blank = ovf::instance(plan.instance.clone()).map_err(|error| refused(error.to_string()))?;
    summary::lines(&blank, &plan).iter().for_each(|line| note(line));
    if flags.dry_run {
        note("a dry run does not read the contents of the disks");
        return operation::run(
            &import.master,
            muster_core::ops::InstanceAdd { awaits_uploads: true, ..blank },
            flags,
        )
        .await;
    }
    let id = import.submit(&plan, files).await?;
    operation::report(&import.master, vec![id], false, None, flags).await?;
    if !(flags.submit || flags.json) {
        print_next_steps(connection, &given.new.name).await;
    }
    Ok(())
}

async fn request(master: &Master, given: &OvfImport) -> Result<ImportRequest, Failure> {
    let mut new = given.new.clone();
    choose_template(master, &mut new).await?;
    let instance = hardware::new_instance(new, given.os.clone())?;
    let (system, configuration) = (given.system.clone(), given.configuration.clone());
    let mut request = ImportRequest { system, configuration, keep_macs: given.keep_macs, ..instance.into() };
    for (source, network) in &given.map_network {
        if request.networks.insert(source.clone(), network.clone()).is_some() {
            return Err(Failure::Usage(format!("--map-network has {source:?} twice")));
        }
    }
    Ok(request)
}

fn creation(plan: &v1::OvfImportPlan) -> v1::Operation {
    v1::Operation { operation: plan.instance.clone().map(v1::operation::Operation::InstanceAdd) }
}

impl Import<'_> {
    async fn plan(&self, uploads: &[v1::DiskUpload]) -> Result<v1::OvfImportPlan, Failure> {
        let mut request = self.request.clone();
        request.instance.get_or_insert_default().uploads = uploads.to_vec();
        answer(self.master.ovf().plan_ovf_import(request))
            .await
            .map_err(|status| upload::failure(&self.context, status))
    }

    /// Returns the job, which owns the uploads from then on. Without a job, they are deleted here.
    async fn submit(&self, plan: &v1::OvfImportPlan, files: Vec<OpenFile<'_>>) -> Result<u64, Failure> {
        let mut uploads = Vec::new();
        let prepare = async {
            self.try_blank(plan).await?;
            for file in files {
                uploads.push(self.upload(file).await?);
            }
            self.plan(&uploads).await
        };
        let prepared = tokio::select! {
            prepared = prepare => prepared,
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::Refused("interrupted; no instance was created".to_owned())),
        };
        let failure = match prepared {
            Ok(plan) => match operation::submit(&self.master, creation(&plan), &self.given.operation).await {
                // The job may exist although the response was lost.
                result @ (Ok(_) | Err(Failure::Unreachable(_))) => return result,
                Err(refused) => refused,
            },
            Err(failure) => failure,
        };
        for v1::DiskUpload { node, upload, .. } in uploads {
            upload::discard(&self.master, v1::DiscardUploadRequest { node, upload }).await;
        }
        Err(failure)
    }

    /// Finds a taken name, a lack of room or a hook's denial before hours of transfer.
    async fn try_blank(&self, plan: &v1::OvfImportPlan) -> Result<(), Failure> {
        let flags = OperationFlags {
            dry_run: true,
            submit: false,
            print_jobid: false,
            ..self.given.operation.clone()
        };
        // The jobs that it depends on may be what makes it possible.
        if !flags.depend.is_empty() {
            return Ok(());
        }
        let mut blank = plan.clone();
        blank.instance.get_or_insert_default().awaits_uploads = true;
        let id = operation::submit(&self.master, creation(&blank), &flags).await?;
        note(&format!("checking the instance with a dry run, job {id}"));
        // The real job repeats the warnings.
        let job = follow(&self.master, id, Detail::Brief, None, |_| Ok(())).await?;
        if denial::succeeded(&job) { Ok(()) } else { operation::tell_ends(&[job], false, &flags) }
    }

    async fn upload(&self, (file, (content, check)): OpenFile<'_>) -> Result<v1::DiskUpload, Failure> {
        note(&format!("uploading {:?}", file.name));
        let bytes_max = self.given.max_size.map_or(file.bytes_max, |mib| mib.saturating_mul(1 << 20));
        let start = v1::UploadImageStart { bytes_max, ..Default::default() };
        let (context, length) = (format!("{}: {:?}", self.context, file.name), content.member.bytes);
        let sent = upload::transfer(&self.master, start, &context, move |parts| {
            upload::send(parts, (content, Some(length)), check, "reading failed")
        });
        let v1::UploadImageResponse { node, upload, content, warnings } = sent.await?;
        for warning in warnings {
            note(&format!("warning: {:?}: {warning}", file.name));
        }
        Ok(v1::DiskUpload { disk: file.disk, node, upload, content })
    }
}
