// The load of the benchmark's everyday rows. bench/src/everyday.rs describes the arguments and the output.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	valueBytes         = 1000
	transactionRecords = 10
	// The unacknowledged records of all producers at which they wait.
	bufferedRecords = 32000
	readTimeout     = time.Minute
)

var (
	bootstrap, topic, mode = os.Args[1], os.Args[2], os.Args[3]
	rate                   = argument(4)
	producers              = make([]*kgo.Client, argument(5))
	readers                = make([]reader, argument(6))

	background = context.Background()
	started    = time.Now()
	value      = make([]byte, valueBytes)
	written    atomic.Int64
)

type reader struct {
	// The latency of each record. Other goroutines use this only while `count` says that no record is on its way.
	latencies []time.Duration
	count     atomic.Int64
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func argument(at int) int {
	number, err := strconv.Atoi(os.Args[at])
	check(err)
	return number
}

func connect(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...)
	check(err)
	return client
}

func (r *reader) run(name string) {
	opts := []kgo.Opt{
		kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxWait(500 * time.Millisecond),
	}
	if mode == "commits" {
		opts = append(opts, kgo.ConsumerGroup(name), kgo.DisableAutoCommit())
	}
	client := connect(opts...)
	for {
		fetches := client.PollFetches(background)
		fetches.EachError(func(_ string, partition int32, err error) { log.Println(name, partition, err) })
		for record := range fetches.RecordsAll() {
			if len(record.Key) > 0 {
				due := time.Duration(binary.BigEndian.Uint64(record.Key))
				r.latencies = append(r.latencies, time.Since(started)-due)
				r.count.Add(1)
			}
		}
		if mode == "commits" {
			check(client.CommitUncommittedOffsets(background))
		}
	}
}

func newProducer(name string) *kgo.Client {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(5 * time.Millisecond), kgo.ProducerBatchMaxBytes(16384),
		kgo.MaxBufferedRecords(bufferedRecords / len(producers)), kgo.BrokerMaxWriteBytes(1 << 20),
	}
	if mode == "transactions" {
		opts = append(opts, kgo.TransactionalID(name))
	}
	client := connect(opts...)
	_, _, err := client.ProducerID(background)
	check(err)
	return client
}

// send makes the due time the key, which spreads the records and tells the readers their age.
func send(client *kgo.Client, due time.Time) {
	key := binary.BigEndian.AppendUint64(nil, uint64(due.Sub(started)))
	written.Add(1)
	client.Produce(background, kgo.KeySliceRecord(key, value), func(_ *kgo.Record, err error) { check(err) })
}

// produce sends one producer's share of the records. At a fixed rate, the producers take turns.
func produce(client *kgo.Client, first int, began time.Time, seconds int) {
	switch end := began.Add(time.Duration(seconds) * time.Second); {
	case mode == "transactions":
		for time.Now().Before(end) {
			check(client.BeginTransaction())
			for range transactionRecords {
				send(client, time.Now())
			}
			check(client.Flush(background))
			check(client.EndTransaction(background, kgo.TryCommit))
		}
	case rate == 0:
		for now := time.Now(); now.Before(end); now = time.Now() {
			send(client, now)
		}
	default:
		for number := first; number < rate*seconds; number += len(producers) {
			due := began.Add(time.Duration(number) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(due))
			send(client, due)
		}
	}
	check(client.Flush(background))
}

// load produces for so many seconds, and waits until every reader has every record. It returns the time until the last
// acknowledgement.
func load(seconds int) time.Duration {
	began := time.Now()
	var producing sync.WaitGroup
	for at, client := range producers {
		producing.Go(func() { produce(client, at, began, seconds) })
	}
	producing.Wait()
	elapsed := time.Since(began)
	for at := range readers {
		for readers[at].count.Load() != written.Load() {
			if time.Since(began) > elapsed+readTimeout {
				log.Fatalf("reader %d got %d of %d records", at, readers[at].count.Load(), written.Load())
			}
			time.Sleep(time.Millisecond)
		}
	}
	return elapsed
}

func main() {
	rand.Read(value)
	for at := range readers {
		go readers[at].run(fmt.Sprint(topic, "-reader-", at))
	}
	for at := range producers {
		producers[at] = newProducer(fmt.Sprint(topic, "-producer-", at))
	}
	load(argument(7))
	warmUp := written.Load()
	fmt.Println("warm")
	elapsed := load(argument(8))

	var latencies []time.Duration
	for at := range readers {
		latencies = append(latencies, readers[at].latencies[warmUp:]...)
	}
	slices.Sort(latencies)
	quantile := func(permille int) int64 { return latencies[(len(latencies)-1)*permille/1000].Microseconds() }
	fmt.Printf("written=%d measured=%d ms=%d p50=%d p99=%d p999=%d\n", written.Load(), written.Load()-warmUp,
		elapsed.Milliseconds(), quantile(500), quantile(990), quantile(999))
}
