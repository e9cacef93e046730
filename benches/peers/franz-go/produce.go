package main

import (
	"bytes"
	"context"
	"fmt"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// source has the records of ../tally/src/source.rs.
type source struct {
	keys   [8192][]byte
	value  []byte
	isOver atomic.Bool
}

func newSource(size int) *source {
	records := &source{value: bytes.Repeat([]byte("v"), size)}
	for number := range records.keys {
		records.keys[number] = fmt.Appendf(nil, "%016x", uint64(number)*0x9e3779b97f4a7c15)
	}
	return records
}

func (s *source) record(number int) kgo.Record {
	return kgo.Record{Key: s.keys[number%len(s.keys)], Value: s.value}
}

// produce runs the task "produce".
func produce(job map[string]string, limit time.Duration) {
	debug.SetGCPercent(400)
	// idempotence and Java's partitioner for keys are the defaults
	client := must(kgo.NewClient(
		kgo.SeedBrokers(strings.Split(job["bootstrap"], ",")...),
		kgo.DefaultProduceTopic(job["output"]),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(must(time.ParseDuration(job["linger.ms"]+"ms"))),
		kgo.MaxBufferedRecords(1_000_000),
		kgo.MaxBufferedBytes(64<<20),
	))
	check(client.ProduceSync(context.Background(), &kgo.Record{}).FirstErr())
	records := newSource(must(strconv.Atoi(job["size"])))
	began, cpuBefore := time.Now(), cpuMicroseconds()
	time.AfterFunc(limit, func() { records.isOver.Store(true) })
	var sent int
	if tasks := must(strconv.Atoi(job["awaiting"])); tasks == 0 {
		sent = enqueue(client, records)
	} else {
		counts := make(chan int)
		for task := range tasks {
			go func() { counts <- awaitEach(client, records, task) }()
		}
		for range tasks {
			sent += <-counts
		}
	}
	report(sent, sent*len(records.value), time.Since(began), cpuMicroseconds()-cpuBefore)
}

// enqueue reuses acknowledged records, which saves an allocation for each.
func enqueue(client *kgo.Client, records *source) (sent int) {
	pool := sync.Pool{New: func() any { return new(kgo.Record) }}
	recycle := func(record *kgo.Record, err error) {
		check(err)
		pool.Put(record)
	}
	for ; !records.isOver.Load(); sent++ {
		record := pool.Get().(*kgo.Record)
		*record = records.record(sent)
		client.Produce(context.Background(), record, recycle)
	}
	check(client.Flush(context.Background()))
	return sent
}

// awaitEach avoids ProduceSync, which allocates for each call and ends the linger.
func awaitEach(client *kgo.Client, records *source, task int) (sent int) {
	var record kgo.Record
	result := make(chan error, 1)
	notify := func(_ *kgo.Record, err error) { result <- err }
	for ; !records.isOver.Load(); sent++ {
		record = records.record(task + sent)
		client.Produce(context.Background(), &record, notify)
		check(<-result)
	}
	return sent
}
