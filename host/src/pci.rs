//! The PCI devices that a node's configuration offers to guests.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use muster_core::params::PciDevices;

/// The address of one function (`0000:01:00.0`), or of all functions of a device (`0000:01:00`).
#[derive(Debug, Clone, PartialEq, Eq)]
struct Address(String);

impl Address {
    /// Also takes the form of `lspci`, without the domain.
    fn parse(text: &str) -> Option<Self> {
        let domain = if text.matches(':').count() == 1 { "0000:" } else { "" };
        let full = format!("{domain}{}", text.to_ascii_lowercase());
        let shape = full.replace(|c: char| c.is_ascii_hexdigit(), "0");
        let is_function = shape == "0000:00:00.0" && full.ends_with(|c| ('0'..='7').contains(&c));
        (is_function || shape == "0000:00:00").then_some(Address(full))
    }

    fn functions(&self) -> Vec<String> {
        match self.0.contains('.') {
            true => vec![self.0.clone()],
            false => (0..8).map(|function| format!("{}.{function}", self.0)).collect(),
        }
    }
}

/// The interchangeable devices of each name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PciMap(BTreeMap<String, Vec<Address>>);

impl PciMap {
    /// Validates the table `pci_devices`. An error has the wrong text and the reason.
    pub(crate) fn parse(written: &BTreeMap<String, Vec<String>>) -> Result<Self, (&str, &'static str)> {
        let (mut map, mut taken) = (PciMap::default(), BTreeSet::new());
        for (name, texts) in written {
            if !PciDevices::is_name(name) {
                return Err((
                    name,
                    "a name has up to 32 lower-case letters, digits, - and _, and starts with a letter",
                ));
            }
            for text in texts {
                let address =
                    Address::parse(text).ok_or((&**text, "expected an address such as 0000:01:00.0"))?;
                if !address.functions().into_iter().all(|function| taken.insert(function)) {
                    return Err((text, "the device is listed twice"));
                }
                map.0.entry(name.clone()).or_default().push(address);
            }
        }
        Ok(map)
    }

    /// Returns the directory of the PCI bus below a host's root.
    pub fn bus(root: &Path) -> PathBuf {
        root.join("sys/bus/pci")
    }

    /// Lists the devices of a name that the host has, each as the addresses of its functions.
    pub fn present(&self, root: &Path, name: &str) -> Vec<Vec<String>> {
        let exists = |function: &String| Self::bus(root).join("devices").join(function).exists();
        let functions = |address: &Address| Vec::from_iter(address.functions().into_iter().filter(exists));
        self.0.get(name).into_iter().flatten().map(functions).filter(|found| !found.is_empty()).collect()
    }

    /// Counts them for each name.
    pub fn counts(&self, root: &Path) -> BTreeMap<String, u32> {
        let count =
            |name: &String| (name.clone(), self.present(root, name).len().try_into().unwrap_or(u32::MAX));
        self.0.keys().map(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<PciMap, &'static str> {
        PciMap::parse(&toml::from_str(text).unwrap()).map_err(|(_, why)| why)
    }

    #[test]
    fn a_device_has_the_functions_that_exist() {
        let root = tempfile::tempdir().unwrap();
        for function in ["0000:af:00.0", "0000:af:00.1", "0000:02:00.0", "0000:02:00.1"] {
            std::fs::create_dir_all(PciMap::bus(root.path()).join("devices").join(function)).unwrap();
        }
        let found = parse("gpu = ['AF:00', '0000:02:00.1', '03:00']").unwrap().present(root.path(), "gpu");
        assert_eq!(found, [vec!["0000:af:00.0", "0000:af:00.1"], vec!["0000:02:00.1"]]);
    }

    #[test]
    fn wrong_tables_are_refused() {
        assert!(parse("a = ['01:00']\nb = ['01:00.1']").unwrap_err().contains("twice"));
        assert!(parse("GPU = []").unwrap_err().contains("lower-case"));
        for address in ["../x", "01:00.8", "10de:2204"] {
            assert!(parse(&format!("a = ['{address}']")).unwrap_err().contains("expected an address"));
        }
    }
}
