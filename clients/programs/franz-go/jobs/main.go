// Workers that take one record at a time, and DURATION for each. A record with the value "retry" fails at first.
//
// Arguments: BOOTSTRAP GROUP TOPIC WORKERS share|consumer DURATION. The lines, with Unix times in microseconds:
//
//	worked OFFSET BEGAN ENDED accept|release    before the acknowledgement
//	confirmed OFFSET BEGAN                      the broker has taken it, so the lock was valid throughout
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	workers, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	duration, err := time.ParseDuration(os.Args[6])
	if err != nil {
		log.Fatal(err)
	}
	for range workers {
		go work(os.Args[5] == "share", duration)
	}
	select {}
}

func work(shares bool, duration time.Duration) {
	var succeeded, failed atomic.Int64
	count := func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			if result.Err == nil {
				succeeded.Add(1)
			} else {
				failed.Add(1)
			}
		}
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ConsumeTopics(os.Args[3]),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if shares {
		opts = append(opts, kgo.ShareGroup(os.Args[2]), kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict(),
			kgo.ShareAckCallback(count))
	} else {
		opts = append(opts, kgo.ConsumerGroup(os.Args[2]))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		log.Fatal(err)
	}
	for ctx := context.Background(); ; {
		for _, record := range client.PollFetches(ctx).Records() {
			began := time.Now().UnixMicro()
			time.Sleep(duration)
			verdict, status := "accept", kgo.AckAccept
			if shares && string(record.Value) == "retry" && record.DeliveryCount() == 1 {
				verdict, status = "release", kgo.AckRelease
			}
			fmt.Println("worked", record.Offset, began, time.Now().UnixMicro(), verdict)
			if !shares {
				continue
			}
			succeeded.Store(0)
			failed.Store(0)
			record.Ack(status)
			if client.FlushAcks(ctx) == nil && succeeded.Load() > 0 && failed.Load() == 0 {
				fmt.Println("confirmed", record.Offset, began)
			}
		}
	}
}
