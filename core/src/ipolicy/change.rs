//! Changes of an instance policy, in the syntax of Ganeti's options.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Bounds, InstancePolicy, Limit, Specs};
use crate::{
    amounts,
    disk_template::DiskTemplate,
    params::{ParamError, ParamValue, RESET, syntax},
};

type Pairs = BTreeMap<String, String>;

const KIND: &str = "policy";
const BOUNDS: &str = "ipolicy-bounds-specs";
const STD: &str = "ipolicy-std-specs";
const TEMPLATES: &str = "ipolicy-disk-templates";
const VCPU_RATIO: &str = "ipolicy-vcpu-ratio";
const SPINDLE_RATIO: &str = "ipolicy-spindle-ratio";
const MEMORY_RATIO: &str = "ipolicy-memory-ratio";
const DISK_RATIO: &str = "ipolicy-disk-ratio";
const HOST_MEMORY: &str = "ipolicy-host-memory";
const ENFORCE: &str = "enforce-capacity";
/// The options that set a whole part.
const WHOLE: [&str; 9] =
    [BOUNDS, STD, TEMPLATES, VCPU_RATIO, SPINDLE_RATIO, MEMORY_RATIO, DISK_RATIO, HOST_MEMORY, ENFORCE];
/// The options that set `min`, `max` and `std` of one limit.
const SPLIT: [(&str, Limit); 5] = [
    ("specs-cpu-count", Limit::CpuCount),
    ("specs-disk-count", Limit::DiskCount),
    ("specs-disk-size", Limit::DiskSize),
    ("specs-mem-size", Limit::MemorySize),
    ("specs-nic-count", Limit::NicCount),
];
/// Ganeti's templates that Muster lacks. A policy may list them, so that a site's policy can be copied.
const FOREIGN_TEMPLATES: [&str; 2] = ["blockdev", "gluster"];

/// Most ranges of a policy: the cluster's record is written with every commit.
const RANGES_MAX: usize = 16;
/// Longest value of an option, in bytes; it has room for that many complete ranges.
const VALUE_BYTES_MAX: usize = 8192;
/// The largest count in a policy.
const COUNT_MAX: u64 = 1_000_000;

/// A change of a policy, by the names of Ganeti's options without `--`: `ipolicy-bounds-specs`, `ipolicy-std-specs`,
/// `ipolicy-disk-templates`, `ipolicy-vcpu-ratio`, `ipolicy-spindle-ratio`, `specs-cpu-count`, `specs-disk-count`,
/// `specs-disk-size`, `specs-mem-size` and `specs-nic-count`; and by Muster's own `ipolicy-memory-ratio`,
/// `ipolicy-disk-ratio`, `ipolicy-host-memory` and `enforce-capacity`. The value `default` removes a part.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Pairs")]
pub struct PolicyChange(Pairs);

impl PolicyChange {
    /// Validates options and their values.
    pub fn from_pairs(pairs: Pairs) -> Result<Self, ParamError> {
        let whole = [BOUNDS, STD].into_iter().find(|option| pairs.contains_key(*option));
        let split = SPLIT.iter().find(|(option, _)| pairs.contains_key(*option));
        if let (Some(whole), Some((split, _))) = (whole, split) {
            return Err(ParamError(format!("cannot combine --{split} with --{whole}: use one of them")));
        }
        let change = PolicyChange(pairs);
        InstancePolicy::default().changed(&change)?;
        Ok(change)
    }

