//! Converts placement options, and the requests and results of balancing and capacity planning.

use muster_core::{
    names::AllocatorName,
    ops::{DISK_MIB_MAX, PlacementOptions},
    placement::{Amounts, BalanceOptions, BalancePlan, Capacity, CapacityRequest, Move, text},
};

use super::{WireError, message::Field};
use crate::v1;

/// The most violations that a plan names.
const REMAINING_MAX: usize = 100;

fn count(number: impl TryInto<u64>) -> u64 {
    number.try_into().unwrap_or(0)
}

impl From<PlacementOptions> for v1::PlacementOptions {
    fn from(options: PlacementOptions) -> Self {
        options.write().unwrap_or_default()
    }
}

/// The default options are left out.
impl Field for PlacementOptions {
    type Wire = Option<v1::PlacementOptions>;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let v1::PlacementOptions {
            allocator,
            group,
            ignore_capacity,
            ignore_soft_errors,
            best_effort,
            is_proposal,
        } = wire.unwrap_or_default();
        let name = |text: String| {
            AllocatorName::parse(&text)
                .map_err(|error| WireError::wrong("placement.allocator", &text, error.why()))
        };
        let (allocator, group) = (allocator.map(name).transpose()?, Field::read("placement.group", group)?);
        Ok(PlacementOptions {
            allocator,
            group,
            ignore_capacity,
            ignore_soft_errors,
            best_effort,
            is_proposal,
        })
    }
    fn write(self) -> Self::Wire {
        let PlacementOptions {
            allocator,
            group,
            ignore_capacity,
            ignore_soft_errors,
            best_effort,
            is_proposal,
        } = self;
        let (allocator, group) = (allocator.map(Into::into), group.write());
        Some(v1::PlacementOptions {
            allocator,
            group,
            ignore_capacity,
            ignore_soft_errors,
            best_effort,
            is_proposal,
        })
        .filter(|wire| *wire != v1::PlacementOptions::default())
    }
}

impl From<Amounts> for v1::Amounts {
    fn from(amounts: Amounts) -> Self {
        v1::Amounts {
            memory_mib: count(amounts.memory),
            disk_mib: count(amounts.disk),
            vcpus: count(amounts.vcpus),
        }
    }
}

impl From<&v1::PlanBalanceRequest> for BalanceOptions {
    fn from(wire: &v1::PlanBalanceRequest) -> Self {
        let v1::PlanBalanceRequest {
            only_violations,
            max_copied_mib,
            max_steps,
            group,
            seed,
            with_end_state: _,
            weigh_load: _,
        } = wire.clone();
        BalanceOptions { only_violations, max_copied_mib, max_steps, group, seed }
    }
}

pub fn balance_plan(plan: BalancePlan, with_end_state: bool) -> v1::BalancePlan {
    let step = |Move { instance, from, to, copied_mib, batch }| v1::BalanceStep {
        instance,
        from_primary: from.primary,
        from_secondary: from.secondary,
        primary: to.primary,
        secondary: to.secondary,
        copied_mib,
        batch,
    };
    let remaining = plan.end.problems();
    v1::BalancePlan {
        steps: plan.moves.into_iter().map(step).collect(),
        score_before: plan.score_before,
        score_after: plan.end.score(),
        violations_before: count(plan.problems_before.len()),
        violations_after: count(remaining.len()),
        remaining: remaining
            .iter()
            .take(REMAINING_MAX)
            .map(|it| format!("{} {}", it.object, it.text))
            .collect(),
        warnings: Vec::new(),
        peak_load: None,
        end_state: if with_end_state { text::write(&plan.end) } else { String::new() },
    }
}

/// Reads a request for the capacity.
///
/// # Errors
/// Names the field, its value and what would be right.
pub fn capacity_request(wire: v1::GetCapacityRequest) -> Result<CapacityRequest, WireError> {
    if let Some(mib) = wire.disk_mib.filter(|mib| !(1..=DISK_MIB_MAX).contains(mib)) {
        return Err(WireError::wrong(
            "disk_mib",
            &mib.to_string(),
            "the size of a disk must be from 1M to 1024T",
        ));
    }
    Ok(CapacityRequest {
        vetoes: Default::default(),
        template: Field::read("disk_template", wire.disk_template)?,
        be: Field::read("be_params", wire.be_params)?,
        disk_mib: wire.disk_mib,
        tags: Field::read("tags", wire.tags)?,
        group: wire.group,
    })
}

impl From<Capacity> for v1::Capacity {
    fn from(Capacity { size, groups, is_lower_bound, limits, explanation }: Capacity) -> Self {
        let (memory_mib, vcpus) = (size.be.memory_mib(), size.be.vcpus.0.into());
        v1::Capacity {
            warnings: Vec::new(),
            disk_template: size.template.write(),
            size: Some(v1::Amounts { memory_mib, disk_mib: size.disk_mib, vcpus }),
            count: count(groups.values().sum::<usize>()),
            groups: groups.into_iter().map(|(name, fit)| (name, count(fit))).collect(),
            is_lower_bound,
            limits: limits
                .into_iter()
                .map(|(cause, nodes)| v1::CapacityLimit { cause, nodes: count(nodes) })
                .collect(),
            explanation,
        }
    }
}
