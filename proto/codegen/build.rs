//! Compiles the protocol files without a system protoc and keeps the descriptor set for reflection.
use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;
use prost_types::FileDescriptorSet;

mod schema;

fn main() -> Result<(), Box<dyn Error>> {
    for input in ["../proto", "../previous.bin", "made_up"] {
        println!("cargo:rerun-if-changed={input}");
    }
    let mut files = Vec::new();
    for entry in fs::read_dir("../proto/muster/v1")? {
        files.push(entry?.path());
    }
    files.sort();
    let descriptors = protox::compile(&files, ["../proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("muster.bin"), descriptors.encode_to_vec())?;
    let previous = FileDescriptorSet::decode(&fs::read("../previous.bin")?[..])?;
    fs::write(out.join("schema.rs"), schema::tables(&descriptors, &previous))?;
    let made_up = |file| protox::compile([file], ["made_up"]);
    fs::write(
        out.join("made_up.rs"),
        schema::tables(&made_up("current.proto")?, &made_up("previous.proto")?),
    )?;
    // A node recognises a repeated call by the digest of its encoding, so maps in calls must have a fixed order.
    let ordered = [
        ".muster.v1.DiskLimits",
        ".muster.v1.Guest",
        ".muster.v1.GuestDisk",
        ".muster.v1.GuestNic",
        ".muster.v1.HostFacts",
        ".muster.v1.OsContext",
        ".muster.v1.OsVerify",
        ".muster.v1.StorageAdd",
        ".muster.v1.StorageModify",
        ".muster.v1.StoragePool",
        ".muster.v1.VolumeDetails",
    ];
    let builder = ordered.into_iter().fold(tonic_prost_build::configure(), |all, name| all.btree_map(name));
    builder.compile_fds(descriptors)?;
    let path = out.join("muster.v1.rs");
    fs::write(&path, without_async_trait(&fs::read_to_string(&path)?).ok_or("tonic's output has changed")?)?;
    Ok(())
}

/// Rewrites the service traits so that a plain `async fn` implements their methods.
///
/// `#[async_trait]` gives each method lifetime bounds, under which rustc cannot use its cache of proofs. It
/// then proves for each method, several times, that the daemon's whole state is `Send`.
fn without_async_trait(code: &str) -> Option<String> {
    let mut traits = code.split("    #[async_trait]\n");
    let mut text = traits.next()?.to_owned();
    for rest in traits {
        let (body, after) = rest.split_at(rest.find("\n    }\n")?);
        let mut methods = body.split("  async fn ");
        text += methods.next()?;
        for method in methods {
            let (signature, next) = method.split_once(';')?;
            let (head, output) = signature.split_once(" -> ")?;
            text += &format!("  fn {head} -> impl Future<Output = {output}> + std::marker::Send;{next}");
        }
        text += after;
    }
    Some(text)
}
