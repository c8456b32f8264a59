//! Installs an operating system on an instance's disks, and updates it when the instance is renamed.

use std::{fs::File, ops::ControlFlow, path::Path};

use muster_core::{names::InstanceName, spec::GuestSpec};
use muster_host::failed;

use super::{
    OsError, Oses,
    definition::{Definition, Scripts, VERIFY},
    environment::{Purpose, definition_environment, environment},
    script::Run,
};
use crate::{
    cancel::Cancel,
    image::{ImageWriter, Target, bytes_u64, read_data},
    progress::{CopyProgress, ProgressFn},
    storage::DiskStores,
};

impl Oses {
    /// Installs a guest's system. The guest is down. May come again after it was broken off anywhere.
    pub(crate) fn create(
        &self,
        guest: &GuestSpec,
        reinstall: bool,
        disks: &DiskStores,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), OsError> {
        if guest.os.is_none() {
            return Ok(());
        }
        match self.definition(&guest.os)? {
            Definition::Image(definition) => match definition.image {
                Some(image) => copy(guest, &image, disks, tell, cancel),
                // A kernel and its initial file system are all of it.
                None => Ok(()),
            },
            Definition::Scripts(scripts) => {
                self.verify(guest, &scripts, cancel)?;
                let purpose = if reinstall { Purpose::Reinstall } else { Purpose::Create };
                self.run_script(guest, &scripts, "create", purpose, disks, cancel)
            }
        }
    }

    /// Tells a guest's definition that the instance has another name. The guest is down.
    pub(crate) fn rename(
        &self,
        guest: &GuestSpec,
        old_name: &InstanceName,
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<(), OsError> {
        if guest.os.is_none() {
            return Ok(());
        }
        match self.definition(&guest.os)? {
            // Such a guest asks for its name at boot.
            Definition::Image(_) => Ok(()),
            Definition::Scripts(scripts) => {
                let purpose = Purpose::Rename { old_name: old_name.as_str() };
                self.run_script(guest, &scripts, "rename", purpose, disks, cancel)
            }
        }
    }

    /// Lets the definition check the guest's OS parameters, before anything is written to its disks.
    fn verify(&self, guest: &GuestSpec, scripts: &Scripts, cancel: &Cancel) -> Result<(), OsError> {
        if !scripts.verifies() {
            return Ok(());
        }
        let (arguments, env) = (&["parameters".to_owned()], &definition_environment(guest, scripts));
        self.run(
            &Run { instance: guest.uuid, name: &guest.os, scripts, script: VERIFY.0, arguments, env },
            cancel,
        )
    }

    fn run_script(
        &self,
        guest: &GuestSpec,
        scripts: &Scripts,
        script: &'static str,
        purpose: Purpose<'_>,
        disks: &DiskStores,
        cancel: &Cancel,
    ) -> Result<(), OsError> {
        let addresses =
            guest.disks.iter().map(|disk| disks.of_volume(&disk.volume)?.address(disk.volume.name));
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        let env = &environment(guest, &addresses, scripts, purpose);
        self.run(&Run { instance: guest.uuid, name: &guest.os, scripts, script, arguments: &[], env }, cancel)
    }
}

/// Makes an image the content of the first disk; holes stay holes.
fn copy(
    guest: &GuestSpec,
    image: &Path,
    disks: &DiskStores,
    tell: ProgressFn<'_>,
    cancel: &Cancel,
) -> Result<(), OsError> {
    let Some(volume) = guest.disks.first().map(|disk| &disk.volume) else {
        return Err(OsError::NoDisk { name: guest.os.clone(), instance: guest.name.to_string() });
    };
    let image_error = |source| OsError::Image { name: guest.os.clone(), source };
    let from = File::open(image).map_err(failed("open", image))?;
    let length = from.metadata().map_err(failed("inspect", image))?.len();
    let store = disks.of_volume(volume)?;
    let target = Target::Disk(store.size(volume.name)?);
    let mut writer =
        ImageWriter::begin(store.open_write(volume.name)?, target, length).map_err(image_error)?;
    let mut stopped = None;
    let mut copying = CopyProgress::begin(tell, length);
    read_data(&from, length, |offset, data| {
        let written = if cancel.is_cancelled() {
            Err(OsError::Cancelled)
        } else {
            writer.piece(offset, &data).map_err(image_error)
        };
        match written {
            Ok(()) => {
                let bytes = bytes_u64(data.len());
                copying.carried(bytes, offset + bytes);
                ControlFlow::Continue(())
            }
            Err(error) => {
                stopped = Some(error);
                ControlFlow::Break(())
            }
        }
    })
    .map_err(failed("read", image))?;
    match stopped {
        Some(error) => Err(error),
        None => writer.end().map(drop).map_err(image_error),
    }
}

#[cfg(test)]
mod tests {
    use muster_host::error_chain;
    use std::{
        fs,
        os::unix::fs::{FileExt, PermissionsExt},
        sync::Mutex,
        time::{Duration, Instant},
    };

