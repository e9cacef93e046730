// Command franz-go follows the arguments and the report of ../tally. The tasks "read" and "copy" use assigned
// partitions and no commits. The task "transact" copies in a group, in transactions of 100 ms. The task "produce"
// only writes. The mode "franz-go-gathered" reads in a group, and commits. The modes "franz-go-share*" join a share group.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	interval = 100 * time.Millisecond
	// a whole fetch can take longer than the interval
	pollRecords = 10_000
)

func main() {
	job := map[string]string{}
	for _, argument := range os.Args[1:] {
		key, value, _ := strings.Cut(argument, "=")
		job[key] = value
	}
	total := must(strconv.Atoi(job["partitions"])) * must(strconv.Atoi(job["end"]))
	limit := must(time.ParseDuration(job["millis"] + "ms"))
	if job["task"] == "produce" {
		produce(job, limit)
		return
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(job["bootstrap"], ",")...),
		kgo.ConsumeTopics(job["topic"]),
	}
	if strings.HasPrefix(job["mode"], "franz-go-share") {
		share(options, job, total, limit)
		return
	}
	copies := job["task"] != "read"
	if fetch, isTuned := job["fetch"]; isTuned {
		debug.SetGCPercent(400)
		options = append(options,
			kgo.FetchMaxPartitionBytes(int32(must(strconv.Atoi(fetch)))),
			kgo.MaxBufferedRecords(1_000_000),
			kgo.MaxBufferedBytes(64<<20),
		)
	}
	if job["mode"] == "franz-go-gathered" {
		gather(options, job["group.id"], total, limit)
		return
	}
	if copies {
		// idempotence and Java's partitioner for keys are the defaults
		options = append(options, kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	}
	output := job["output"]
	var records, bytes int
	var first time.Time
	// poll handles at most this many records, or with 0 all that are fetched
	poll := func(client *kgo.Client, most int) {
		fetches := client.PollRecords(context.Background(), most)
		check(fetches.Err())
		if records == 0 {
			first = time.Now()
		}
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			bytes += len(record.Value)
			if copies {
				// reusing the fetched record saves an allocation
				record.Topic = output
				client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
			}
		})
	}
	if job["task"] == "transact" {
		// the output's name is unique to the run
		session := must(kgo.NewGroupTransactSession(append(options,
			kgo.ConsumerGroup(output),
			kgo.TransactionalID(output),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		)...))
		// loads the producer id before the clock starts
		_, _, err := session.Client().ProducerID(context.Background())
		check(err)
		for records < total {
			check(session.Begin())
			poll(session.Client(), pollRecords)
			for began := time.Now(); records < total && time.Since(began) < interval; {
				poll(session.Client(), pollRecords)
			}
			if !must(session.End(context.Background(), kgo.TryCommit)) {
				log.Fatal("a transaction was aborted")
			}
		}
	} else {
		client := must(kgo.NewClient(options...))
		for records < total && (copies || records == 0 || time.Since(first) < limit) {
			poll(client, 0)
		}
		check(client.Flush(context.Background()))
	}
	report(records, bytes, time.Since(first), cpuMicroseconds())
}

func report(records, bytes int, elapsed time.Duration, cpuTotal float64) {
	rate := float64(records) / elapsed.Seconds()
	cpu := cpuTotal / float64(records)
	fmt.Printf("records=%d bytes=%d rss=%.1f rate=%.4f cpu=%.4f\n", records, bytes, peakRSS(), rate, cpu)
}

func cpuMicroseconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e3
}

func peakRSS() float64 {
	found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(must(os.ReadFile("/proc/self/status")))
	return must(strconv.ParseFloat(string(found[1]), 64)) * 1024 / 1e6
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
