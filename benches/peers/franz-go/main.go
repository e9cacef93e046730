// Command franz-go reads a topic with assigned partitions and no commits.
// It follows the arguments and the report of ../tally, for the tasks "read" (with franz-go's defaults) and "copy".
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

func main() {
	job := map[string]string{}
	for _, argument := range os.Args[1:] {
		key, value, _ := strings.Cut(argument, "=")
		job[key] = value
	}
	total := must(strconv.Atoi(job["partitions"])) * must(strconv.Atoi(job["end"]))
	limit := must(time.ParseDuration(job["millis"] + "ms"))
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(job["bootstrap"], ",")...),
		kgo.ConsumeTopics(job["topic"]),
	}
	copies := job["task"] == "copy"
	if copies {
		debug.SetGCPercent(400)
		// idempotence and Java's partitioner for keys are the defaults
		options = append(options,
			kgo.RequiredAcks(kgo.AllISRAcks()),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MaxBufferedRecords(1_000_000),
			kgo.MaxBufferedBytes(64<<20),
			kgo.FetchMaxPartitionBytes(2<<20),
		)
	}
	client, output := must(kgo.NewClient(options...)), job["output"]
	var records, bytes int
	var first time.Time
	for records < total && (copies || records == 0 || time.Since(first) < limit) {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		if records == 0 {
			first = time.Now()
		}
		fetches.EachRecord(func(record *kgo.Record) {
			records++
			bytes += len(record.Value)
			if copies {
				// reusing the fetched record saves an allocation
				record.Topic = output
				client.Produce(context.Background(), record, func(record *kgo.Record, err error) { must(record, err) })
			}
		})
	}
	if err := client.Flush(context.Background()); err != nil {
		log.Fatal(err)
	}
	rate := float64(records) / time.Since(first).Seconds()
	cpu := cpuMicroseconds() / float64(records)
	fmt.Printf("records=%d bytes=%d rss=%.1f rate=%.4f cpu=%.4f\n", records, bytes, peakRSS(), rate, cpu)
}

func cpuMicroseconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e3
}

func peakRSS() float64 {
	found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(must(os.ReadFile("/proc/self/status")))
	return must(strconv.ParseFloat(string(found[1]), 64)) * 1024 / 1e6
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