    use uuid::Uuid;

    use super::*;
    use crate::{progress::Progress, samples, storage::file_disks};

    struct Bench {
        folder: tempfile::TempDir,
        oses: Oses,
        disks: DiskStores,
        guest: GuestSpec,
    }

    impl Bench {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let disks = DiskStores::new(file_disks(&folder.path().join("storage")).unwrap());
            let disk = Uuid::from_u128(2);
            disks.own().create(disk, 2).unwrap();
            let guest = samples::guest("os1");
            fs::create_dir_all(folder.path().join("os/os1")).unwrap();
            let oses = Oses::open(folder.path().join("os"), folder.path().join("work")).unwrap();
            Bench { folder, oses, disks, guest }
        }

        fn write(&self, name: &str, text: &str) {
            let path = self.folder.path().join("os/os1").join(name);
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        }

        fn scripts(&self, create: &str) {
            for script in ["create", "import", "export", "rename"] {
                self.write(script, &format!("#!/bin/sh\n{create}\n"));
            }
            self.write("ganeti_api_version", "20\n");
        }

        fn create(&self, cancel: &Cancel) -> Result<(), String> {
            self.create_telling(&|_| (), cancel)
        }

        fn create_telling(&self, tell: ProgressFn<'_>, cancel: &Cancel) -> Result<(), String> {
            let created = self.oses.create(&self.guest, false, &self.disks, tell, cancel);
            created.map_err(|error| error_chain(&error))
        }

        fn left(&self) -> usize {
            fs::read_dir(self.folder.path().join("work")).unwrap().count()
        }
    }

