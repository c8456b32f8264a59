//! Arguments of `gnt-os`.

use clap::{ArgGroup, Subcommand, builder::NonEmptyStringValueParser};
use muster_core::{names::OsName, os_image::Sha256Hex};

use super::{
    common::OperationFlags,
    list::OsQuery,
    params::{HvFlag, OsFlag, PrivateOsFlag},
    values,
};

/// Verbs of `gnt-os`.
#[derive(Debug, Subcommand)]
pub(crate) enum OsVerb {
    #[command(flatten)]
    Query(OsQuery),
    /// Add a raw or qcow2 image that instances can be installed from
    #[command(after_help = "Example: gnt-os add debian13 debian-13-genericcloud-amd64.qcow2")]
    Add {
        /// The name by which -o selects the image
        #[arg(value_parser = values::os)]
        name: OsName,
        /// A file on this host, or an http or https URL that this host downloads
        #[arg(value_name = "FILE|URL", value_parser = NonEmptyStringValueParser::new())]
        source: String,
        /// Refuse the file unless it has this SHA-256 digest
        #[arg(long, value_name = "HEX", value_parser = sha256)]
        sha256: Option<Sha256Hex>,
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

fn sha256(text: &str) -> Result<Sha256Hex, String> {
    Sha256Hex::parse(text)
        .ok_or_else(|| "expected 64 hexadecimal digits, as sha256sum prints them".to_owned())
}
