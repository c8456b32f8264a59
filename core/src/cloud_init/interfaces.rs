//! The numbers in the names `eth0`, `eth1` and so on, which a seed gives to a guest's NICs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::devices::{Device, Slot};

/// The interface number of the NIC in each slot. Empty while the numbers are the positions in the list of NICs.
///
/// Firewall rules and other settings in a guest name interfaces, so a NIC keeps its number when others come and go. Its slot
/// identifies it, because that survives a new MAC address, an export and a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(Slot, u8)>", into = "Vec<(Slot, u8)>")]
pub struct InterfaceNumbers(pub BTreeMap<Slot, u8>);

impl From<Vec<(Slot, u8)>> for InterfaceNumbers {
    fn from(pairs: Vec<(Slot, u8)>) -> Self {
        InterfaceNumbers(pairs.into_iter().collect())
    }
}

impl From<InterfaceNumbers> for Vec<(Slot, u8)> {
    fn from(numbers: InterfaceNumbers) -> Self {
        numbers.0.into_iter().collect()
    }
}

impl InterfaceNumbers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a distinct number for each NIC. One that has none yet gets the lowest free number.
    pub fn of(&self, nics: &[impl Device]) -> Vec<u8> {
        let mut numbers: Vec<Option<u8>> = Vec::new();
        for nic in nics {
            let own = self.0.get(&nic.slot()).copied();
            numbers.push(own.filter(|_| !numbers.contains(&own)));
        }
        let mut free = (0..u8::MAX).filter(|number| !numbers.contains(&Some(*number)));
        numbers.iter().map(|own| own.or_else(|| free.next()).unwrap_or(u8::MAX)).collect()
    }

    /// Follows a change of the list of NICs, so that those which remain keep their numbers.
    pub(crate) fn follow<D: Device>(&mut self, before: &[D], after: &[D]) {
        let remains = |(nic, _): &(&D, u8)| after.iter().any(|it| it.id() == nic.id());
        let kept =
            before.iter().zip(self.of(before)).filter(remains).map(|(nic, number)| (nic.slot(), number));
        let numbers = InterfaceNumbers(kept.collect()).of(after);
        self.0.clear();
        if numbers != self.of(after) {
            self.0.extend(after.iter().map(|nic| nic.slot()).zip(numbers));
        }
    }
}
