package main

import (
	"context"
	"fmt"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// share runs a task in a share group. Each poll accepts the records of the previous one.
func share(options []kgo.Opt, job map[string]string, total int, limit time.Duration) {
	options = append(options, kgo.ShareGroup(job["group.id"]))
	if most, isTuned := job["acquire"]; isTuned {
		debug.SetGCPercent(400)
		options = append(options,
			kgo.ShareMaxRecords(int32(must(strconv.Atoi(most)))),
			kgo.FetchMaxBytes(int32(must(strconv.Atoi(job["fetch"])))),
		)
	}
	if job["task"] == "jobs" {
		// a strict limit alone would turn off fetching ahead
		runJobs(append(options, kgo.ShareMaxRecordsStrict(), kgo.MaxConcurrentFetches(1)), job, limit)
		return
	}
	client := must(kgo.NewClient(options...))
	var records, bytes int
	var first time.Time
	for records < total && (records == 0 || time.Since(first) < limit) {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		if records == 0 {
			first = time.Now()
		}
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			bytes += len(record.Value)
		})
	}
	elapsed := time.Since(first)
	acceptAndClose(client)
	report(records, bytes, elapsed, cpuMicroseconds())
}

// runJobs measures the rate of several members, once each has finished a job.
func runJobs(options []kgo.Opt, job map[string]string, limit time.Duration) {
	work := must(time.ParseDuration(job["work"] + "ms"))
	var records, bytes atomic.Int64
	var isOver atomic.Bool
	var joining, running sync.WaitGroup
	for range must(strconv.Atoi(job["members"])) {
		joining.Add(1)
		joined := sync.OnceFunc(joining.Done)
		client := must(kgo.NewClient(options...))
		window := make(chan struct{}, must(strconv.Atoi(job["window"])))
		running.Go(func() {
			for !isOver.Load() {
				fetches := client.PollFetches(context.Background())
				check(fetches.Err())
				var calls sync.WaitGroup
				fetches.EachRecord(func(record *kgo.Record) {
					window <- struct{}{}
					calls.Go(func() {
						time.Sleep(work)
						records.Add(1)
						bytes.Add(int64(len(record.Value)))
						joined()
						<-window
					})
				})
				calls.Wait()
			}
			acceptAndClose(client)
		})
	}
	joining.Wait()
	time.Sleep(must(time.ParseDuration(job["warmup"] + "ms")))
	before, began := records.Load(), time.Now()
	time.Sleep(limit)
	rate := float64(records.Load()-before) / time.Since(began).Seconds()
	isOver.Store(true)
	running.Wait()
	fmt.Printf("records=%d bytes=%d rss=%.1f rate=%.4f\n", records.Load(), bytes.Load(), peakRSS(), rate)
}

func acceptAndClose(client *kgo.Client) {
	client.MarkAcks(kgo.AckAccept)
	check(client.FlushAcks(context.Background()))
	client.Close()
}
