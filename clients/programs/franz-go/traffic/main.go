// Idempotent producers with acks=all and the Java client's linger and sizes, and a consumer that follows them.
//
// They run until the standard input ends. Each line of the output is JSON: the number of acknowledgements so far, at
// the start and ten times a second, and at the end a summary. Latency counts from the time at which a record was due,
// so a producer that is held up does not hide the wait.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"flag"
	"io"
	"log"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	valueBytes         = 1000
	transactionRecords = 10
)

var (
	bootstrap     = flag.String("bootstrap", "", "addresses of brokers, separated by commas")
	topic         = flag.String("topic", "", "the topic")
	producers     = flag.Int("producers", 2, "number of producers")
	rate          = flag.Float64("rate", 0, "MB/s of all producers; 0 is as fast as possible")
	records       = flag.Int("records", math.MaxInt, "end after so many records")
	batchBytes    = flag.Int("batch-bytes", 16384, "maximum size of a batch")
	buffered      = flag.Int("buffered", 16000, "unacknowledged records at which a producer waits")
	keys          = flag.Int64("keys", math.MaxInt64, "number of different keys")
	follow        = flag.Bool("follow", false, "also consume the records, whose keys must then not be limited")
	transactional = flag.Bool("transactional", false, "commit transactions, and count those instead of records")

	background  = context.Background()
	value       = make([]byte, valueBytes)
	acked, read latencies
)

type latencies struct {
	mutex sync.Mutex
	ms    []float32
}

func (l *latencies) observe(due time.Time) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.ms = append(l.ms, float32(time.Since(due))/float32(time.Millisecond))
}

func (l *latencies) count() int {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return len(l.ms)
}

func (l *latencies) quantiles() map[string]float32 {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	last := len(l.ms) - 1
	if last < 0 {
		return nil
	}
	slices.Sort(l.ms)
	return map[string]float32{"p50": l.ms[last/2], "p99": l.ms[last*99/100], "max": l.ms[last]}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(*bootstrap, ",")...))...)
	check(err)
	return client
}

func newProducer() *kgo.Client {
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(*topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(5 * time.Millisecond), kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.MaxBufferedRecords(*buffered), kgo.BrokerMaxWriteBytes(1 << 20),
	}
	if *transactional {
		opts = append(opts, kgo.TransactionalID(rand.Text()))
	}
	client := connect(opts...)
	_, _, err := client.ProducerID(background)
	check(err)
	return client
}

// newRecord makes the due time the key, which spreads the records and tells the consumer their age.
func newRecord(due time.Time) *kgo.Record {
	return kgo.KeySliceRecord(binary.BigEndian.AppendUint64(nil, uint64(due.UnixNano()%*keys)), value)
}

func consume() {
	client := connect(kgo.ConsumeTopics(*topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.FetchMaxWait(100*time.Millisecond))
	for {
		for record := range client.PollFetches(background).RecordsAll() {
			read.observe(time.Unix(0, int64(binary.BigEndian.Uint64(record.Key))))
		}
	}
}

func produce(running context.Context, client *kgo.Client, first int, began time.Time) {
	for number := first; number < *records && running.Err() == nil; number += *producers {
		due := time.Now()
		if *rate > 0 {
			due = began.Add(time.Duration(float64(number*valueBytes) / *rate * float64(time.Microsecond)))
			time.Sleep(time.Until(due))
		}
		client.Produce(background, newRecord(due), func(_ *kgo.Record, err error) {
			check(err)
			acked.observe(due)
		})
	}
	check(client.Flush(background))
}

func transact(running context.Context, client *kgo.Client) {
	for running.Err() == nil {
		began := time.Now()
		check(client.BeginTransaction())
		for range transactionRecords {
			client.Produce(background, newRecord(time.Now()), func(_ *kgo.Record, err error) { check(err) })
		}
		check(client.Flush(background))
		check(client.EndTransaction(background, kgo.TryCommit))
		acked.observe(began)
	}
}

func report(began time.Time, done <-chan struct{}) {
	output := json.NewEncoder(os.Stdout)
	for {
		check(output.Encode(map[string]int{"count": acked.count()}))
		select {
		case <-time.After(100 * time.Millisecond):
		case <-done:
			check(output.Encode(map[string]any{"count": acked.count(), "seconds": time.Since(began).Seconds(),
				"acked": acked.quantiles(), "read": read.quantiles()}))
			return
		}
	}
}

func main() {
	flag.Parse()
	rand.Read(value)
	if *follow {
		go consume()
	}
	clients := make([]*kgo.Client, *producers)
	for at := range clients {
		clients[at] = newProducer()
	}
	running, stop := context.WithCancel(background)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()

	began := time.Now()
	var working sync.WaitGroup
	for at, client := range clients {
		if *transactional {
			working.Go(func() { transact(running, client) })
		} else {
			working.Go(func() { produce(running, client, at, began) })
		}
	}
	done := make(chan struct{})
	go func() {
		working.Wait()
		close(done)
	}()
	report(began, done)
}
