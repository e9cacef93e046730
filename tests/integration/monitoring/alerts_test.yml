# For `promtool test rules`. Each rule is quiet after 30 minutes, and fires after 60.
rule_files: [../../../docs/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - series: 'troupe_health{group="g",consumer_id="a",state="failing"}'
        values: 0x30 1x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeMemberFailing}
      - eval_time: 60m
        alertname: TroupeMemberFailing
        exp_alerts:
          - exp_labels: {severity: critical, group: g, consumer_id: a}
            exp_annotations:
              summary: The member is failing. /readyz names the partition, the offset and the cause.
  - interval: 1m
    input_series:
      - series: 'troupe_health{group="g",consumer_id="a",state="suspended"}'
        values: 0x27 1 1 1 1x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeMemberSuspended}
      - eval_time: 60m
        alertname: TroupeMemberSuspended
        exp_alerts:
          - exp_labels: {severity: critical, group: g, consumer_id: a}
            exp_annotations:
              summary: The member lacks its session or lease, or is loading a table or its state. /readyz says which.
  - interval: 1m
    input_series:
      - series: 'troupe_partition_lag_seconds{group="g",consumer_id="a",topic="t"}'
        values: 200x30 400x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeRecordsLate}
      - eval_time: 60m
        alertname: TroupeRecordsLate
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t}
            exp_annotations:
              summary: "A record has waited for over five minutes, beyond any delay of its topic."
  - interval: 1m
    input_series:
      - series: 'troupe_handler_errors_total{group="g",consumer_id="a"}'
        values: 0+1x30 40+10x30
      - series: 'troupe_handler_duration_seconds_count{group="g",consumer_id="a"}'
        values: 0+100x61
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeHandlerErrors}
      - eval_time: 60m
        alertname: TroupeHandlerErrors
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: Over 5% of the handler calls fail.
  - interval: 1m
    input_series:
      - series: 'troupe_handler_duration_seconds_bucket{group="g",consumer_id="a",le="1"}'
        values: 0+100x30 3090+90x30
      - series: 'troupe_handler_duration_seconds_bucket{group="g",consumer_id="a",le="2.5"}'
        values: 0+100x61
      - series: 'troupe_handler_duration_seconds_bucket{group="g",consumer_id="a",le="+Inf"}'
        values: 0+100x61
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeHandlerSlow}
      - eval_time: 60m
        alertname: TroupeHandlerSlow
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: One handler call in a hundred takes over a second.
  - interval: 1m
    input_series:
      - series: 'troupe_output_failures_total{group="g",consumer_id="a"}'
        values: 0x27 1 1 1 2+1x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeWritesFailing}
      - eval_time: 60m
        alertname: TroupeWritesFailing
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: Writes keep failing, and hold back the commits of their inputs.
  - interval: 1m
    input_series:
      - series: 'troupe_transactions_aborted_total{group="g",consumer_id="a"}'
        values: 0x27 1 1 1 2+1x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeTransactionsAborting}
      - eval_time: 60m
        alertname: TroupeTransactionsAborting
        exp_alerts:
          - exp_labels: {severity: critical, group: g}
            exp_annotations:
              summary: Transactions keep failing. The log and the dashboard have the cause.
  - interval: 1m
    input_series:
      - series: 'troupe_group_lost_sessions_total{group="g",consumer_id="a"}'
        values: 0x55 1x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeSessionLost}
      - eval_time: 60m
        alertname: TroupeSessionLost
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: A member lost its place in the group, so records since its last commit are repeated.
  - interval: 1m
    input_series:
      - series: 'troupe_reset_skipped_records_total{group="g",consumer_id="a"}'
        values: 0x55 1x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeResetSkippedRecords}
      - eval_time: 60m
        alertname: TroupeResetSkippedRecords
        exp_alerts:
          - exp_labels: {severity: critical, group: g}
            exp_annotations:
              summary: An offset reset skipped records, for example after retention deleted them.
  - interval: 1m
    input_series:
      - series: 'troupe_zookeeper_lost_sessions_total{group="g",consumer_id="a"}'
        values: 0x55 1x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeSessionLost}
      - eval_time: 60m
        alertname: TroupeSessionLost
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: A member lost its place in the group, so records since its last commit are repeated.
  # records without timestamps, and a share group: both keep up with a small lag, and then stand still
  - interval: 1m
    input_series:
      - series: 'troupe_partition_end_offset{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 10+100x61
      - series: 'troupe_partition_acked_offset{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 0+100x40 4000x20
      - series: 'troupe_partition_lag_records{group="q",consumer_id="a",topic="t",partition="0"}'
        values: 10x61
      - series: 'troupe_share_accepted_records_total{group="q",consumer_id="a",topic="t",partition="0"}'
        values: 0+100x40 4000x20
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeRecordsLate}
      - eval_time: 60m
        alertname: TroupeRecordsLate
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t}
            exp_annotations:
              summary: "A record has waited for over five minutes, beyond any delay of its topic."
          - exp_labels: {severity: warning, group: q, topic: t}
            exp_annotations:
              summary: "A record has waited for over five minutes, beyond any delay of its topic."
  # a reset at the start precedes the first scrape
  - interval: 1m
    input_series:
      - series: 'troupe_reset_skipped_records_total{group="g",consumer_id="a"}'
        values: _x55 9x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeResetSkippedRecords}
      - eval_time: 60m
        alertname: TroupeResetSkippedRecords
        exp_alerts:
          - exp_labels: {severity: critical, group: g}
            exp_annotations:
              summary: An offset reset skipped records, for example after retention deleted them.
  - interval: 1m
    input_series:
      - series: 'troupe_stream_skipped_total{group="g",consumer_id="a"}'
        values: 0x55 1x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeRecordsSkipped}
      - eval_time: 60m
        alertname: TroupeRecordsSkipped
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: The failure policy or the application has skipped records.
  - interval: 1m
    input_series:
      - series: 'troupe_stream_dead_letters_total{group="g",consumer_id="a"}'
        values: 0x55 1x5
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeDeadLetters}
      - eval_time: 60m
        alertname: TroupeDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: The failure policy has written dead letters.
  - interval: 1m
    input_series:
      - series: 'troupe_topic_missing{group="g",consumer_id="a",topic="t"}'
        values: _x40 1x20
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeTopicMissing}
      - eval_time: 60m
        alertname: TroupeTopicMissing
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t}
            exp_annotations:
              summary: A topic that the member reads, or needs for its dead letters, does not exist.
  - interval: 1m
    input_series:
      - series: 'troupe_share_last_deliveries_total{group="g",consumer_id="a",topic="rising",partition="0"}'
        values: 0x55 1x5
      - series: 'troupe_share_last_deliveries_total{group="g",consumer_id="a",topic="new",partition="0"}'
        values: _x55 2x5
      - series: 'troupe_share_last_deliveries_total{group="g",consumer_id="a",topic="past",partition="0"}'
        values: 3x60
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeLastDeliveries}
      - eval_time: 60m
        alertname: TroupeLastDeliveries
        exp_alerts:
          - exp_labels: {severity: critical, group: g, topic: rising}
            exp_annotations:
              summary: Records of a share group have reached their last delivery, after which the brokers give them up.
          - exp_labels: {severity: critical, group: g, topic: new}
            exp_annotations:
              summary: Records of a share group have reached their last delivery, after which the brokers give them up.
  - interval: 1m
    input_series:
      - series: 'troupe_share_lost_locks_total{group="g",consumer_id="a",topic="rising",partition="0"}'
        values: 0x55 1x5
      - series: 'troupe_share_lost_locks_total{group="g",consumer_id="a",topic="new",partition="0"}'
        values: _x55 2x5
      - series: 'troupe_share_lost_locks_total{group="g",consumer_id="a",topic="past",partition="0"}'
        values: 3x60
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeLocksLost}
      - eval_time: 60m
        alertname: TroupeLocksLost
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: rising}
            exp_annotations:
              summary: A member of a share group has lost locks, which repeats their records and uses up deliveries.
          - exp_labels: {severity: warning, group: g, topic: new}
            exp_annotations:
              summary: A member of a share group has lost locks, which repeats their records and uses up deliveries.
  - interval: 1m
    input_series:
      - series: 'troupe_partition_unpulled_seconds{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 200x30 400x30
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeStreamNotPulled}
      - eval_time: 60m
        alertname: TroupeStreamNotPulled
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t}
            exp_annotations:
              summary: The application has not pulled a partition's records for over five minutes.
  - interval: 1m
    input_series:
      - series: 'troupe_partition_open_transaction_seconds{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 200x30 400x30
      - series: 'troupe_never_committed_seconds{group="g",consumer_id="a"}'
        values: _x40 300+60x20
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeTransactionOpen}
      - {eval_time: 30m, alertname: TroupeNeverCommitted}
      - eval_time: 60m
        alertname: TroupeTransactionOpen
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t}
            exp_annotations:
              summary: Another producer's open transaction has held up a partition for over five minutes.
      - eval_time: 60m
        alertname: TroupeNeverCommitted
        exp_alerts:
          - exp_labels: {severity: warning, group: g}
            exp_annotations:
              summary: A member acknowledges records and never commits, so each start repeats them. Remove enable.auto.commit=false.
  - interval: 1m
    input_series:
      - series: 'troupe_output_discarded_records_total{group="rising",consumer_id="a"}'
        values: 0x55 1x5
      - series: 'troupe_output_discarded_records_total{group="past",consumer_id="a"}'
        values: 3x60
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeOutputDiscarded}
      - eval_time: 60m
        alertname: TroupeOutputDiscarded
        exp_alerts:
          - exp_labels: {severity: warning, group: rising}
            exp_annotations:
              summary: The failure policy or an operator has discarded totals that their topic rejected.
  - interval: 1m
    input_series:
      # The first fault of this member ends after a minute.
      - series: 'troupe_peer_fault_partitions{group="g",consumer_id="a",member="scala",problem="gave_up"}'
        values: _x29 2 2 stale 2x28
      - series: 'troupe_peer_fault_partitions{group="g",consumer_id="b",member="scala",problem="gave_up"}'
        values: _x40 2x20
      - series: 'troupe_peer_fault_partitions{group="g",consumer_id="a",member="other",problem="unclaimed"}'
        values: _x40 1x20
      - series: 'troupe_peer_fault_partitions{group="g",consumer_id="a",member="owner",problem="holds"}'
        values: 1x60
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupePartitionsUnowned}
      - eval_time: 60m
        alertname: TroupePartitionsUnowned
        exp_alerts:
          - exp_labels: {severity: critical, group: g, member: scala}
            exp_annotations:
              summary: Another member does not claim its partitions, so nobody reads them. The log has the cause and the remedy.
          - exp_labels: {severity: critical, group: g, member: other}
            exp_annotations:
              summary: Another member does not claim its partitions, so nobody reads them. The log has the cause and the remedy.
  - interval: 1m
    input_series:
      - series: 'troupe_state_max_bytes{group="g",consumer_id="a",topic="t"}'
        values: 1000x60
      - series: 'troupe_state_bytes{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 400x40 500x20
      - series: 'troupe_state_bytes{group="g",consumer_id="a",topic="t",partition="1"}'
        values: 400x60
      - series: 'troupe_state_restoring{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 0x60
      - series: 'troupe_state_restoring{group="g",consumer_id="a",topic="t",partition="1"}'
        values: 0x60
      # What a restore has read does not count towards the limit yet.
      - series: 'troupe_state_bytes{group="g",consumer_id="a",topic="t",partition="2"}'
        values: 0x21 300x39
      - series: 'troupe_state_restoring{group="g",consumer_id="a",topic="t",partition="2"}'
        values: 0x21 1x39
      # With a disk, the limit is that of a cache.
      - series: 'troupe_state_max_bytes{group="g",consumer_id="a",topic="cached"}'
        values: 1000x60
      - series: 'troupe_state_bytes{group="g",consumer_id="a",topic="cached",partition="0"}'
        values: 900x60
      - series: 'troupe_state_restoring{group="g",consumer_id="a",topic="cached",partition="0"}'
        values: 0x60
      - series: 'troupe_state_disk_bytes{group="g",consumer_id="a",topic="cached",partition="0"}'
        values: 5000x60
      - series: 'troupe_state_timer_overdue_seconds{group="g",consumer_id="a",topic="t",partition="0",waits_for="input"}'
        values: 1x40 1+60x20
      - series: 'troupe_state_changelog_lost{group="g",consumer_id="a",topic="t",partition="0"}'
        values: 0x40 1x20
    alert_rule_test:
      - {eval_time: 30m, alertname: TroupeStateNearlyFull}
      - {eval_time: 30m, alertname: TroupeStateNotRestored}
      - {eval_time: 30m, alertname: TroupeTimersLate}
      - {eval_time: 30m, alertname: TroupeChangelogLost}
      - eval_time: 60m
        alertname: TroupeStateNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, group: g, consumer_id: a, topic: t}
            exp_annotations:
              summary: The member's durable state is near Changelog::max_bytes. Raise that, or add members.
      - eval_time: 60m
        alertname: TroupeStateNotRestored
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t, partition: "2"}
            exp_annotations:
              summary: A partition has waited ten minutes for its durable state. The dashboard shows the cause.
      - eval_time: 60m
        alertname: TroupeTimersLate
        exp_alerts:
          - exp_labels: {severity: warning, group: g, topic: t, waits_for: input}
            exp_annotations:
              summary: A timer or an expiry of durable state is over five minutes late.
      - eval_time: 60m
        alertname: TroupeChangelogLost
        exp_alerts:
          - exp_labels: {severity: critical, group: g, topic: t}
            exp_annotations:
              summary: A changelog was deleted or recreated. Restarting its members loses their durable state.
