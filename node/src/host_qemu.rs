//! Detects the hypervisors available on this host and QEMU's version. QEMU is queried again only when its executable
//! has changed.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{LazyLock, Mutex},
    time::Duration,
};

use muster_host::{lock, output_of};

/// The program that runs guests.
const PROGRAM: &str = "qemu-system-x86_64";
/// What serves copies of disks to other nodes; Debian has it in a package of its own.
const STORAGE_PROGRAM: &str = "qemu-storage-daemon";
/// Where it is looked for; guests are started from the same places.
const PLACES: [&str; 6] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// It tells its version within a moment; on a machine that swaps, within some seconds.
const VERSION_LIMIT: Duration = Duration::from_secs(5);
/// The device of KVM.
const KVM: &str = "/dev/kvm";

/// What tells a program from another one that took its place.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stamp {
    path: PathBuf,
    inode: u64,
    bytes: u64,
    changed_s: i64,
}

impl Stamp {
    fn of(path: PathBuf) -> Option<Self> {
        let metadata = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        Some(Stamp { path, inode: metadata.ino(), bytes: metadata.len(), changed_s: metadata.mtime() })
    }
}

/// The cached information about QEMU.
#[derive(Debug, Default)]
pub(crate) struct Qemu(Mutex<Option<(Stamp, String)>>);

/// The available hypervisors and QEMU's version.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) hypervisors: Vec<String>,
    pub(crate) version: String,
    pub(crate) missing_programs: Vec<String>,
}

/// The QEMU files found on this host.
#[derive(Debug)]
pub(crate) struct QemuFiles {
    stamp: Option<Stamp>,
    kvm: bool,
    missing_programs: Vec<String>,
}

impl QemuFiles {
    /// Looks for the program and the device. Blocks, for as long as a filesystem hangs.
    pub(crate) fn look() -> Self {
        let find = |program: &str| PLACES.iter().find_map(|place| Stamp::of(Path::new(place).join(program)));
        let is_missing = |program: &&str| find(program).is_none();
        let missing_programs = [PROGRAM, STORAGE_PROGRAM].into_iter().filter(is_missing).map(str::to_owned);
        let stamp = find(PROGRAM);
        QemuFiles {
            kvm: stamp.is_some() && kvm_is_usable(),
            missing_programs: missing_programs.collect(),
            stamp,
        }
    }
}

impl Qemu {
    /// What can run instances, by the files that were found.
    pub(crate) async fn ask(&self, files: QemuFiles) -> Found {
        let mut found = Found {
            hypervisors: vec!["fake".to_owned()],
            version: String::new(),
            missing_programs: files.missing_programs,
        };
        let Some(stamp) = files.stamp else { return found };
        found.hypervisors.push("qemu".to_owned());
        if files.kvm {
            found.hypervisors.push("kvm".to_owned());
        }
        found.version = self.version(stamp).await;
        found
    }

    async fn version(&self, stamp: Stamp) -> String {
        let known = self.known().clone();
        if let Some((of, version)) = known
            && of == stamp
        {
            return version;
        }
        let version = asked_version(&stamp.path).await;
        // One that did not answer is asked again.
        if !version.is_empty() {
            *self.known() = Some((stamp, version.clone()));
        }
        version
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Option<(Stamp, String)>> {
        lock(&self.0)
    }
}

async fn asked_version(program: &Path) -> String {
    match output_of(program, &["--version".to_owned()], VERSION_LIMIT).await {
        Ok(said) => version_in(&said),
        Err(error) => {
            tracing::debug!(program = %program.display(), %error, "cannot get the program's version");
            String::new()
        }
    }
}

/// `7.2.15` of `QEMU emulator version 7.2.15 (...)`.
fn version_in(text: &str) -> String {
    text.split_whitespace().skip_while(|word| *word != "version").nth(1).unwrap_or_default().to_owned()
}

/// Whether this host can run guests by KVM. Blocks for a moment.
///
/// A device that opens is not enough: some hosts without hardware virtualisation have one, and guests hang on it. So the
/// processor must say that it can, too.
pub fn kvm_is_usable() -> bool {
    /// Asked once: on a large host it takes the kernel a while to tell of each processor.
    static CAN: LazyLock<bool> =
        LazyLock::new(|| virtualises(&fs::read_to_string("/proc/cpuinfo").unwrap_or_default()));
    *CAN && fs::OpenOptions::new().read(true).write(true).open(KVM).is_ok()
}

fn virtualises(processors: &str) -> bool {
    let flags = processors.lines().find(|line| line.starts_with("flags"));
    flags.is_some_and(|line| line.split_ascii_whitespace().any(|flag| matches!(flag, "vmx" | "svm")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn kvm_needs_a_processor_that_virtualises() {
        assert!(virtualises("processor : 0\nflags\t\t: fpu vme svm nx\n"));
        assert!(!virtualises("processor : 0\nflags\t\t: fpu vme svm_lock nx\n"));
        assert!(!virtualises(""));
    }

    #[test]
    fn the_version_is_the_word_after_version() {
        assert_eq!(version_in("QEMU emulator version 7.2.15 (Debian 1:7.2+dfsg-7)\nCopyright\n"), "7.2.15");
        assert_eq!(version_in("QEMU emulator\n"), "");
        assert_eq!(version_in(""), "");
    }

    #[tokio::test]
    async fn a_program_is_asked_once_until_its_file_changes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("qemu");
        let put = |version: &str| {
            let said = folder.path().join("asked");
            let text =
                format!("#!/bin/sh\necho x >>{}\necho QEMU emulator version {version}\n", said.display());
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).unwrap();
        };
        let qemu = Qemu::default();
        put("1.0");
        for _ in 0..3 {
            assert_eq!(qemu.version(Stamp::of(path.clone()).unwrap()).await, "1.0");
        }
        put("2.0.10");
        assert_eq!(qemu.version(Stamp::of(path.clone()).unwrap()).await, "2.0.10");
        assert_eq!(fs::read_to_string(folder.path().join("asked")).unwrap(), "x\nx\n");
    }
}
