//! The steps that all listings share: the choice of columns and rows, their order, and `ganeti_compat`.

use std::{rc::Rc, time::Duration};

use muster_client::{Master, answer, fields::Context, filter::natural_order};
use muster_proto::v1::{ClusterInfo, GetClusterRequest, GroupInfo, ListGroupsRequest};

use crate::{
    args::{ConnectionFlags, FieldsFlags, ListFlags, Selector},
    exit::Failure,
    output::{
        field_list,
        fields::{Field, Row, Selection, select},
        print,
    },
};

/// Longest wait for `ganeti_compat` in a command that also works without a master.
const COMPAT_TIMEOUT: Duration = Duration::from_secs(2);

/// The fields of one kind of object.
pub(super) struct Listing<T: 'static> {
    pub(super) fields: &'static [Field<T>],
    pub(super) default: &'static [&'static str],
    /// The default columns with `ganeti_compat`.
    pub(super) ganeti_default: &'static [&'static str],
    /// The fields that Ganeti does not have, separated by blanks.
    pub(super) own: &'static str,
}

impl<T> Listing<T> {
    /// Validates the flags, connects, and chooses the columns.
    pub(super) async fn open(
        &self,
        connection: &ConnectionFlags,
        flags: &ListFlags,
        selectors: &[Selector],
    ) -> Result<(Master, Selection<T>), Failure> {
        let choose = |default| select(self.fields, default, flags)?.narrowed(&filters(selectors));
        let selection = match choose(self.default) {
            Ok(selection) => selection,
            Err(failure) => return Err(with_cluster_exit_code(connection, failure).await),
        };
        let master = Master::connect(connection).await?;
        let has_defaults = !flags.json && flags.output.as_ref().is_none_or(|fields| fields.starts_with('+'));
        if has_defaults && self.default != self.ganeti_default && cluster(&master).await?.ganeti_compat {
            return Ok((master, choose(self.ganeti_default)?));
        }
        Ok((master, selection))
    }

    /// Runs `list-fields`.
    pub(super) async fn list_fields(
        &self,
        connection: &ConnectionFlags,
        flags: &FieldsFlags,
    ) -> Result<(), Failure> {
        let hides_own = flags.names.is_empty() && !flags.all && is_compatible(connection).await;
        let hidden: Vec<&str> = self.own.split(' ').filter(|_| hides_own).collect();
        match field_list::render(self.fields, flags, &hidden) {
            Ok(text) => print(&text),
            Err(failure) => Err(with_cluster_exit_code(connection, failure).await),
        }
    }
}

/// Gives an unknown field Ganeti's exit code if the cluster asks for that.
async fn with_cluster_exit_code(connection: &ConnectionFlags, failure: Failure) -> Failure {
    let Failure::UnknownField(why) = failure else { return failure };
    if is_compatible(connection).await {
        Failure::GanetiUnknownField(why)
    } else {
        Failure::UnknownField(why)
    }
}

/// Whether a master answers, and has `ganeti_compat` on.
async fn is_compatible(connection: &ConnectionFlags) -> bool {
    let ask = async { cluster(&Master::connect(connection).await?).await };
    matches!(tokio::time::timeout(COMPAT_TIMEOUT, ask).await, Ok(Ok(cluster)) if cluster.ganeti_compat)
}

fn has_glob(selectors: &[Selector]) -> bool {
    selectors.iter().any(|selector| matches!(selector, Selector::Glob(_)))
}

/// Returns the names to ask the master for. Beside a glob they are matched like globs, so all objects are needed.
pub(super) fn names(selectors: &[Selector]) -> Vec<String> {
    let name = |selector: &Selector| match selector {
        Selector::Name(name) => Some(name.clone()),
        Selector::Glob(_) | Selector::Filter(_) => None,
    };
    if has_glob(selectors) { Vec::new() } else { selectors.iter().filter_map(name).collect() }
}

/// Returns the filters that the positional arguments stand for.
fn filters(selectors: &[Selector]) -> Vec<String> {
    let (mut filters, mut globs) = (Vec::new(), Vec::new());
    for selector in selectors {
        match selector {
            Selector::Name(glob) | Selector::Glob(glob) => globs.push(format!("name =* '{glob}'")),
            Selector::Filter(filter) => filters.push(filter.clone()),
        }
    }
    filters.extend(has_glob(selectors).then(|| globs.join(" or ")));
    filters
}

/// Sorts objects by name, with numbers by their value, unless they were `named`: those keep the order given.
pub(super) fn ordered<T>(mut objects: Vec<T>, named: &[String], name: fn(&T) -> &String) -> Vec<T> {
    if named.is_empty() {
        objects.sort_by(|left, right| natural_order(name(left), name(right)));
    }
    objects
}

pub(super) async fn cluster(master: &Master) -> Result<ClusterInfo, Failure> {
    Ok(answer(master.queries().get_cluster(GetClusterRequest {})).await?)
}

pub(super) async fn groups(master: &Master, names: Vec<String>) -> Result<Vec<GroupInfo>, Failure> {
    Ok(answer(master.queries().list_groups(ListGroupsRequest { names })).await?.groups)
}

/// Pairs objects with their context, which is fetched only if it is needed.
pub(super) async fn rows<T>(
    master: &Master,
    objects: Vec<T>,
    needs_context: bool,
) -> Result<Vec<Row<T>>, Failure> {
    let context = Rc::new(match needs_context {
        true => Context::new(cluster(master).await?, groups(master, Vec::new()).await?),
        false => Context::default(),
    });
    Ok(objects.into_iter().map(|object| Row { object, context: Rc::clone(&context) }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beside_a_glob_become_part_of_the_filter() {
        let (name, glob) = (Selector::Name("db1".into()), Selector::Glob("web*".into()));
        let plain = [name.clone(), Selector::Filter("vcpus > 1".into())];
        assert_eq!((names(&plain), filters(&plain)), (vec!["db1".to_owned()], vec!["vcpus > 1".to_owned()]));
        let mixed = [name, glob];
        assert!(names(&mixed).is_empty());
        assert_eq!(filters(&mixed), ["name =* 'db1' or name =* 'web*'"]);
    }
}
