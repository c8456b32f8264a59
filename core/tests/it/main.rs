//! The generic laws: every operation's examples, driven through the engine over a model of the nodes.

mod admission;
mod approval;
mod cancel;
mod copy_check;
mod drive;
mod effect_objects;
mod effects;
mod emptying;
mod ended;
mod ending;
mod follow_up;
mod guards;
mod kill;
mod large_site;
mod laws;
mod lost_commits;
mod lost_replicas;
mod new_master;
mod pairs;
mod problems;
mod queue;
mod rehearse;
mod restart;
#[path = "../../../tests/seeds.rs"]
mod seeds;
mod stored;
mod survivors;
mod trash;
mod undone;
mod workflows;
mod world;
mod write_guards;
