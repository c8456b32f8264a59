//! Installs an operating system on an instance's disks, verifies its parameters, and updates it when the instance is
//! renamed. Each call returns warnings for the job.

use std::{fs::File, os::unix::fs::FileExt, sync::atomic::Ordering, time::Duration};

use muster_core::{
    calls::OsContext,
    names::{InstanceName, OsName},
    params::{OsParams, Overrides},
    spec::GuestSpec,
};
use muster_host::error_chain;

use super::{
    OsError, Oses, boot_check,
    definition::{Definition, Installer},
    environment::{Purpose, arguments, definition_environment, environment},
    interface::{Scripts, VERIFY, check_runnable},
    script::Run,
    secrets::Secrets,
};
use crate::{
    cancel::Cancel,
    images,
    progress::ProgressFn,
    storage::{DiskStores, Task},
};

/// `verify` only looks at its variables.
const VERIFY_TIME_MAX: Duration = Duration::from_secs(120);

const IMPORT: &str = "import";

impl Oses {
    /// Installs a guest's system. The guest is down. May be repeated after an interruption at any point.
    pub(crate) fn create(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        reinstall: bool,
        disks: &DiskStores,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        context.secret.check_present()?;
        if guest.os.is_none() {
            return Ok(Vec::new());
        }
        let (os, definition) = (&guest.os, self.definition(&guest.os)?);
        definition.check(self.kernel_mode).map_err(OsError::broken(os))?;
        let mut warnings = self.check_params(os, &guest.os_params, context, &definition, cancel)?;
        match &definition.installer {
            Installer::Scripts(scripts) => {
                let purpose = if reinstall { Purpose::Reinstall } else { Purpose::Create };
                self.run_script(guest, context, scripts, purpose, disks, cancel)?;
            }
            Installer::Image(image) => {
                let failed = |source| OsError::Image { name: os.clone(), source: Box::new(source) };
                images::install(&self.sandbox, image, guest, disks, Task::new(tell, cancel))
                    .map_err(failed)?;
            }
            Installer::Nothing => {}
        }
        if definition.boot.is_none() {
            warnings
                .extend(first_sector(guest, disks).and_then(|sector| boot_check::warning(guest, &sector)));
        }
        Ok(warnings)
    }

    /// Restores each disk from its dump in a Ganeti export. The guest is down. May be repeated after an interruption.
    pub(crate) fn import(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        dumps: &[File],
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        let (os, definition) = (&guest.os, self.definition(&guest.os)?);
        let scripts = definition.scripts().filter(|scripts| scripts.folder.join(IMPORT).exists());
        let scripts = scripts.ok_or_else(|| OsError::NoImport(os.base()))?;
        check_runnable(&scripts.folder, IMPORT).map_err(OsError::broken(os))?;
        let warnings = self.check_params(os, &guest.os_params, context, &definition, cancel)?;
        for (index, dump) in dumps.iter().enumerate() {
            self.run_script(guest, context, scripts, Purpose::Import { index, dump }, disks, cancel)?;
        }
        Ok(warnings)
    }

    /// Tells a guest's definition that the instance has another name. The guest is down.
    pub(crate) fn rename(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        old_name: &InstanceName,
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        if guest.os.is_none() {
            return Ok(Vec::new());
        }
        let definition = self.definition(&guest.os)?;
        if let Some(scripts) = definition.scripts() {
            let purpose = Purpose::Rename { old_name: old_name.as_str() };
            self.run_script(guest, context, scripts, purpose, disks, cancel)?;
        }
        Ok(named(&guest.os, definition.warnings))
    }

    /// Lets a definition check OS parameters. One that is missing or invalid refuses nothing: an instance can still be
    /// modified then, and an installation fails by itself.
    pub(crate) fn verify(
        &self,
        os: &OsName,
        params: &Overrides<OsParams>,
        context: &OsContext,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        context.secret.check_present()?;
        match self.definition(os) {
            Ok(definition) => self.check_params(os, params, context, &definition, cancel),
            Err(error) => Ok(vec![format!("the OS parameters were not verified: {}", error_chain(&error))]),
        }
    }

    /// Compares parameters with `parameters.list`, and runs `verify`. Returns the warnings about the definition.
    fn check_params(
        &self,
        os: &OsName,
        params: &Overrides<OsParams>,
        context: &OsContext,
        definition: &Definition,
        cancel: &Cancel,
    ) -> Result<Vec<String>, OsError> {
        let scripts = definition.scripts();
        let is_unlisted = |(name, _): &(&str, &str)| {
            !scripts.is_some_and(|scripts| scripts.declared.parameters.contains_key(*name))
        };
        if let Some((name, _)) = context.secret.0.iter().find(is_unlisted) {
            return Err(OsError::UnlistedSecret { name: os.base(), parameter: name.to_owned() });
        }
        // Stored parameters may be older than the list.
        let stale = params.iter().chain(context.private.iter()).filter(is_unlisted);
        let mut warnings = definition.warnings.clone();
        warnings.extend(stale.map(|(name, _)| format!("it does not list parameter {name}")));
        if let Some(scripts) = scripts.filter(|scripts| scripts.verifies) {
            let run = Run {
                key: format!("verify-{}", self.verify_count.fetch_add(1, Ordering::Relaxed)),
                name: os,
                scripts,
                script: VERIFY.0,
                arguments: &["parameters".to_owned()],
                env: &definition_environment(os, params, context, scripts),
                secrets: Secrets::of(context),
                stdin: None,
                time_max: Some(VERIFY_TIME_MAX),
            };
            self.run(&run, cancel)?;
        }
        Ok(named(os, warnings))
    }

    fn run_script(
        &self,
        guest: &GuestSpec,
        context: &OsContext,
        scripts: &Scripts,
        purpose: Purpose<'_>,
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<(), OsError> {
        let addresses = guest.data_disks().map(|disk| disks.of_volume(&disk.volume)?.local_address());
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        let run = Run {
            key: guest.uuid.to_string(),
            name: &guest.os,
            scripts,
            script: match purpose {
                Purpose::Create | Purpose::Reinstall => "create",
                Purpose::Rename { .. } => "rename",
                Purpose::Import { .. } => IMPORT,
            },
            arguments: &arguments(guest, &addresses, scripts, purpose),
            env: &environment(guest, context, &addresses, scripts, purpose),
            secrets: Secrets::of(context),
            stdin: if let Purpose::Import { dump, .. } = purpose { Some(dump) } else { None },
            time_max: None,
        };
        self.run(&run, cancel)
    }
}

fn named(os: &OsName, warnings: Vec<String>) -> Vec<String> {
    warnings.into_iter().map(|warning| format!("OS definition {}: {warning}", os.base())).collect()
}

/// Reads the start of the first disk, if there is one and it can be read.
fn first_sector(guest: &GuestSpec, disks: &DiskStores) -> Option<[u8; boot_check::SECTOR_BYTES]> {
    let volume = &guest.data_disks().next()?.volume;
    let disk = disks.of_volume(volume).and_then(|store| store.open_read()).ok()?;
    let mut sector = [0; boot_check::SECTOR_BYTES];
    disk.read_exact_at(&mut sector, 0).ok().map(|()| sector)
}
