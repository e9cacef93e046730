//! The dead letters that a broker itself writes for a share group (KIP-1191), here called *letters*.

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::NewRecord;

use super::super::{State, stored};
use super::{Settings, ShareRecord, ShareState};

impl State {
    /// Appends a letter for each of these rejected or dropped records, if the group's dead-letter topic
    /// exists.
    ///
    /// The letters go to the partition with the source's number, modulo the topic's partition count.
    pub(super) fn write_letters(
        &mut self,
        group: &str,
        source: &TopicPartition,
        records: &[ShareRecord],
        settings: &Settings,
    ) {
        if records.is_empty() || !self.topics.contains_key(settings.letter_topic.as_str()) {
            return;
        }

        let index = source.partition as usize;
        let originals = if settings.letters_have_copies {
            let log = &self.topics[&source.topic][index].log;
            stored::records_of(source.partition, log).unwrap_or_default()
        } else {
            Vec::new()
        };

        let Some(topic) = self.topics.get_mut(settings.letter_topic.as_str()) else { return };
        let Some(target_index) = index.checked_rem(topic.len()) else { return };
        let target = &mut topic[target_index];

        for record in records {
            let headers = letter_headers(group, source, record);
            let original = originals.iter().find(|original| original.offset == record.offset);
            let letter = NewRecord {
                key: original.and_then(|original| original.key.as_deref()),
                value: original.and_then(|original| original.value.as_deref()),
                headers: &headers.each_ref().map(|(name, value)| (*name, Some(value.as_bytes()))),
                ..NewRecord::default()
            };
            target.log.append_all(&[letter], target.epoch);
        }
    }
}

/// The headers that say which record a letter is about, and why the broker wrote it.
fn letter_headers(group: &str, source: &TopicPartition, record: &ShareRecord) -> [(&'static str, String); 6] {
    let message = match record.state {
        ShareState::Rejected => "Offset rejected by client.",
        _ => "Offset delivery count exceeded the threshold.",
    };

    [
        ("__dlq.errors.topic", source.topic.to_string()),
        ("__dlq.errors.partition", source.partition.to_string()),
        ("__dlq.errors.offset", record.offset.to_string()),
        ("__dlq.errors.group", group.to_owned()),
        ("__dlq.errors.delivery.count", record.delivery_count.to_string()),
        ("__dlq.errors.message", message.to_owned()),
    ]
}
