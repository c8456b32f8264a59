//! Compiles the protocol files without a system protoc and keeps the descriptor set for reflection.
use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../proto");
    let mut files = Vec::new();
    for entry in fs::read_dir("../proto/muster/v1")? {
        files.push(entry?.path());
    }
    files.sort();
    let descriptors = protox::compile(&files, ["../proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("muster.bin"), descriptors.encode_to_vec())?;
    // A node recognises a repeated call by the digest of its encoding, so maps in calls must have a fixed order.
    let ordered = [
        ".muster.v1.Guest",
        ".muster.v1.GuestDisk",
        ".muster.v1.GuestNic",
        ".muster.v1.OsContext",
        ".muster.v1.OsVerify",
        ".muster.v1.StorageAdd",
        ".muster.v1.StorageModify",
        ".muster.v1.StoragePool",
        ".muster.v1.VolumeDetails",
    ];
    let builder = ordered.into_iter().fold(tonic_prost_build::configure(), |all, name| all.btree_map(name));
    builder.compile_fds(descriptors)?;
    Ok(())
}
