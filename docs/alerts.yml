# Prometheus alert rules for Troupe. List this file under `rule_files`, and adjust the limits to your service.
# A counter can rise before its first scrape, so the last seven rules also fire for a new series above zero.
groups:
  - name: troupe
    rules:
      - alert: TroupeMemberFailing
        expr: max by (group, consumer_id) (troupe_health{state="failing"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The member is failing. /readyz names the partition, the offset and the cause.
      - alert: TroupeMemberSuspended
        expr: max by (group, consumer_id) (troupe_health{state="suspended"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The member lacks its session or lease, or is loading a table or its state. /readyz says which.
      - alert: TroupeTopicMissing
        expr: max by (group, topic) (troupe_topic_missing) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A topic that the member reads, or needs for its dead letters, does not exist.
      - alert: TroupePartitionsUnowned
        # A partition without an owner has no lag series. Members report it only after the time allowed for a rebalance.
        expr: max by (group, member) (troupe_peer_fault_partitions{problem=~"gave_up|unclaimed"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Another member does not claim its partitions, so nobody reads them. The log has the cause and the remedy.
      - alert: TroupeRecordsLate
        # The first series has the topic's delay, troupe_topic_delay_seconds, subtracted already.
        # The second clause covers records without timestamps, as in Kafka 0.8 and 0.9. The third covers share groups, whose
        # members know the lag but not its age: it fires when a partition has had lag, and no accepted record, for five minutes.
        expr: |
          max by (group, topic) (troupe_partition_lag_seconds) > 300
          or max by (group, topic) (troupe_partition_end_offset offset 5m > troupe_partition_acked_offset
            unless troupe_partition_lag_seconds unless troupe_partition_retry_due_seconds)
          or max by (group, topic) (troupe_partition_lag_records offset 5m > 0 and min_over_time(troupe_partition_lag_records[5m]) > 0
            and on (group, topic, partition) sum by (group, topic, partition) (increase(troupe_share_accepted_records_total[5m])) == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A record has waited for over five minutes, beyond any delay of its topic.
      - alert: TroupeStreamNotPulled
        expr: max by (group, topic) (troupe_partition_unpulled_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: The application has not pulled a partition's records for over five minutes.
      - alert: TroupeTransactionOpen
        expr: max by (group, topic) (troupe_partition_open_transaction_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: Another producer's open transaction has held up a partition for over five minutes.
      - alert: TroupeNeverCommitted
        expr: max by (group) (troupe_never_committed_seconds) > 0
        labels: {severity: warning}
        annotations:
          summary: A member acknowledges records and never commits, so each start repeats them. Remove enable.auto.commit=false.
      - alert: TroupeHandlerErrors
        expr: |
          sum by (group) (rate(troupe_handler_errors_total[5m]))
          > 0.05 * sum by (group) (rate(troupe_handler_duration_seconds_count[5m]))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Over 5% of the handler calls fail.
      - alert: TroupeHandlerSlow
        expr: histogram_quantile(0.99, sum by (group, le) (rate(troupe_handler_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One handler call in a hundred takes over a second.
      - alert: TroupeWritesFailing
        expr: sum by (group) (rate(troupe_output_failures_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Writes keep failing, and hold back the commits of their inputs.
      - alert: TroupeTransactionsAborting
        expr: sum by (group) (rate(troupe_transactions_aborted_total[5m])) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Transactions keep failing. The log and the dashboard have the cause.
      - alert: TroupeStateNearlyFull
        expr: |
          sum by (group, consumer_id, topic) (troupe_state_bytes and troupe_state_restoring == 0 unless troupe_state_disk_bytes)
          / max by (group, consumer_id, topic) (troupe_state_max_bytes) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The member's durable state is near Changelog::max_bytes. Raise that, or add members.
      - alert: TroupeStateNotRestored
        expr: max by (group, topic, partition) (troupe_state_restoring) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: A partition has waited ten minutes for its durable state. The dashboard shows the cause.
      - alert: TroupeTimersLate
        expr: max by (group, topic, waits_for) (troupe_state_timer_overdue_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A timer or an expiry of durable state is over five minutes late.
      - alert: TroupeChangelogLost
        expr: max by (group, topic) (troupe_state_changelog_lost) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A changelog was deleted or recreated. Restarting its members loses their durable state.
      - alert: TroupeSessionLost
        expr: |
          sum by (group) (increase(troupe_group_lost_sessions_total[15m]) > 0
            or (troupe_group_lost_sessions_total > 0 unless last_over_time(troupe_group_lost_sessions_total[1h] offset 15m))
            or increase(troupe_zookeeper_lost_sessions_total[15m]) > 0
            or (troupe_zookeeper_lost_sessions_total > 0 unless last_over_time(troupe_zookeeper_lost_sessions_total[1h] offset 15m)))
        labels: {severity: warning}
        annotations:
          summary: A member lost its place in the group, so records since its last commit are repeated.
      - alert: TroupeResetSkippedRecords
        expr: |
          sum by (group) (increase(troupe_reset_skipped_records_total[15m]) > 0
            or (troupe_reset_skipped_records_total > 0 unless last_over_time(troupe_reset_skipped_records_total[1h] offset 15m)))
        labels: {severity: critical}
        annotations:
          summary: An offset reset skipped records, for example after retention deleted them.
      - alert: TroupeRecordsSkipped
        expr: |
          sum by (group) (increase(troupe_stream_skipped_total[15m]) > 0
            or (troupe_stream_skipped_total > 0 unless last_over_time(troupe_stream_skipped_total[1h] offset 15m)))
        labels: {severity: warning}
        annotations:
          summary: The failure policy or the application has skipped records.
      - alert: TroupeOutputDiscarded
        expr: |
          sum by (group) (increase(troupe_output_discarded_records_total[15m]) > 0
            or (troupe_output_discarded_records_total > 0 unless last_over_time(troupe_output_discarded_records_total[1h] offset 15m)))
        labels: {severity: warning}
        annotations:
          summary: The failure policy or an operator has discarded totals that their topic rejected.
      - alert: TroupeDeadLetters
        expr: |
          sum by (group) (increase(troupe_stream_dead_letters_total[15m]) > 0
            or (troupe_stream_dead_letters_total > 0 unless last_over_time(troupe_stream_dead_letters_total[1h] offset 15m)))
        labels: {severity: warning}
        annotations:
          summary: The failure policy has written dead letters.
      - alert: TroupeLastDeliveries
        expr: |
          sum by (group, topic) (increase(troupe_share_last_deliveries_total[15m]) > 0
            or (troupe_share_last_deliveries_total > 0 unless last_over_time(troupe_share_last_deliveries_total[1h] offset 15m)))
        labels: {severity: critical}
        annotations:
          summary: Records of a share group have reached their last delivery, after which the brokers give them up.
      - alert: TroupeLocksLost
        expr: |
          sum by (group, topic) (increase(troupe_share_lost_locks_total[15m]) > 0
            or (troupe_share_lost_locks_total > 0 unless last_over_time(troupe_share_lost_locks_total[1h] offset 15m)))
        labels: {severity: warning}
        annotations:
          summary: A member of a share group has lost locks, which repeats their records and uses up deliveries.
