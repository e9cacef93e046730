//! Keeps the retries of other groups from a handler. Those groups read them from the same topic themselves.

use std::sync::Arc;

use kafka_troupe_proto::letters::group_other_than;

use crate::actors::stream_queue::delivery::reader::for_each_record;
use crate::actors::stream_queue::{Failure, FetchedChunk, StreamQueue};

impl StreamQueue {
    /// Gives up and reports the records of a retry topic's chunk that have failed in another group. The names
    /// in `troupe.former.group.ids` count as this group.
    pub(crate) fn exclude_foreign_retries(&self, chunk: &mut FetchedChunk) {
        let Some(handler) = &self.parts.handler else { return };
        if chunk.is_screened {
            return;
        }
        chunk.is_screened = true;

        let handling = handler.handling();
        let mut own_names = vec![&*handling.group];
        own_names.extend(handling.former_groups.iter());

        let claim = &chunk.partition;
        let options = &self.parts.options;
        let offsets = chunk.fetch_offset.max(claim.positions.acked())..chunk.next_offset;
        let mut records = 0;
        let mut last = None;
        for_each_record(chunk, options, &mut options.decompressor(), offsets, |record| {
            let Some(group) = group_other_than(record.headers(), &own_names) else { return };

            let is_newly_excluded = claim.exclude(record.offset());
            if is_newly_excluded {
                records += 1;
                last = Some((record.offset(), group));
            }
        });

        let Some((offset, group)) = last else { return };
        let why = format!(
            "the record is a retry of group {group:?}; give each group its own retry topics. If this group \
             was renamed, set troupe.former.group.ids={group} and reset its offsets in this topic to get the \
             skipped retries"
        );
        tracing::error!(
            partition = %claim.topic_partition,
            records,
            last = offset,
            why,
            "retries of another group are skipped"
        );

        let last_skipped = Failure { partition: Arc::clone(claim), offset, why, attempts: 0 };
        self.report.count_skipped(records, last_skipped);
    }
}
