use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::zk::topic_ids::TopicIds;

const LEADER: Opinion = Opinion { serves: true, differs: false };
const DISSENTER: Opinion = Opinion { serves: false, differs: true };
const DISPUTED: Verdict = Verdict::Unknown(ErrorCode::InconsistentTopicId);

fn id(number: u8) -> TopicId {
    TopicId([number; 16])
}

fn check_id(known: &TopicIds, id: TopicId, seconds: u64, opinions: &[Opinion]) -> Verdict {
    let mut check = IdCheck::new(known, id, Duration::from_secs(seconds));
    for opinion in opinions {
        if check.needs_opinions() {
            check.hear(*opinion);
        }
    }
    check.verdict()
}

#[test]
fn a_new_id_needs_a_leader_and_a_superseded_one_also_agreement_and_a_minute() {
    let known = TopicIds::default().succeeded_by(id(1).0).succeeded_by(id(2).0);
    for (number, seconds, opinions, expected) in [
        (2, 0, &[DISSENTER][..], Verdict::Same),
        (3, 0, &[DISSENTER, LEADER], Verdict::Recreated),
        (3, 600, &[Opinion::default()], DISPUTED),
        (1, 59, &[LEADER], DISPUTED),
        (1, 60, &[LEADER, Opinion::default()], Verdict::Recreated),
        (1, 60, &[LEADER, DISSENTER], DISPUTED),
        (1, 60, &[Opinion::default()], DISPUTED),
    ] {
        assert_eq!(check_id(&known, id(number), seconds, opinions), expected, "{number} {opinions:?}");
    }

    assert_eq!(check_id(&TopicIds::default(), id(1), 0, &[]), Verdict::Same, "the first id");
}

#[test]
fn only_a_new_leader_is_asked_and_only_about_a_known_epoch() {
    for (last_epoch, leader_epoch, reported, is_asked) in [
        (Some(3), Some(3), Some(4), true),
        (Some(3), None, Some(0), true),
        (Some(3), Some(4), Some(4), false),
        (Some(3), Some(5), Some(0), false),
        (Some(3), Some(3), None, false),
        (None, Some(3), Some(4), false),
    ] {
        let mut lineage = Lineage::default();
        lineage.moved(last_epoch);
        lineage.follow(leader_epoch);

        assert_eq!(lineage.question(0, reported).is_some(), is_asked, "{lineage:?} {reported:?}");
    }
}

#[test]
fn an_epoch_that_a_leader_of_a_lower_epoch_does_not_know_means_a_recreated_topic() {
    let lineage = Lineage { last_epoch: Epoch(5), ..Lineage::default() };
    for (epoch, end_offset, error, expected) in [
        (0, None, ErrorCode::None, Verdict::Recreated),
        (6, None, ErrorCode::None, Verdict::Same),
        (0, Some(20), ErrorCode::None, Verdict::Same),
        (0, None, ErrorCode::FencedLeaderEpoch, Verdict::Unknown(ErrorCode::FencedLeaderEpoch)),
    ] {
        let answer = EpochEnd { error, partition: 0, leader_epoch: None, end_offset };
        assert_eq!(lineage.judge(Some(epoch), Some(&answer), 10), expected, "{epoch} {answer:?}");
    }

    assert_eq!(lineage.judge(Some(0), None, 10), Verdict::Same, "the leader lacks the API");
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Record {
    /// Unique among all logs.
    value: usize,
    epoch: i32,
}

/// A partition whose every new leader has a prefix of the last leader's records.
#[derive(Default)]
struct Log {
    /// How often the topic was recreated, which is also its id.
    incarnation: u8,
    epoch: i32,
    records: Vec<Record>,
}

impl Log {
    /// An epoch ends where a later one starts (`LeaderEpochFileCache.endOffsetFor`).
    fn answer(&self, asked: i32) -> EpochEnd {
        let end = self.records.partition_point(|record| record.epoch <= asked);
        let is_known = asked <= self.epoch;

        EpochEnd {
            error: ErrorCode::None,
            partition: 0,
            leader_epoch: is_known.then_some(asked),
            end_offset: is_known.then_some(end as i64),
        }
    }
}

#[derive(Default)]
struct Reader {
    lineage: Lineage,
    known: TopicIds,
    /// The records before the position.
    passed: Vec<Record>,
}

impl Reader {
    /// What a comparison of the whole logs shows.
    fn first_lost_offset(&self, log: &Log) -> Option<i64> {
        let is_lost = |offset: &usize| log.records.get(*offset) != Some(&self.passed[*offset]);
        (0..self.passed.len()).find(is_lost).map(|offset| offset as i64)
    }

    fn validate_topic(&mut self, log: &Log) {
        let current = id(log.incarnation);
        let is_recreated = check_id(&self.known, current, 0, &[DISSENTER, LEADER]) == Verdict::Recreated;
        assert_eq!(is_recreated, self.lineage.is_other_topic(Some(current)));

        if is_recreated {
            self.lineage.recreated();
            self.passed.clear();
        }
        self.lineage.set_topic_id(Some(current));
        self.known = self.known.succeeded_by(current.0);

        // A broker that still reports a deleted topic is never believed.
        for deleted in 0..log.incarnation {
            assert_eq!(check_id(&self.known, id(deleted), 600, &[Opinion::default(), DISSENTER]), DISPUTED);
        }
    }

    fn validate_position(&mut self, log: &Log) {
        let epoch = Some(log.epoch);
        let answer = self.lineage.question(0, epoch).map(|question| log.answer(question.leader_epoch));

        match self.lineage.judge(epoch, answer.as_ref(), self.passed.len() as i64) {
            Verdict::CutAt { offset, epoch } => {
                assert_eq!(self.first_lost_offset(log), Some(offset));
                self.passed.truncate(offset as usize);
                self.lineage.moved(epoch);
            }
            verdict => assert_eq!((verdict, self.first_lost_offset(log)), (Verdict::Same, None)),
        }
        self.lineage.follow(epoch);
    }

    fn fetch(&mut self, log: &Log) {
        match log.records.get(self.passed.len()) {
            Some(record) => {
                self.passed.push(*record);
                self.lineage.fetched(record.epoch);
            }
            None => _ = self.lineage.found_log_end(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Append,
    Elect { lost_records: usize },
    Recreate,
    Fetch,
    FetchAtEnd,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => Just(Step::Append),
        4 => (0..4_usize).prop_map(|lost_records| Step::Elect { lost_records }),
        1 => Just(Step::Recreate),
        8 => Just(Step::Fetch),
        1 => Just(Step::FetchAtEnd),
    ];
    prop::collection::vec(step, 0..80)
}

proptest! {
    #[test]
    fn each_verdict_is_what_a_comparison_of_the_whole_logs_shows(steps in steps()) {
        let mut log = Log::default();
        let mut reader = Reader::default();

        for (value, step) in steps.into_iter().enumerate() {
            match step {
                Step::Append => log.records.push(Record { value, epoch: log.epoch }),
                Step::Elect { lost_records } => {
                    log.records.truncate(log.records.len().saturating_sub(lost_records));
                    log.epoch += 1;
                }
                Step::Recreate => log = Log { incarnation: log.incarnation + 1, ..Log::default() },
                Step::Fetch | Step::FetchAtEnd => {
                    reader.validate_topic(&log);
                    reader.validate_position(&log);

                    if let Step::FetchAtEnd = step {
                        reader.passed.clone_from(&log.records);
                        reader.lineage.moved(None);
                    }
                    reader.fetch(&log);
                }
            }
        }
    }
}
