// Counts the records of each key with goka, at least once and in memory. Its arguments are
// `count BOOTSTRAP TOPIC GROUP RECORDS`, and benches/state/main.rs describes what it prints.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"
	"github.com/lovoo/goka/storage"
)

type bigEndian struct{}

func (bigEndian) Encode(count any) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, count.(uint64)), nil
}

func (bigEndian) Decode(bytes []byte) (any, error) {
	return binary.BigEndian.Uint64(bytes), nil
}

// inputHash gives a key the partition that it has in the input, whose partition count is a power of two.
type inputHash struct{ hash.Hash32 }

func (crc inputHash) Sum32() uint32 {
	return crc.Hash32.Sum32() & 0x7fffffff
}

func configure() {
	config := goka.DefaultConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Interval = 100 * time.Millisecond
	config.Producer.RequiredAcks = sarama.WaitForAll
	goka.ReplaceGlobalConfig(config)
}

func main() {
	bootstrap := os.Args[2]
	topic := goka.Stream(os.Args[3])
	group := goka.Group(os.Args[4])
	records, err := strconv.ParseInt(os.Args[5], 10, 64)
	check(err)

	var handled atomic.Int64
	count := func(call goka.Context, _ any) {
		before, _ := call.Value().(uint64)
		call.SetValue(before + 1)

		if handled.Add(1) == records/5 {
			fmt.Println("warm")
		}
	}

	configure()
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = 1

	processor, err := goka.NewProcessor(
		[]string{bootstrap},
		goka.DefineGroup(group, goka.Input(topic, new(codec.Bytes), count), goka.Persist(bigEndian{})),
		goka.WithHasher(func() hash.Hash32 { return inputHash{crc32.NewIEEE()} }),
		goka.WithStorageBuilder(storage.MemoryBuilder()),
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithTopicManagerConfig(topics)),
	)
	check(err)

	running, stop := context.WithCancel(context.Background())
	began := time.Now()
	go func() {
		check(processor.WaitForReadyContext(running))
		fmt.Println("restored", time.Since(began).Seconds())

		_, _ = io.ReadAll(os.Stdin)
		stop()
	}()
	check(processor.Run(running))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
