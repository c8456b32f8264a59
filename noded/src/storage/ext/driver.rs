//! Drives a provider, and checks what it claims: real ones exit with 0 after a failure.
//!
//! The interface has no listing, and `create` and `remove` need not be repeatable. Markers beside the volume's lock say
//! how far they got.

use std::{
    fs::File,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use muster_core::storage::VolumeRef;
use muster_host::{error_chain, remove_file};
use muster_proto::v1;

use super::{
    attached::{Attached, parse_attach_output},
    provider::Provider,
};
use crate::storage::{
    MIB, StorageError, device,
    driver::{Access, Context, DiskAddress, PoolDriver, Task},
    failed,
    rbd::Rbd,
    tool::quoted,
};

/// The marker from the start of `create` until the volume has been seen.
const UNCONFIRMED: &str = "unconfirmed";
/// The markers for scripts that have exited with 0.
const CREATED: &str = "created";
const REMOVED: &str = "removed";

/// How long a device may take to appear, change or vanish after a script has returned. udev does that asynchronously.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const SETTLE_PAUSE: Duration = Duration::from_millis(250);

pub(in crate::storage) struct Ext(pub(in crate::storage) Context);

/// Whether a script was killed or could not run, so that its failure says nothing about the volume.
fn is_interrupted(error: &StorageError) -> bool {
    matches!(error, StorageError::Tool { code: None, .. })
}

/// Repeats an observation until it is the expected one, or the time for that has passed. Returns the last one.
fn settled<T>(observe: impl Fn() -> T, is_final: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + SETTLE_TIME;
    loop {
        // A slow script must not use up the time before a second look.
        let is_last = Instant::now() >= deadline;
        let seen = observe();
        if is_last || is_final(&seen) {
            return seen;
        }
        thread::sleep(SETTLE_PAUSE);
    }
}

type Attachment = Result<(DiskAddress, u64), StorageError>;

impl Ext {
    fn provider(&self) -> Result<Provider<'_>, StorageError> {
        Provider::find(&self.0)
    }

    fn run(
        &self,
        script: &str,
        volume: &VolumeRef,
        more: &[(&str, &str)],
    ) -> Result<[String; 2], StorageError> {
        self.provider()?.script(script, volume, more, None).outputs()
    }

    /// Returns the error for a script that has claimed success wrongly.
    fn false_claim(&self, script: &str, finding: &str, output: &str) -> StorageError {
        let provider = self.0.param("provider");
        StorageError::Refused(format!(
            "the {script} script of provider {provider} exited with 0, but {finding}{}",
            quoted(output)
        ))
    }

    /// Checks that a volume has at least the size that a script should have given it.
    fn confirm(
        &self,
        volume: &VolumeRef,
        size_mib: u64,
        script: &str,
        outputs: &[String],
    ) -> Result<(), StorageError> {
        let is_final = |seen: &Attachment| {
            seen.as_ref().map_or_else(is_interrupted, |(_, bytes)| bytes / MIB >= size_mib)
        };
        let finding = match settled(|| self.attach_once(volume), is_final) {
            Ok((_, bytes)) if bytes / MIB >= size_mib => return Ok(()),
            Ok((_, bytes)) => format!("the volume has {} MiB instead of {size_mib}", bytes / MIB),
            Err(error) if is_interrupted(&error) => return Err(error),
            Err(error) => format!("the volume cannot be attached ({})", error_chain(&error)),
        };
        Err(self.false_claim(script, &finding, &outputs.concat()))
    }

    fn attach_once(&self, volume: &VolumeRef) -> Attachment {
        let [output, errors] = self.run("attach", volume, &[])?;
        let wrong = |finding: String| self.false_claim("attach", &finding, &errors);
        match parse_attach_output(&output).map_err(wrong)? {
            Attached::Device(path) => {
                match device::inspect(&path).map_err(|error| wrong(error_chain(&error)))? {
                    (_, 0) => Err(wrong(format!("{} is empty", path.display()))),
                    attached => Ok(attached),
                }
            }
            Attached::Rbd(pool, id) => {
                let mut image = volume.clone();
                image.info.iter_mut().for_each(|info| Arc::make_mut(info).id = id.clone());
                Rbd(Context { pool, ..self.0.clone() }).attach(&image)
            }
        }
    }

    /// Attaches a volume and detaches it again. `false` means only that the provider has refused.
    fn can_attach(&self, volume: &VolumeRef) -> Result<bool, StorageError> {
        match self.attach_once(volume) {
            Ok(_) => self.detach(volume).map(|()| true),
            Err(error) if is_interrupted(&error) => Err(error),
            Err(_) => {
                // The script may have mapped something that is unusable.
                let _fails_for_a_missing_volume = self.detach(volume);
                Ok(false)
            }
        }
    }
}

