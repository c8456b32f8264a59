//! Arguments of `gnt-os`.

use clap::{ArgGroup, Args, Subcommand, builder::NonEmptyStringValueParser};
use muster_client::sums::{Algorithm, Digest};
use muster_core::names::{InstanceName, OsName, ProjectName};

use super::{
    common::OperationFlags,
    list::OsQuery,
    params::{HvFlag, OsFlag, PrivateOsFlag},
    project, values,
};

/// Verbs of `gnt-os`.
#[derive(Debug, Subcommand)]
pub(crate) enum OsVerb {
    #[command(flatten)]
    Query(OsQuery),
    /// Add an image that instances can be installed from
    ///
    /// The image is raw, qcow2, VMDK, VHDX or VDI. It may be in a tar archive, and compressed with xz, gzip or zstd.
    /// An ISO image is for a CD-ROM drive: -H cdrom_image_path=NAME.
    #[command(after_help = "Example: gnt-os add debian13 debian-13-genericcloud-amd64.qcow2")]
    Add {
        /// The name by which -o selects the image
        #[arg(value_parser = values::os)]
        name: OsName,
        /// A file on this host, or an http or https URL that this host downloads
        #[arg(value_name = "FILE|URL", value_parser = NonEmptyStringValueParser::new())]
        source: String,
        #[command(flatten)]
        checks: ImageChecks,
        #[command(flatten)]
        owner: ImageOwner,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Make an image of the first disk of a stopped instance
    #[command(after_help = "Example: gnt-os capture web1 shop.web")]
    Capture {
        /// The instance
        #[arg(value_parser = values::instance)]
        instance: InstanceName,
        /// The image's name
        #[arg(value_parser = values::os)]
        name: OsName,
        #[command(flatten)]
        owner: ImageOwner,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Remove an image; the instances that were installed from it are not affected
    #[command(after_help = "Example: gnt-os remove debian13")]
    Remove {
        /// The image
        #[arg(value_parser = values::os)]
        name: OsName,
        /// Do not ask for confirmation on a terminal
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        operation: OperationFlags,
    },
    /// Change the parameters that the instances of an OS definition or variant inherit
    #[command(group = ArgGroup::new("change").required(true).multiple(true).args(["hv", "os_params", "os_parameters_private"]))]
    #[command(after_help = "Example:
  gnt-os modify -H kvm:disk_type=scsi-hd -O filesystem=xfs debian+stable")]
    Modify {
        /// The OS definition, or one of its variants
        #[arg(value_name = "OS[+VARIANT]", value_parser = values::os)]
        name: OsName,
        #[command(flatten)]
        hv: HvFlag,
        #[command(flatten)]
        os_params: OsFlag,
        #[command(flatten)]
        private: PrivateOsFlag,
        #[command(flatten)]
        operation: OperationFlags,
    },
}

/// The owner of a new image.
#[derive(Debug, Args)]
pub(crate) struct ImageOwner {
    /// Give it to this project alone; its name must then be PROJECT.NAME [default for a member: the project in the name]
    #[arg(long, value_parser = project::name)]
    pub(crate) project: Option<ProjectName>,
}

/// The conditions on the file of `gnt-os add`.
#[derive(Debug, Args)]
pub(crate) struct ImageChecks {
    /// Refuse the file unless it has this SHA-256 digest
    #[arg(long, value_name = "HEX", value_parser = |text: &str| digest(Algorithm::Sha256, text))]
    pub(crate) sha256: Option<Digest>,
    /// Refuse the file unless it has this SHA-512 digest
    #[arg(long, value_name = "HEX", value_parser = |text: &str| digest(Algorithm::Sha512, text))]
    pub(crate) sha512: Option<Digest>,
    /// Refuse the file unless it has the digest that this sums file, such as SHA512SUMS, lists for its name
    #[arg(long, value_name = "FILE|URL", value_parser = NonEmptyStringValueParser::new())]
    #[arg(conflicts_with_all = ["sha256", "sha512"])]
    pub(crate) sums: Option<String>,
    /// Refuse the file if it is larger than this, or unpacks to more; without it, unpacking stops at 32G
    #[arg(long, value_name = "SIZE", value_parser = values::size, allow_hyphen_values = true)]
    pub(crate) max_size: Option<u64>,
}

fn digest(algorithm: Algorithm, text: &str) -> Result<Digest, String> {
    let expected =
        format!("expected {} hexadecimal digits, as {}sum prints them", algorithm.digits(), algorithm.key());
    match Digest::parse(text) {
        Some(digest) if digest.algorithm() == algorithm => Ok(digest),
        Some(other) => {
            Err(format!("{expected}; for a digest of this length, use --{}", other.algorithm().key()))
        }
        None => Err(expected),
    }
}
