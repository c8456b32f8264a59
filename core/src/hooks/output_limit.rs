//! Limits the script output that a job stores. A job must fit in one record and one message, however many nodes ran its
//! hooks.

use super::{Captured, Class, HookPolicy, NodeAnswer, NodeReport, ScriptResult, group_identical};

/// What a job keeps of the output of one phase, in bytes. Two phases and the objections of an error then fit into a
/// message of 4 MiB, also when every byte is shown as four.
pub const PHASE_OUTPUT_BYTES_MAX: usize = 256 * 1024;

/// Most scripts in one hook directory of a node, its own and the cluster's together.
pub const SCRIPTS_MAX: usize = 1000;
/// The output of one node's scripts that is kept until the phase is over. More than a phase keeps, so that what was denied keeps
/// its words.
const NODE_OUTPUT_BYTES_MAX: usize = 1024 * 1024;
/// A script's name, and each note on it.
const WORDS_BYTES_MAX: usize = 1024;
/// Notes on a script.
const NOTES_MAX: usize = 16;

/// In a phase with more script results than this, the names of empty output files are not kept.
const RESULTS_WITH_ALL_PATHS_MAX: usize = 500;

/// A limiter for one node's script output, applied as it arrives.
#[derive(Debug, Default)]
pub struct NodeOutput {
    bytes: usize,
}

impl NodeOutput {
    /// Cuts what is longer than any honest node's words, and output where there is too much of it: each stream gets at most an
    /// eighth of what is left.
    pub fn limit(&mut self, script: &mut ScriptResult) {
        script.notes.truncate(NOTES_MAX);
        script.notes.iter_mut().chain([&mut script.name]).for_each(|text| cut_text(text, WORDS_BYTES_MAX));
        for stream in [&mut script.stdout, &mut script.stderr] {
            cut_text(&mut stream.path, WORDS_BYTES_MAX);
            cut_to(stream, (NODE_OUTPUT_BYTES_MAX - self.bytes) / 8);
            self.bytes += kept(stream);
        }
    }
}

fn cut_text(text: &mut String, bytes_max: usize) {
    text.truncate(text.floor_char_boundary(bytes_max));
}

/// Cuts output until a phase's reports are within the bound: scripts that allowed share one half of it, those that
/// did not the other. What is cut stays on its node, and [`Captured::cut`] tells of it.
pub fn limit_output(policy: &HookPolicy, reports: &mut [NodeReport]) {
    let mut streams: Vec<&mut Captured> =
        reports.iter_mut().flat_map(scripts_mut).flat_map(|it| [&mut it.stdout, &mut it.stderr]).collect();
    if streams.len() > 2 * RESULTS_WITH_ALL_PATHS_MAX {
        streams.iter_mut().filter(|stream| stream.total_bytes == 0).for_each(|stream| stream.path.clear());
    }
    if streams.iter().map(|stream| kept(stream)).sum::<usize>() > PHASE_OUTPUT_BYTES_MAX / 2 {
        share_identical(reports);
        limit_output_to(policy, reports, PHASE_OUTPUT_BYTES_MAX);
    }
}

/// Keeps output that is identical on many nodes only with the first of them (hook rule X10).
fn share_identical(reports: &mut [NodeReport]) {
    let nodes: Vec<_> = reports.iter().flat_map(|it| it.scripts().iter().map(|_| it.node.clone())).collect();
    let scripts = reports.iter().flat_map(NodeReport::scripts);
    let groups = group_identical(&nodes.iter().map(|node| node.as_str()).zip(scripts).collect::<Vec<_>>());
    let mut scripts: Vec<&mut ScriptResult> = reports.iter_mut().flat_map(scripts_mut).collect();
    for group in groups {
        for index in &group[1..] {
            let script = &mut *scripts[*index];
            if kept(&script.stdout) + kept(&script.stderr) > 0 {
                cut_to(&mut script.stdout, 0);
                cut_to(&mut script.stderr, 0);
                script.same_as = Some(nodes[group[0]].clone());
            }
        }
    }
}

fn limit_output_to(policy: &HookPolicy, reports: &mut [NodeReport], bytes_max: usize) {
    for allowed in [true, false] {
        let of_group = |script: &ScriptResult| (policy.class(&script.outcome) == Class::Success) == allowed;
        let mut streams: Vec<&mut Captured> = reports
            .iter_mut()
            .flat_map(scripts_mut)
            .filter(|script| of_group(script))
            .flat_map(|script| [&mut script.stdout, &mut script.stderr])
            .filter(|stream| kept(stream) > 0)
            .collect();
        if streams.iter().map(|stream| kept(stream)).sum::<usize>() <= bytes_max / 2 {
            continue;
        }
        let share = bytes_max / 2 / streams.len();
        for stream in &mut streams {
            cut_to(stream, share);
        }
    }
}

