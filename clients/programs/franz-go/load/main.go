// The loads of the harness, from franz-go. Each has the arguments and the output of its counterpart in Java:
//
//	write BOOTSTRAP NUMBER TOPIC PARTITIONS RATE FILE   as Load.java
//	transact BOOTSTRAP TOPIC COUNT OPEN_MS FIRST [GATE] as the load of Transactions.java
//	read BOOTSTRAP TOPIC GROUP classic|consumer         as kafka-verifiable-consumer
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kgo"
)

const transactionPartitions = 3

var background = context.Background()

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func number(argument int) int {
	return must(strconv.Atoi(os.Args[argument]))
}

// connect makes a client whose back-offs are short, so that a pause is the cluster's.
func connect(opts ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(opts, kgo.SeedBrokers(strings.Split(os.Args[2], ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)))...))
}

// input returns a context that ends with the standard input.
func input() context.Context {
	open, cancel := context.WithCancel(background)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	return open
}

// monotonic returns the nanoseconds of the clock that Java and Python read.
func monotonic() int64 {
	var now syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, 1, uintptr(unsafe.Pointer(&now)), 0)
	return now.Nano()
}

func write() {
	client := connect(kgo.DefaultProduceTopic(os.Args[4]), kgo.StopProducerOnDataLossDetected())
	acks := must(os.OpenFile(os.Args[7], os.O_WRONLY|os.O_APPEND, 0))
	open, partitions, ticks := input(), number(5), time.Tick(time.Second/time.Duration(number(6)))
	for sent := 0; open.Err() == nil; sent++ {
		<-ticks
		partition, sequence := int32(sent%partitions), int64(sent/partitions)
		value := fmt.Appendf(nil, "%-100s", fmt.Sprintf("%s %d %d ", os.Args[3], partition, sequence))
		client.Produce(background, &kgo.Record{Partition: partition, Value: value}, func(done *kgo.Record, err error) {
			check(err)
			check(binary.Write(acks, binary.BigEndian, struct {
				Partition        int32
				Sequence, Offset int64
			}{partition, sequence, done.Offset}))
		})
	}
	check(client.Flush(background))
}

func hasGate() bool {
	return len(os.Args) > 7
}

func isGateClosed() bool {
	if !hasGate() {
		return false
	}
	_, err := os.Stat(os.Args[7])
	return err == nil
}

// send writes the records of a transaction. A closed gate stops the first three seats after none, one and all of them.
func send(client *kgo.Client, seat int, records []*kgo.Record) error {
	if seat < 3 && isGateClosed() {
		before := []int{0, 1, len(records)}[seat]
		if err := client.ProduceSync(background, records[:before]...).FirstErr(); err != nil {
			return err
		}
		records = records[before:]
		fmt.Println("waiting")
		for isGateClosed() {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return client.ProduceSync(background, records...).FirstErr()
}

// aborts tells whether the client can go on after an error.
func aborts(client *kgo.Client) bool {
	return client.EndTransaction(background, kgo.TryAbort) == nil && client.BeginTransaction() == nil &&
		client.EndTransaction(background, kgo.TryAbort) == nil
}

// transaction returns its outcome, and when its end was asked for.
func transaction(client *kgo.Client, seat int, key string, count int) (string, int64, error) {
	if err := client.BeginTransaction(); err != nil {
		return "aborted", 0, err
	}
	var records []*kgo.Record
	for at := range int32(transactionPartitions) {
		records = append(records, &kgo.Record{Partition: at, Key: []byte(key), Value: fmt.Append(nil, count)})
	}
	if err := send(client, seat, records); err != nil {
		return "aborted", 0, err
	}
	time.Sleep(time.Duration(number(5)) * time.Millisecond)
	ending := monotonic()
	if count%3 == 2 {
		return "aborted", ending, client.EndTransaction(background, kgo.TryAbort)
	}
	if err := client.EndTransaction(background, kgo.TryCommit); err != nil {
		return "unknown", ending, err
	}
	return "committed", ending, nil
}

func transact(open context.Context, seat int) {
	var client *kgo.Client
	key := fmt.Sprint("go-", seat)
	for count := number(6); open.Err() == nil; count++ {
		if client == nil {
			client = connect(kgo.DefaultProduceTopic(os.Args[3]), kgo.TransactionalID(os.Args[3]+"-"+key))
		}
		outcome, ending, err := transaction(client, seat, key, count)
		if err != nil {
			fmt.Println("error", seat, err)
			if !hasGate() || !aborts(client) {
				fmt.Println("replaced")
				client.Close()
				client = nil
			}
		}
		fmt.Println(outcome, seat, count, ending)
	}
}

func read() {
	opts := []kgo.Opt{kgo.ConsumeTopics(os.Args[3]), kgo.ConsumerGroup(os.Args[4]), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500 * time.Millisecond)}
	if os.Args[5] == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer())
	}
	client := connect(opts...)
	defer client.Close()
	running, _ := signal.NotifyContext(background, syscall.SIGTERM)
	for running.Err() == nil {
		client.PollFetches(running).EachPartition(func(one kgo.FetchTopicPartition) {
			if one.Err != nil {
				log.Println(one.Err)
			}
			if count := len(one.Records); count > 0 {
				fmt.Printf(`{"name":"records_consumed","partitions":[{"partition":%d,"minOffset":%d,"maxOffset":%d,"count":%d}]}`+"\n",
					one.Partition, one.Records[0].Offset, one.Records[count-1].Offset, count)
			}
		})
		if err := client.CommitUncommittedOffsets(background); err != nil {
			log.Println(err)
		}
	}
}

func main() {
	switch os.Args[1] {
	case "write":
		write()
	case "read":
		read()
	case "transact":
		var producers sync.WaitGroup
		open := input()
		for seat := range number(4) {
			producers.Go(func() { transact(open, seat) })
		}
		producers.Wait()
	}
}