    /// These calls block, and need a runtime beside them.
    async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
        tokio::task::spawn_blocking(work).await.unwrap()
    }

    #[tokio::test]
    async fn a_script_works_on_the_disks_in_its_own_directory() {
        let bench = Bench::new();
        bench.scripts(
            "printf \"$INSTANCE_NAME $OLD_INSTANCE_NAME $(cat word) $#\" | dd of=$DISK_0_PATH conv=notrunc",
        );
        bench.write("word", "hello");
        blocking(move || {
            bench.create(&Cancel::default()).unwrap();
            let content = |length: usize| {
                let mut content = vec![0; length];
                bench
                    .disks
                    .own()
                    .open_read(Uuid::from_u128(2))
                    .unwrap()
                    .read_exact_at(&mut content, 0)
                    .unwrap();
                String::from_utf8(content).unwrap()
            };
            assert_eq!(content(14), "web1  hello 0\0");
            let old = InstanceName::parse("old1").unwrap();
            bench.oses.rename(&bench.guest, &old, &bench.disks, &Cancel::default()).unwrap();
            assert_eq!(content(17), "web1 old1 hello 0");
            assert_eq!(bench.left(), 0);
        })
        .await;
    }

    #[tokio::test]
    async fn a_script_that_fails_is_told_with_its_last_words() {
        let bench = Bench::new();
        bench.scripts("echo one; echo no mirror found >&2; exit 3");
        blocking(move || {
            let error = bench.create(&Cancel::default()).unwrap_err();
            assert_eq!(
                error,
                "create of OS definition os1 failed with exit status 3; output: one\nno mirror found"
            );
            bench.write("create", "#!/nonexistent/sh\n");
            let error = bench.create(&Cancel::default()).unwrap_err();
            assert!(error.contains("interpreter \"/nonexistent/sh\" not found"), "{error}");
            bench.scripts("kill -9 $$");
            assert!(bench.create(&Cancel::default()).unwrap_err().ends_with("was killed by signal 9"));
            assert_eq!(bench.left(), 1, "what the last one said is kept");
        })
        .await;
    }

    #[tokio::test]
    async fn verify_runs_before_create_from_version_20() {
        let bench = Bench::new();
        bench.scripts("touch created");
        bench.write("verify", "#!/bin/sh\necho \"$1 of $OS_NAME are wrong\"; exit 1\n");
        blocking(move || {
            let error = bench.create(&Cancel::default()).unwrap_err();
            let expected =
                "verify of OS definition os1 failed with exit status 1; output: parameters of os1 are wrong";
            assert_eq!(error, expected);
            let created = bench.folder.path().join("os/os1/created");
            assert!(!created.exists());
            bench.write("ganeti_api_version", "15\n");
            bench.create(&Cancel::default()).unwrap();
            assert!(created.exists());
        })
        .await;
    }

    #[tokio::test]
    async fn a_script_ends_with_its_call_and_with_all_that_it_started() {
        let bench = Bench::new();
        let pids = bench.folder.path().join("pids");
        bench.scripts(&format!("sleep 1000 & echo $! >{0}.new; mv {0}.new {0}; wait", pids.display()));
        let cancel = Cancel::default();
        let creating = tokio::spawn(blocking({
            let cancel = cancel.clone();
            move || bench.create(&cancel)
        }));
        let begun = Instant::now();
        while !pids.exists() {
            assert!(begun.elapsed() < Duration::from_secs(30), "the script does not begin");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let pid = fs::read_to_string(&pids).unwrap();
        cancel.cancel();
        assert_eq!(creating.await.unwrap().unwrap_err(), crate::cancel::ENDED);
        // One that waits to be reaped does not run.
        let stat = fs::read_to_string(format!("/proc/{}/stat", pid.trim()));
        assert!(stat.is_err() || stat.unwrap().contains(") Z "), "it still runs");
    }

    #[tokio::test]
    async fn an_image_becomes_the_first_disk_and_must_fit() {
        let bench = Bench::new();
        bench.write("os.toml", "image = \"disk.raw\"\n");
        bench.write("disk.raw", "system");
        blocking(move || {
            let disk = bench.disks.own().open_write(Uuid::from_u128(2)).unwrap();
            disk.write_all_at(b"older system", 1024 * 1024).unwrap();
            let told = Mutex::new(Vec::new());
            let tell = |progress: Progress| told.lock().unwrap().push((progress.text, progress.percent));
            bench.create_telling(&tell, &Cancel::default()).unwrap();
            assert_eq!(told.into_inner().unwrap(), [("0 of 1 MiB, 0 MiB/s".to_owned(), Some(100))]);
            let content = fs::read(bench.disks.own().address(Uuid::from_u128(2)).unwrap().path()).unwrap();
            assert_eq!((content.len(), &content[..6]), (2 * 1024 * 1024, &b"system"[..]));
            assert!(content[6..].iter().all(|byte| *byte == 0));
            let cancelled = Cancel::default();
            cancelled.cancel();
            assert_eq!(bench.create(&cancelled).unwrap_err(), crate::cancel::ENDED);
            let image = bench.folder.path().join("os/os1/disk.raw");
            File::options().write(true).open(image).unwrap().set_len(2 * 1024 * 1024 + 1).unwrap();
            let error = bench.create(&Cancel::default()).unwrap_err();
            assert!(error.contains("does not fit"), "{error}");
            let diskless = GuestSpec { disks: Vec::new(), ..bench.guest.clone() };
            let created = bench.oses.create(&diskless, true, &bench.disks, &|_| (), &Cancel::default());
            let error = created.unwrap_err();
            assert!(error.to_string().contains("has no disk"), "{error}");
        })
        .await;
    }
}
