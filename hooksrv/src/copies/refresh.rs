//! Brings the working trees in line with the copies and with this host's own files (hook rules C2 and C4). All functions block.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering},
};

use muster_core::{
    hooks::{HookPhase, HookSet},
    names::NodeName,
};
use muster_host::{error_chain, hook_scan::ScriptCopy, hook_scripts::read_script, lock};

use super::{
    CopyError,
    listing::Listing,
    snapshot::{DATA_PREFIX, MARKER, Snapshot},
    store::{HookCopies, State, tree_name},
    tree::{TreeFiles, WorkingTree},
};

const MISSING: &str = "the copy has not reached this node";
/// The tree of this host's guards that need a data file of an origin.
const OWN_TREE: &str = "own";

impl HookCopies {
    /// Updates the working trees, and returns the copies in the order of their precedence.
    pub(super) fn refresh(&self, state: &mut State) -> Arc<Vec<ScriptCopy>> {
        // A guard must not run on data that is out of date.
        let own_failure = self.read_own_files(state).err().map(|error| error_chain(&error));
        let own = state.own_data.as_ref().map(|own| own.version.set.clone());
        let mut trees = vec![(OWN_TREE.to_owned(), state.borrowers.clone(), own)];
        for origin in state.others() {
            let scripts = origin.scripts.iter().map(|script| (script.clone(), origin.name.clone())).collect();
            trees.push((tree_name(origin), scripts, state.held.get(&origin.id).map(|it| it.set.clone())));
        }
        trees.retain(|(_, scripts, _)| !scripts.is_empty());

        let mut listed = Vec::new();
        for (tree, scripts, version) in &trees {
            let failure = own_failure.clone().or_else(|| {
                self.update_tree(state, tree, scripts, version.as_ref()?)
                    .err()
                    .map(|error| error_chain(&error))
            });
            for (script, origin) in scripts {
                let Some((directory, name)) = script.split_once('/') else { continue };
                let is_held = version.as_ref().is_some_and(|version| version.has(script));
                listed.push(ScriptCopy {
                    origin: origin.clone(),
                    directory: directory.to_owned(),
                    name: name.to_owned(),
                    tree: self.trees_dir().join(tree),
                    failure: if is_held { failure.clone() } else { Some(MISSING.to_owned()) },
                    is_own: tree == OWN_TREE,
                });
            }
        }
        state.trees.retain(|name, tree| trees.iter().any(|(used, ..)| used == name) || !remove_unused(tree));
        self.has_files.store(!state.origins.is_empty() || !state.trees.is_empty(), Ordering::Relaxed);
        let listed = Arc::new(listed);
        *lock(&self.listed) = Arc::clone(&listed);
        listed
    }

    fn read_own_files(&self, state: &mut State) -> Result<(), CopyError> {
        if state.held.is_empty() {
            state.own_data = None;
            state.borrowers.clear();
            return Ok(());
        }
        let mut listing = Listing::of_data(&self.hooks_dir)?;
        let lacking = lacking_files(state, &listing);
        let mut borrowers = BTreeMap::new();
        if !lacking.is_empty() {
            let whole = Listing::of_origin(&self.hooks_dir)?;
            borrowers
                .extend(whole.scripts.iter().filter_map(|it| Some((it.clone(), self.lender(it, &lacking)?))));
            if !borrowers.is_empty() {
                listing = whole;
                listing.scripts.retain(|script| borrowers.contains_key(script));
            }
        }
        let snapshot = Snapshot::take(&self.hooks_dir, &listing, state.own_data.as_ref(), &self.store)?;
        let digest = snapshot.version.digest;
        state.borrowers = borrowers;
        if state.own_data.replace(snapshot).is_some_and(|before| before.version.digest != digest) {
            self.prune(state);
        }
        Ok(())
    }

    /// Returns the origin of a lacking file that a guard of this host names. Post scripts keep writing to `hooks_dir`.
    fn lender(&self, script: &str, lacking: &[(String, NodeName)]) -> Option<NodeName> {
        let (_, HookPhase::Pre) = HookPhase::of_directory(script.split_once('/')?.0)? else { return None };
        let content = read_script(&self.hooks_dir.join(script)).ok()??;
        let text = String::from_utf8_lossy(&content);
        lacking.iter().find(|(name, _)| text.contains(name)).map(|(_, origin)| origin.clone())
    }

    fn update_tree(
        &self,
        state: &mut State,
        name: &str,
        scripts: &BTreeMap<String, NodeName>,
        version: &HookSet,
    ) -> Result<(), CopyError> {
        let own = state.own_data.iter().map(|own| &own.version.set);
        let layers = Vec::from_iter(own.chain(state.versions().map(|(_, set)| set)));
        let wanted = TreeFiles::select(scripts.keys(), version, &layers);
        let open = |name: &String| WorkingTree::open(&self.trees_dir(), name, &self.kept_dir);
        state.trees.entry(name.to_owned()).or_insert_with_key(open).update(&wanted, &self.store)
    }
}

/// Lists the origins' data files that this host lacks, each by its first name below `hooks_dir`, and with its origin.
fn lacking_files(state: &State, own: &Listing) -> Vec<(String, NodeName)> {
    let own = BTreeSet::from_iter(own.data.iter().map(|(_, path)| path.as_str()));
    let mut lacking = Vec::new();
    for (origin, set) in state.versions() {
        let paths = set.entries().filter_map(|(key, _)| key.strip_prefix(DATA_PREFIX));
        let paths = paths.filter(|path| !own.contains(path) && !path.ends_with(MARKER));
        let names = BTreeSet::from_iter(paths.filter_map(|path| path.split('/').next()));
        // The files beside a script belong to that script.
        let names = names.into_iter().filter(|name| HookPhase::of_directory(name).is_none());
        lacking.extend(names.map(|name| (name.to_owned(), origin.name.clone())));
    }
    lacking
}

/// Removes a tree unless a run uses it; whether it was removed.
fn remove_unused(tree: &WorkingTree) -> bool {
    if tree.is_in_use() {
        return false;
    }
    let removed = tree.remove();
    if let Err(error) = &removed {
        tracing::warn!(error = error_chain(error), "cannot remove a copy of hook scripts");
    }
    removed.is_ok()
}
