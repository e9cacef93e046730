//! Finds deliveries of a member that no longer reads the partition.

use std::collections::BTreeMap;

/// Follows which member reads each partition of one topic.
///
/// Claims are ordered by their start. A claim that delivers has a live lease after its start, so it precedes its
/// successor. By default a member's claim is taken to start with each delivery that does not follow its previous one.
#[derive(Debug, Default)]
pub struct Readers {
    are_claims_reported: bool,
    partitions: BTreeMap<i32, Partition>,
    claims: u64,
    hand_overs: u64,
}

#[derive(Debug, Default)]
struct Partition {
    /// The latest claim of each member.
    claims: BTreeMap<String, Claim>,
    /// The number and the member of the newest claim that has delivered.
    reader: Option<(u64, String)>,
}

#[derive(Debug)]
struct Claim {
    number: u64,
    next: Option<i64>,
    late: u32,
}

impl Readers {
    /// For members that report each claim before its first delivery.
    pub fn with_reported_claims() -> Self {
        Self { are_claims_reported: true, ..Self::default() }
    }

    /// Reports that a member starts a partition.
    pub fn claimed(&mut self, member: &str, partition: i32) {
        self.claims += 1;
        let claim = Claim { number: self.claims, next: None, late: 0 };
        self.partitions.entry(partition).or_default().claims.insert(member.to_owned(), claim);
    }

    /// Reports that a member's process has ended. Its predecessor may then resume where it had stopped.
    pub fn ended(&mut self, member: &str) {
        for partition in self.partitions.values_mut() {
            partition.reader.take_if(|(_, reader)| reader == member);
        }
    }

    /// Reports a delivery, and returns whether it is late: a newer claim has delivered before it.
    ///
    /// A process can stop between the lease check and its handler's first instruction, so one delivery of a replaced
    /// claim may be late. A second one was checked after the first was observed, and fails as two readers.
    pub fn delivered(&mut self, member: &str, partition: i32, offset: i64) -> Result<bool, String> {
        match self.partitions.get(&partition).and_then(|it| it.claims.get(member)) {
            None if self.are_claims_reported => {
                return Err(format!("{member} got {partition}@{offset} without starting the partition"));
            }
            Some(claim) if self.are_claims_reported || claim.next.is_none_or(|next| next == offset) => {}
            _ => self.claimed(member, partition),
        }
        let Partition { claims, reader } = self.partitions.entry(partition).or_default();
        let claim = claims.get_mut(member).expect("the member has a claim");
        claim.next = Some(offset + 1);
        match reader {
            Some((number, _)) if *number == claim.number => Ok(false),
            Some((number, successor)) if *number > claim.number => {
                claim.late += 1;
                match claim.late {
                    1 => Ok(true),
                    _ => Err(format!(
                        "two readers: {member} got {partition}@{offset} after {successor} took over"
                    )),
                }
            }
            _ => {
                let before = reader.replace((claim.number, member.to_owned()));
                self.hand_overs += u64::from(before.is_some_and(|(_, before)| before != member));
                Ok(false)
            }
        }
    }

    /// How often a partition has moved to another member.
    pub fn hand_overs(&self) -> u64 {
        self.hand_overs
    }
}
