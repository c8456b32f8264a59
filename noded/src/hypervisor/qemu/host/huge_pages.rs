//! Checks a node's huge pages before QEMU asks for them, because its own error names neither them nor a number.

use muster_core::params::HvParams;

/// Refuses so much memory for a guest that takes huge pages, if too few are free.
pub(crate) fn check(hv: &HvParams, memory_mib: u64) -> Result<(), String> {
    let Some(size) = hv.hugepages else { return Ok(()) };
    let folder = format!("/sys/kernel/mm/hugepages/hugepages-{}kB", size.mib() * 1024);
    let [free, promised] = ["free", "resv"].map(|name| {
        let text = std::fs::read_to_string(format!("{folder}/{name}_hugepages"));
        text.unwrap_or_default().trim().parse::<u64>().unwrap_or(0)
    });
    let (needs, has, size) = (memory_mib.div_ceil(size.mib()), free.saturating_sub(promised), size.as_str());
    if needs > has {
        return Err(format!(
            "it needs {needs} huge pages of {size}, but {has} are free: raise {folder}/nr_hugepages"
        ));
    }
    Ok(())
}