fn scripts_mut(report: &mut NodeReport) -> &mut [ScriptResult] {
    match &mut report.answer {
        NodeAnswer::Answered(result) | NodeAnswer::NotReached { partial: result, .. } => &mut result.scripts,
        NodeAnswer::Lost => &mut [],
    }
}

fn kept(stream: &Captured) -> usize {
    stream.head.len() + stream.tail.len()
}

fn cut_to(stream: &mut Captured, bytes_max: usize) {
    if kept(stream) <= bytes_max {
        return;
    }
    let end = if stream.tail.is_empty() { stream.head.clone() } else { std::mem::take(&mut stream.tail) };
    let half = bytes_max / 2;
    stream.tail = end[end.len().saturating_sub(half)..].to_vec();
    stream.head.truncate(half);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        hooks::{HookResult, ScriptOutcome},
        names::NodeName,
    };

    fn report(node: &str, code: u8, bytes: usize) -> NodeReport {
        let text: Vec<u8> = (0..bytes).map(|i| b'a' + u8::try_from(i % 26).unwrap()).collect();
        let script = ScriptResult {
            name: "10-x".to_owned(),
            outcome: if code == 0 { ScriptOutcome::Passed } else { ScriptOutcome::Failed { code } },
            duration_ms: 1,
            stdout: Captured {
                head: text,
                total_bytes: u64::try_from(bytes).unwrap(),
                ..Captured::default()
            },
            stderr: Captured::default(),
            notes: Vec::new(),
            same_as: None,
            origin: None,
        };
        let result = HookResult { scripts: vec![script], ..HookResult::default() };
        NodeReport {
            node: NodeName::parse(node).unwrap(),
            answer: NodeAnswer::Answered(result),
            duration_ms: 1,
        }
    }

    #[test]
    fn x10_identical_output_is_kept_once_and_whole() {
        let mut reports: Vec<NodeReport> = (0..1000).map(|n| report(&format!("n{n}"), 1, 5000)).collect();
        reports.push(report("other", 1, 4000));
        limit_output(&HookPolicy::default(), &mut reports);
        let results: Vec<_> = reports.iter().map(|it| (it.node.as_str(), &it.scripts()[0])).collect();
        let kept_bytes: Vec<usize> =
            results.iter().map(|(_, it)| kept(&it.stdout)).filter(|n| *n > 0).collect();
        assert_eq!(kept_bytes, [5000, 4000]);
        assert_eq!(results[999].1.same_as.as_ref().map(NodeName::as_str), Some("n0"));
        assert_eq!(group_identical(&results).iter().map(Vec::len).collect::<Vec<_>>(), [1000, 1]);
    }

    #[test]
    fn what_a_node_says_without_end_is_bounded() {
        let mut output = NodeOutput::default();
        let mut cut = |code, bytes| {
            let mut report = report("n1", code, bytes);
            let [script] = scripts_mut(&mut report) else { panic!("one script") };
            script.notes = vec!["\u{fc}".repeat(WORDS_BYTES_MAX); 2 * NOTES_MAX];
            output.limit(script);
            script.clone()
        };
        let first = cut(0, 64 * 1024);
        assert_eq!((kept(&first.stdout), first.notes.len()), (64 * 1024, NOTES_MAX));
        assert_eq!(first.notes[0].len(), WORDS_BYTES_MAX);
        let all: usize = (0..100).map(|_| kept(&cut(0, 64 * 1024).stdout)).sum();
        assert!(all < NODE_OUTPUT_BYTES_MAX, "{all}");
    }

    #[test]
    fn x4_a_job_keeps_a_bounded_copy_whatever_its_nodes_wrote() {
        let mut reports: Vec<NodeReport> = (0..50).map(|n| report(&format!("n{n}"), 0, 1000)).collect();
        reports.push(report("deny", 1, 900));
        let before = reports.clone();
        limit_output_to(&HookPolicy::default(), &mut reports, 100_000);
        assert_eq!(reports, before, "what fits is not touched");
        limit_output_to(&HookPolicy::default(), &mut reports, 2000);
        let kept_bytes: usize = reports.iter().flat_map(|r| r.scripts()).map(|s| kept(&s.stdout)).sum();
        assert!(kept_bytes <= 2000, "{kept_bytes}");
        let denial = &reports[50].scripts()[0].stdout;
        assert_eq!(kept(denial), 900, "a denial keeps its words though many others wrote more");
        let first = &reports[0].scripts()[0].stdout;
        assert!(first.cut() && first.visible().contains("[cut: "), "{}", first.visible());
        assert_eq!(first.tail.last(), before[0].scripts()[0].stdout.head.last(), "the end is kept too");
    }
}
