//! The assignors of Kafka's classic group protocol.

use std::fmt;

use super::AssignmentStrategy;

const JAVA_PACKAGE: &str = "org.apache.kafka.clients.consumer.";

/// How the leader of a broker group assigns partitions: an entry of `partition.assignment.strategy`.
///
/// `Range` and `RoundRobin` give the same results as Java's. No assignor considers racks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Assignor {
    /// `range`, Java's `RangeAssignor`: assigns consecutive ranges of each topic's partitions.
    Range,
    /// `roundrobin`, Java's `RoundRobinAssignor`: assigns all partitions of all topics in turn.
    RoundRobin,
    /// `cooperative-sticky`, Java's `CooperativeStickyAssignor`: moves few partitions, while the others keep
    /// flowing. Its result is at least as even as Java's, and it moves more partitions only to be more even.
    CooperativeSticky,
}

impl Assignor {
    /// The name that members offer in JoinGroup, which librdkafka also uses in its configuration.
    pub fn protocol_name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
            Self::CooperativeSticky => "cooperative-sticky",
        }
    }

    /// Whether a member that offers this assignor revokes all its partitions before each rebalance.
    pub fn is_eager(self) -> bool {
        self != Self::CooperativeSticky
    }

    /// Parses protocol names or Java class names, also in the form `[class a, class b]` of the Java
    /// consumer's log.
    pub(super) fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);

        let mut assignors = Vec::new();
        for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
            let assignor = Self::parse(name.strip_prefix("class ").unwrap_or(name))?;
            if !assignors.contains(&assignor) {
                assignors.push(assignor);
            }
        }

        if assignors.is_empty() {
            return Err("the list is empty; name range, roundrobin or cooperative-sticky".into());
        }
        Ok(assignors)
    }

    fn parse(name: &str) -> Result<Self, String> {
        // Shaded clients put a prefix before the package.
        let simple_name = name.split_once(JAVA_PACKAGE).map_or(name, |(_, class)| class);

        match simple_name.to_ascii_lowercase().as_str() {
            "range" | "rangeassignor" => Ok(Self::Range),
            "roundrobin" | "roundrobinassignor" => Ok(Self::RoundRobin),
            "cooperative-sticky" | "cooperativestickyassignor" => Ok(Self::CooperativeSticky),
            "sticky" | "stickyassignor" => Err(format!(
                "{name:?} is not supported; use cooperative-sticky, which the group's other members must \
                 also list"
            )),
            _ => Err(format!(
                "{name:?} is not one of range, roundrobin, cooperative-sticky, or their Java classes"
            )),
        }
    }
}

impl From<AssignmentStrategy> for Assignor {
    fn from(strategy: AssignmentStrategy) -> Self {
        match strategy {
            AssignmentStrategy::Range => Self::Range,
            AssignmentStrategy::RoundRobin => Self::RoundRobin,
        }
    }
}

impl fmt::Display for Assignor {
    /// Writes the value as it appears in a properties file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.protocol_name())
    }
}