    pub fn to_pairs(&self) -> Pairs {
        self.0.clone()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl TryFrom<Pairs> for PolicyChange {
    type Error = ParamError;
    fn try_from(pairs: Pairs) -> Result<Self, ParamError> {
        Self::from_pairs(pairs)
    }
}

impl InstancePolicy {
    /// Returns the options that produce this policy from an empty one; also its form on the wire.
    pub fn to_pairs(&self) -> Pairs {
        let ranges: Vec<String> = self.bounds.iter().map(range_text).collect();
        let options = [
            (BOUNDS, (!ranges.is_empty()).then(|| ranges.join("//"))),
            (STD, (!self.std.is_empty()).then(|| specs_text(&self.std))),
            (TEMPLATES, self.disk_templates.as_ref().map(|words| words.join(","))),
            (VCPU_RATIO, self.vcpu_ratio.clone()),
            (SPINDLE_RATIO, self.spindle_ratio.clone()),
            (MEMORY_RATIO, self.memory_ratio.clone()),
            (DISK_RATIO, self.disk_ratio.clone()),
            (HOST_MEMORY, self.host_memory_mib.map(|mib| mib.to_string())),
            (ENFORCE, self.enforce_capacity.map(|is_on| if is_on { "yes" } else { "no" }.to_owned())),
        ];
        options.into_iter().filter_map(|(option, value)| Some((option.to_owned(), value?))).collect()
    }

    /// Returns the policy after a change, and refuses one that contradicts itself.
    pub fn changed(&self, change: &PolicyChange) -> Result<Self, ParamError> {
        let mut policy = self.clone();
        for (option, value) in &change.0 {
            if value.len() > VALUE_BYTES_MAX {
                return Err(ParamError::value(
                    KIND,
                    option,
                    value,
                    &format!("at most {VALUE_BYTES_MAX} bytes"),
                ));
            }
            policy.set(option, Some(value.trim()).filter(|value| *value != RESET))?;
        }
        policy.check()?;
        Ok(policy)
    }

    /// Returns a group's policy after a change. A change of single limits starts from the ranges that it inherits.
    pub fn changed_for_group(
        &self,
        change: &PolicyChange,
        cluster: &InstancePolicy,
    ) -> Result<Self, ParamError> {
        let mut policy = self.clone();
        if policy.bounds.is_empty() && SPLIT.iter().any(|(option, _)| change.0.contains_key(*option)) {
            policy.bounds.clone_from(&cluster.bounds);
        }
        let policy = policy.changed(change)?;
        if !policy.std.is_empty() {
            let why = "only the cluster has a standard instance: use gnt-cluster modify";
            return Err(ParamError(format!("cannot set std:{} for a group: {why}", specs_text(&policy.std))));
        }
        Ok(policy)
    }

    /// Applies one option; `None` removes its part.
    fn set(&mut self, option: &str, value: Option<&str>) -> Result<(), ParamError> {
        let ratio = |text| parse_ratio(option, text);
        match (option, value) {
            (BOUNDS, _) => self.bounds = value.map(parse_ranges).transpose()?.unwrap_or_default(),
            (STD, Some(list)) => change_specs(&mut self.std, STD, list)?,
            (STD, None) => self.std.clear(),
            (TEMPLATES, _) => self.disk_templates = value.map(parse_templates).transpose()?,
            (VCPU_RATIO, _) => self.vcpu_ratio = value.map(ratio).transpose()?,
            (SPINDLE_RATIO, _) => self.spindle_ratio = value.map(ratio).transpose()?,
            (MEMORY_RATIO, _) => self.memory_ratio = value.map(ratio).transpose()?,
            (DISK_RATIO, _) => self.disk_ratio = value.map(ratio).transpose()?,
            (HOST_MEMORY, _) => {
                self.host_memory_mib = value.map(|text| parse_size(option, text)).transpose()?
            }
            (ENFORCE, _) => {
                let switch = |text| {
                    bool::parse(text).ok_or_else(|| ParamError::value(KIND, option, text, "yes or no"))
                };
                self.enforce_capacity = value.map(switch).transpose()?;
            }
            _ => {
                let Some((_, limit)) = SPLIT.iter().find(|(split, _)| *split == option) else {
                    let known: Vec<&str> = WHOLE.into_iter().chain(SPLIT.map(|(split, _)| split)).collect();
                    return Err(ParamError::unknown(KIND, option, &known));
                };
                self.set_limit(option, *limit, value.unwrap_or("-min,-max,-std"))?;
            }
        }
        Ok(())
    }

    /// Applies `min=A,max=B,std=C` to one limit.
    fn set_limit(&mut self, option: &str, limit: Limit, list: &str) -> Result<(), ParamError> {
        if self.bounds.len() > 1 {
            return Err(ParamError(format!(
                "cannot apply --{option} to a policy with several ranges: use --{BOUNDS}"
            )));
        }
        let wrong =
            || ParamError::value(KIND, option, list, "min, max or std with values, such as min=1,max=8");
        let pairs = syntax::pairs(list)?;
        if pairs.is_empty() {
            return Err(wrong());
        }
        let mut range = self.bounds.pop().unwrap_or_default();
        for (key, value) in pairs {
            let specs = match key.as_str() {
                "min" => &mut range.min,
                "max" => &mut range.max,
                "std" => &mut self.std,
                _ => return Err(wrong()),
            };
            change_spec(specs, limit, &value)?;
        }
        self.bounds.extend((range != Bounds::default()).then_some(range));
        Ok(())
    }

    /// Checks that each minimum is at most its maximum, and that the standard instance is within a range.
    fn check(&self) -> Result<(), ParamError> {
        for range in &self.bounds {
            for (limit, min) in &range.min {
                if let Some(max) = range.max.get(limit).filter(|max| *max < min) {
                    let name = limit.as_str();
                    return Err(ParamError(format!(
                        "invalid policy: {name} has min={min}, which is above max={max}"
                    )));
                }
            }
        }
        match self.excesses(&self.std_values()).first() {
            Some(why) => {
                Err(ParamError(format!("invalid policy: the standard instance (std) is not allowed: {why}")))
            }
            None => Ok(()),
        }
    }
}

fn specs_text(specs: &Specs) -> String {
    specs.iter().map(|(limit, value)| format!("{}={value}", limit.as_str())).collect::<Vec<_>>().join(",")
}

fn range_text(range: &Bounds) -> String {
    let sides = [("min", &range.min), ("max", &range.max)].into_iter().filter(|(_, specs)| !specs.is_empty());
    sides.map(|(side, specs)| format!("{side}:{}", specs_text(specs))).collect::<Vec<_>>().join("/")
}

fn change_spec(specs: &mut Specs, limit: Limit, text: &str) -> Result<(), ParamError> {
    if text == RESET {
        specs.remove(&limit);
        return Ok(());
    }
    let name = limit.as_str();
    let wrong = || ParamError::value(KIND, name, text, &format!("a whole number from 0 to {COUNT_MAX}"));
    let value = match limit.is_size() {
        true => parse_size(name, text)?,
        false => amounts::whole(text).filter(|count| *count <= COUNT_MAX).ok_or_else(wrong)?,
    };
    specs.insert(limit, value);
    Ok(())
}

fn parse_size(name: &str, text: &str) -> Result<u64, ParamError> {
    let mib = if text == "0" { Some(0) } else { amounts::size(text).ok() };
    let accepted = "0 or a size up to 1024T, such as 512M or 1.5G (without a unit: MiB)";
    mib.ok_or_else(|| ParamError::value(KIND, name, text, accepted))
}

/// Applies `cpu-count=1,memory-size=1G`.
fn change_specs(specs: &mut Specs, option: &str, list: &str) -> Result<(), ParamError> {
    let pairs = syntax::pairs(list)?;
    if pairs.is_empty() {
        return Err(ParamError::value(
            KIND,
            option,
            list,
            "limits with values, such as cpu-count=1,memory-size=1G",
        ));
    }
    for (name, value) in pairs {
        let limit = Limit::ALL.into_iter().find(|limit| limit.as_str() == name);
        let limit = limit.ok_or_else(|| ParamError::unknown(KIND, &name, &Limit::ALL.map(Limit::as_str)))?;
        change_spec(specs, limit, &value)?;
    }
    Ok(())
}

/// Parses `min:LIST/max:LIST//min:LIST/max:LIST`.
fn parse_ranges(text: &str) -> Result<Vec<Bounds>, ParamError> {
    let accepted =
        format!("min:LIMIT=VALUE,.../max:LIMIT=VALUE,..., or up to {RANGES_MAX} such ranges joined by //");
    let wrong = || ParamError::value(KIND, BOUNDS, text, &accepted);
    let range = |text: &str| {
        let mut range = Bounds::default();
        for side in text.split('/') {
            let (specs, list) = match side.split_once(':') {
                Some(("min", list)) if range.min.is_empty() => (&mut range.min, list),
                Some(("max", list)) if range.max.is_empty() => (&mut range.max, list),
                Some(_) | None => return Err(wrong()),
            };
            change_specs(specs, BOUNDS, list)?;
        }
        if range == Bounds::default() { Err(wrong()) } else { Ok(range) }
    };
    let ranges: Vec<Bounds> = text.split("//").map(range).collect::<Result<_, _>>()?;
    if ranges.len() > RANGES_MAX { Err(wrong()) } else { Ok(ranges) }
}

fn parse_templates(list: &str) -> Result<Vec<String>, ParamError> {
    let mut words: Vec<String> = Vec::new();
    for given in list.split(',').map(str::trim) {
        let foreign = || FOREIGN_TEMPLATES.into_iter().find(|word| *word == given);
        let word =
            DiskTemplate::parse(given).map(DiskTemplate::ganeti_name).or_else(foreign).ok_or_else(|| {
                let known = [&DiskTemplate::ALL.map(DiskTemplate::ganeti_name)[..], &FOREIGN_TEMPLATES[..]]
                    .concat()
                    .join(", ");
                ParamError::value(KIND, TEMPLATES, given, &format!("a list of {known}"))
            })?;
        if !words.iter().any(|earlier| earlier == word) {
            words.push(word.to_owned());
        }
    }
    Ok(words)
}

/// Returns a ratio as Ganeti prints it: `4.0`.
fn parse_ratio(option: &str, text: &str) -> Result<String, ParamError> {
    let is_decimal = text.bytes().all(|b| b.is_ascii_digit() || b == b'.');
    let ratio = text.parse::<f64>().ok().filter(|ratio| is_decimal && (0.001..=1_000_000.0).contains(ratio));
    let wrong =
        || ParamError::value(KIND, option, text, "a decimal number from 0.001 to 1000000, such as 4.0");
    ratio.map(|ratio| format!("{ratio:?}")).ok_or_else(wrong)
}
