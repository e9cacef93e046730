package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	batchRecords = 500
	batchWait    = 100 * time.Millisecond
)

// gather is a sink in a group. It marks offsets after each timed batch, and the client commits them every 5 s.
func gather(options []kgo.Opt, group string, total int, limit time.Duration) {
	if group == "" {
		group = fmt.Sprint("bench-", time.Now().UnixMicro())
	}
	client := must(kgo.NewClient(append(options,
		kgo.ConsumerGroup(group),
		kgo.AutoCommitMarks(),
		kgo.BlockRebalanceOnPoll(),
	)...))
	var records, bytes int
	var first time.Time
	batch := make([]*kgo.Record, 0, batchRecords)
	for records < total && (records == 0 || time.Since(first) < limit) {
		batch = fill(client, batch[:0])
		if records == 0 {
			first = time.Now()
		}
		for _, record := range batch {
			records++
			bytes += len(record.Value)
		}
		mark(client, batch)
		client.AllowRebalance()
	}
	elapsed := time.Since(first)
	check(client.CommitMarkedOffsets(context.Background()))
	client.Close()
	report(records, bytes, elapsed, cpuMicroseconds())
}

// fill appends records until the batch is full or its time has passed.
func fill(client *kgo.Client, batch []*kgo.Record) []*kgo.Record {
	timed, cancel := context.WithTimeout(context.Background(), batchWait)
	defer cancel()
	for len(batch) < batchRecords && timed.Err() == nil {
		fetches := client.PollRecords(timed, batchRecords-len(batch))
		if err := fetches.Err(); !errors.Is(err, context.DeadlineExceeded) {
			check(err)
		}
		fetches.EachPartition(func(partition kgo.FetchTopicPartition) {
			batch = append(batch, partition.Records...)
		})
	}
	return batch
}

// mark passes only the last record of each run of a partition, which is cheaper than passing the batch.
func mark(client *kgo.Client, batch []*kgo.Record) {
	for index, record := range batch {
		if index+1 == len(batch) || batch[index+1].Partition != record.Partition {
			client.MarkCommitRecords(record)
		}
	}
}
