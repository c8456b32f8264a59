//! The contents of nftables tables, and the commands that turn one state into another.

use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Bridge,
    Inet,
}

impl Family {
    pub(super) const ALL: [Self; 2] = [Family::Bridge, Family::Inet];

    pub(super) fn as_str(self) -> &'static str {
        match self {
            Family::Bridge => "bridge",
            Family::Inet => "inet",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Set {
    /// Such as `type ipv4_addr`. It is the same for a name in every table.
    pub(super) declaration: &'static str,
    pub(super) elements: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Chain {
    /// The hook and the priority of a base chain. They are the same for a name in every table.
    pub(super) hook: Option<String>,
    pub(super) rules: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) sets: BTreeMap<String, Set>,
    pub(super) counters: BTreeSet<String>,
    pub(super) chains: BTreeMap<String, Chain>,
}

/// A table for each family that has something to do.
pub(super) type Ruleset = BTreeMap<Family, Table>;

/// The commands of one transaction.
#[derive(Debug, Default)]
pub(super) struct Script(pub(super) Vec<String>);

impl Script {
    /// Removes a table, if it exists.
    pub(super) fn remove(&mut self, family: Family, name: &str) {
        // Only an existing table can be deleted.
        self.0.extend(["add", "delete"].map(|verb| format!("{verb} table {} {name}", family.as_str())));
    }

    /// Changes the tables of one name. `flags` are for those that it creates.
    pub(super) fn change(&mut self, name: &str, flags: &str, old: &Ruleset, new: &Ruleset) {
        for family in Family::ALL {
            let table = format!("{} {name}", family.as_str());
            match (old.get(&family), new.get(&family)) {
                (None, None) => {}
                (Some(_), None) => self.0.push(format!("delete table {table}")),
                (Some(old), Some(new)) => self.change_table(&table, old, new),
                (None, Some(new)) => {
                    self.0.push(format!("add table {table} {flags}"));
                    self.change_table(&table, &Table::default(), new);
                }
            }
        }
    }

    /// Adds each object before the rules that use it, and deletes it after them.
    fn change_table(&mut self, table: &str, old: &Table, new: &Table) {
        let no_elements = BTreeSet::new();
        for (name, set) in &new.sets {
            let before = old.sets.get(name).map(|it| &it.elements);
            if before.is_none() {
                self.0.push(format!("add set {table} {name} {{ {}; }}", set.declaration));
            }
            let before = before.unwrap_or(&no_elements);
            for (verb, elements) in [("delete", before - &set.elements), ("add", &set.elements - before)] {
                if !elements.is_empty() {
                    self.0.push(format!(
                        "{verb} element {table} {name} {{ {} }}",
                        Vec::from_iter(elements).join(", ")
                    ));
                }
            }
        }
        self.0
            .extend(new.counters.difference(&old.counters).map(|name| format!("add counter {table} {name}")));
        for (name, chain) in new.chains.iter().filter(|(name, _)| !old.chains.contains_key(*name)) {
            let hook =
                chain.hook.as_ref().map(|hook| format!("{{ type filter hook {hook}; }}")).unwrap_or_default();
            self.0.push(format!("add chain {table} {name} {hook}"));
        }
        for (name, _) in old.chains.iter().filter(|(name, chain)| new.chains.get(*name) != Some(chain)) {
            self.0.push(format!("flush chain {table} {name}"));
        }
        for (name, chain) in new.chains.iter().filter(|(name, chain)| old.chains.get(*name) != Some(chain)) {
            self.0.extend(chain.rules.iter().map(|rule| format!("add rule {table} {name} {rule}")));
        }
        let chains = old.chains.keys().filter(|name| !new.chains.contains_key(*name));
        self.0.extend(chains.map(|name| format!("delete chain {table} {name}")));
        let sets = old.sets.keys().filter(|name| !new.sets.contains_key(*name));
        self.0.extend(sets.map(|name| format!("delete set {table} {name}")));
        self.0.extend(
            old.counters.difference(&new.counters).map(|name| format!("delete counter {table} {name}")),
        );
    }

    /// Whether it changes nothing but the elements of sets.
    pub(super) fn only_changes_elements(&self) -> bool {
        self.0.iter().all(|command| command.split(' ').nth(1) == Some("element"))
    }
}
