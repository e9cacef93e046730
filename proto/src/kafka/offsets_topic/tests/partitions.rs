use super::*;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_partition_is_one_of_the_topic(group: String, partitions in 1..=u32::MAX) {
        let partition = partition_for_group(&group, NonZeroU32::new(partitions).expect("not 0"));
        prop_assert!(partition >= 0 && i64::from(partition) < i64::from(partitions));
    }
}
