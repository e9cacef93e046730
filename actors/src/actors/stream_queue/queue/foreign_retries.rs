//! Keeps the retries of other groups from a handler. Those groups read them from the same topic themselves.

use std::sync::Arc;

use kafka_troupe_proto::letters::group_other_than;

use crate::actors::stream_queue::delivery::reader::for_each_record;
use crate::actors::stream_queue::{Failure, FetchedChunk, StreamQueue};

impl StreamQueue {
    /// Gives up and reports the records of a retry topic's chunk that have failed in another group. The names in
    /// `troupe.former.group.ids` count as this group.
    pub(crate) fn exclude_foreign_retries(&self, chunk: &mut FetchedChunk) {
        let Some(handler) = &self.parts.handler else { return };
        if std::mem::replace(&mut chunk.is_screened, true) {
            return;
        }

        let handling = handler.handling();
        let mut own_names = vec![&*handling.group];
        own_names.extend(handling.former_groups.iter());

        let (claim, options) = (&chunk.partition, &self.parts.options);
        let offsets = chunk.fetch_offset.max(claim.positions.acked())..chunk.next_offset;
        let (mut records, mut last) = (0, None);
        for_each_record(chunk, options, &mut options.decompressor(), offsets, |record| {
            if let Some(group) = group_other_than(record.headers(), &own_names)
                && claim.exclude(record.offset())
            {
                records += 1;
                last = Some((record.offset(), group));
            }
        });
        let Some((offset, group)) = last else { return };
        let why = format!(
            "the record is a retry of group {group:?}; give each group its own retry topics. If this group was renamed, \
             set troupe.former.group.ids={group} and reset its offsets in this topic to get the skipped retries"
        );
        tracing::error!(partition = %claim.topic_partition, records, last = offset, why, "retries of another group are skipped");
        self.report
            .count_skipped(records, Failure { partition: Arc::clone(claim), offset, why, attempts: 0 });
    }
}
