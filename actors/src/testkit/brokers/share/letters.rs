//! The broker's own dead letters (KIP-1191).

use kafka_troupe_proto::TopicPartition;
use kafka_troupe_proto::kafka::records::NewRecord;

use super::super::{State, stored};
use super::{Settings, ShareRecord, ShareState};

impl State {
    /// Appends a letter for each of these rejected or dropped records, if the group's dead-letter topic exists.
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
        let originals = match settings.letters_have_copies {
            true => stored::records_of(source.partition, &self.topics[&source.topic][index].log)
                .unwrap_or_default(),
            false => Vec::new(),
        };
        let Some(topic) = self.topics.get_mut(settings.letter_topic.as_str()) else { return };
        let Some(target) = index.checked_rem(topic.len()).map(|index| &mut topic[index]) else { return };
        for record in records {
            let message = match record.state {
                ShareState::Rejected => "Offset rejected by client.",
                _ => "Offset delivery count exceeded the threshold.",
            };
            let headers = [
                ("__dlq.errors.topic", source.topic.to_string()),
                ("__dlq.errors.partition", source.partition.to_string()),
                ("__dlq.errors.offset", record.offset.to_string()),
                ("__dlq.errors.group", group.to_owned()),
                ("__dlq.errors.delivery.count", record.delivery_count.to_string()),
                ("__dlq.errors.message", message.to_owned()),
            ];
            let original = originals.iter().find(|it| it.offset == record.offset);
            let letter = NewRecord {
                key: original.and_then(|it| it.key.as_deref()),
                value: original.and_then(|it| it.value.as_deref()),
                headers: &headers.each_ref().map(|(name, value)| (*name, Some(value.as_bytes()))),
                ..NewRecord::default()
            };
            target.log.append_all(&[letter], target.epoch);
        }
    }
}
