//! Unions, intersections and differences, of sets and of sorted sets.

use std::collections::BTreeMap;

use crate::keyspace::view::View;
use crate::keyspace::work_costs;
use crate::memory::collection::index::Lookup;
use crate::memory::collection::{Collection, cursor};
use crate::memory::element::{Element, Kind};
use crate::protocol::error::Result;
use crate::protocol::numbers::at_least;

/// The number of members that a union collects before it removes duplicates.
const DEDUP_BATCH_SIZE: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Union,
    Intersection,
    Difference,
}

/// A member with its score.
pub type Scored<'a> = (&'a [u8], f64);

/// The input collections of a set operation, and how their scores are combined.
pub struct Operands<'a> {
    view: View<'a>,
    /// The collections, each with the weight of its scores. There is at least one.
    pub weighted: Vec<(&'a Collection, f64)>,
    /// Combines two scores of the same member.
    pub aggregate: fn(f64, f64) -> f64,
    /// Whether every score counts as 1.
    pub ignores_scores: bool,
    /// The number of members after which an intersection stops.
    limit: usize,
}

pub fn sum(one: f64, other: f64) -> f64 {
    nan_to_zero(one + other)
}

fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// Parses the value of `LIMIT`, for [`Operands::count_common`].
pub fn limit(argument: &[u8]) -> Result<usize> {
    at_least(0, argument, "ERR LIMIT can't be negative")
}

impl<'a> Operands<'a> {
    pub fn of<'k>(
        view: View<'a>,
        keys: impl Iterator<Item = &'k [u8]>,
        kinds: &[Kind],
    ) -> Result<Operands<'a>> {
        let weighted =
            keys.map(|key| Ok((view.any_of(key, kinds)?, 1.0))).collect::<Result<_>>()?;
        Ok(Operands { view, weighted, aggregate: sum, ignores_scores: false, limit: usize::MAX })
    }

    /// Counts the intersection, up to `limit` unless that is 0.
    pub fn count_common(self, limit: usize) -> Result<usize> {
        if limit > 0 && self.view.pays_per_visit() {
            return self.count_first_common(limit);
        }
        let limit = if limit == 0 { self.limit } else { limit };
        Ok(Operands { limit, ..self }.combine(Operator::Intersection)?.len())
    }

    fn count_first_common(mut self, limit: usize) -> Result<usize> {
        self.weighted.sort_by_key(|(collection, _)| collection.len());
        let (first, others, mut count) = (self.weighted[0], self.prepare_lookups(limit), 0);
        for (member, _) in scored(first) {
            let found = others.iter().take_while(|(other, _)| other.contains(member)).count();
            self.view.try_spend((1 + member.len() / work_costs::BYTES_PER_UNIT) * (1 + found))?;
            count += usize::from(found == others.len());
            if count == limit {
                break;
            }
        }
        Ok(count)
    }

    pub fn combine(mut self, operator: Operator) -> Result<Vec<Scored<'a>>> {
        if operator != Operator::Difference {
            // Redis adds scores in this order, too, which decides how they are rounded.
            self.weighted.sort_by_key(|(collection, _)| collection.len());
        }
        let first = self.weighted[0];
        let full_scan_work = self
            .weighted
            .iter()
            .map(|(each, _)| work_costs::of(*each))
            .fold(0, usize::saturating_add);
        let lookup_work = work_costs::of(first.0).saturating_mul(self.weighted.len());
        self.view.try_spend(if operator == Operator::Union {
            full_scan_work
        } else {
            full_scan_work.min(lookup_work)
        })?;
        if operator != Operator::Union {
            self.view.check_gathered(first.0.len().min(self.limit))?;
        }
        Ok(match operator {
            Operator::Union => {
                self.view.try_charge(full_scan_work * 3 * work_costs::STEPS_PER_UNIT)?; // for sorting all members
                self.compute_union()?
            }
            Operator::Intersection => {
                let others = self.prepare_lookups(self.limit);
                let in_all = |(member, score)| {
                    let mut score = if self.ignores_scores { first.1 } else { score };
                    for (other, weight) in &others {
                        score = (self.aggregate)(score, self.weigh(other.score(member)?, *weight));
                    }
                    Some((member, score))
                };
                // Visiting members in cursor order makes consecutive lookups hit the same cached
                // leaf.
                let members = first.0.scan(0).map(|(_, each)| weighted_member(each, first.1));
                members.filter_map(in_all).take(self.limit).collect()
            }
            Operator::Difference if lookup_work <= full_scan_work => {
                let others = self.prepare_lookups(usize::MAX);
                let is_elsewhere = |member| others.iter().any(|(other, _)| other.contains(member));
                scored(first).filter(|(member, _)| !is_elsewhere(member)).collect()
            }
            Operator::Difference => {
                let mut left: BTreeMap<_, _> = scored(first).collect();
                self.weighted[1..]
                    .iter()
                    .copied()
                    .flat_map(scored)
                    .for_each(|(member, _)| _ = left.remove(member));
                left.into_iter().collect()
            }
        })
    }

    /// Prepares the operands after the first for looking up at most `limit` members of the first.
    fn prepare_lookups(&self, limit: usize) -> Vec<(Lookup<'a>, f64)> {
        /// Limits the number of temporary indexes, because their memory is not charged to the
        /// request.
        const MAX_INDEXED: usize = 1024;
        let lookups =
            |place| if place < MAX_INDEXED { limit.min(self.weighted[0].0.len()) } else { 0 };
        let others = self.weighted[1..].iter().enumerate();
        others
            .map(|(place, (other, weight))| (Lookup::new(other, lookups(place)), *weight))
            .collect()
    }

    fn weigh(&self, score: f64, weight: f64) -> f64 {
        if self.ignores_scores { weight } else { score * weight }
    }

    /// Returns the union in cursor order. Large operands are already in that order, so sorting only
    /// has to merge them, and it is the fastest order for building a collection.
    fn compute_union(&self) -> Result<Vec<Scored<'a>>> {
        let settle = |all: &mut Vec<((u64, &[u8]), f64)>| {
            all.sort_by_key(|(key, _)| *key);
            all.dedup_by(|(key, score), (first, sum)| {
                (key == first).then(|| *sum = (self.aggregate)(*sum, *score)).is_some()
            });
            self.view.check_gathered(all.len()).map(|()| all.len() / 2 * 3 + DEDUP_BATCH_SIZE)
        };
        let (mut all, mut most) = (Vec::new(), DEDUP_BATCH_SIZE);
        for (collection, weight) in &self.weighted {
            for (_, each) in collection.scan(0) {
                all.push((
                    (cursor(each.member), each.member),
                    nan_to_zero(self.weigh(each.score(), *weight)),
                ));
                if all.len() > most {
                    most = settle(&mut all)?;
                }
            }
        }
        settle(&mut all)?;
        Ok(all.into_iter().map(|((_, member), score)| (member, score)).collect())
    }
}

fn scored((collection, weight): (&Collection, f64)) -> impl Iterator<Item = Scored<'_>> {
    collection.iter().map(move |element| weighted_member(element, weight))
}

fn weighted_member(element: Element<'_>, weight: f64) -> Scored<'_> {
    (element.member, nan_to_zero(element.score() * weight))
}