impl PoolDriver for Ext {
    fn report(&self, _list: bool) -> Result<v1::PoolReport, StorageError> {
        Ok(v1::PoolReport {
            warnings: self.provider()?.unlisted(self.0.pool.passed_params()),
            ..v1::PoolReport::default()
        })
    }

    fn size(&self, volume: &VolumeRef) -> Result<Option<u64>, StorageError> {
        self.attach(volume).map(|(_, bytes)| Some(bytes))
    }

    fn create(
        &self,
        volume: &VolumeRef,
        size_mib: u64,
        _task: Task<'_>,
    ) -> Result<Vec<String>, StorageError> {
        let (provider, unconfirmed) = (self.provider()?, self.0.file(volume, UNCONFIRMED));
        File::create(&unconfirmed).map_err(failed("create", &unconfirmed))?;
        let outputs = provider
            .script(
                "create",
                volume,
                &[("VOL_SIZE", &size_mib.to_string())],
                Some(&self.0.file(volume, CREATED)),
            )
            .outputs()?;
        self.confirm(volume, size_mib, "create", &outputs)?;
        remove_file(&unconfirmed)?;
        let Some(info) = &volume.info else { return Ok(Vec::new()) };
        let labelled =
            self.run("setinfo", volume, &[("VOL_METADATA", &format!("originstname+{}", info.origin))]);
        Ok(provider
            .unlisted(info.params.iter())
            .into_iter()
            .chain(labelled.err().map(|error| error_chain(&error)))
            .collect())
    }

    fn resize(&self, volume: &VolumeRef, size_mib: u64, _task: Task<'_>) -> Result<(), StorageError> {
        let old_mib = self.attach(volume)?.1 / MIB;
        if old_mib >= size_mib {
            return Ok(());
        }
        let outputs = self.run(
            "grow",
            volume,
            &[("VOL_SIZE", &old_mib.to_string()), ("VOL_NEW_SIZE", &size_mib.to_string())],
        )?;
        self.confirm(volume, size_mib, "grow", &outputs)
    }

    fn remove(&self, volume: &VolumeRef) -> Result<Vec<String>, StorageError> {
        let (provider, removed, has) =
            (self.provider()?, self.0.file(volume, REMOVED), |marker| self.0.file(volume, marker).exists());
        let unsure = |why: &str| {
            Ok(vec![format!("check whether volume {} is left in pool {}: {why}", volume.id(), volume.pool)])
        };
        // With a provider that names volumes after their disks, `create` may have failed on another instance's volume.
        if has(UNCONFIRMED)
            && !has(CREATED)
            && volume.info.as_ref().is_some_and(|info| info.may_share_label())
        {
            return unsure("its creation failed");
        }
        let was_seen = self.can_attach(volume)?;
        let is_repeat = has(REMOVED);
        let outputs = match provider.script("remove", volume, &[], Some(&removed)).outputs() {
            // No retry could remove a volume that was never created.
            Err(error) if has(UNCONFIRMED) && !was_seen && !is_interrupted(&error) => {
                return unsure(&error_chain(&error));
            }
            outputs => outputs?,
        };
        if settled(|| self.can_attach(volume), |seen| !matches!(seen, Ok(true)))? {
            remove_file(&removed)?;
            return Err(self.false_claim("remove", "the volume can still be attached", &outputs.concat()));
        }
        if was_seen || is_repeat || has(UNCONFIRMED) {
            Ok(Vec::new())
        } else {
            unsure("it could not be attached, so its removal is not confirmed")
        }
    }

    fn attach(&self, volume: &VolumeRef) -> Attachment {
        // `Refused` means that the script has succeeded, but its device is not usable yet.
        settled(|| self.attach_once(volume), |seen| !matches!(seen, Err(StorageError::Refused(_))))
    }

    fn detach(&self, volume: &VolumeRef) -> Result<(), StorageError> {
        // The credentials of a volume that was opened by its URI.
        Rbd(self.0.clone()).detach(volume)?;
        self.run("detach", volume, &[]).map(drop)
    }

    fn set_access(&self, volume: &VolumeRef, access: Access) -> Result<(), StorageError> {
        let (script, more): (_, &[_]) = match access {
            Access::Closed => ("close", &[]),
            Access::Shared => ("open", &[("VOL_OPEN_EXCLUSIVE", "False")]),
            Access::Exclusive => ("open", &[("VOL_OPEN_EXCLUSIVE", "True")]),
        };
        if self.provider()?.has(script) { self.run(script, volume, more).map(drop) } else { Ok(()) }
    }
}
