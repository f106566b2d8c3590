// Share consumers that accept records as fast as they can, and print how many they got in a second.
//
// Arguments: BOOTSTRAP GROUP TOPIC RECORDS CONSUMERS [LIMIT]. With LIMIT, a fetch acquires at most that many records.
// The time runs from the first record to the last, so it leaves out the joining of the group. It ends after
// five seconds at the latest.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func number(at int) int {
	parsed, err := strconv.Atoi(os.Args[at])
	if err != nil {
		log.Fatal(err)
	}
	return parsed
}

func main() {
	opts := []kgo.Opt{
		kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3]),
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if len(os.Args) > 6 {
		opts = append(opts, kgo.ShareMaxRecords(int32(number(6))), kgo.ShareMaxRecordsStrict())
	}
	wanted := int64(number(4))
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var (
		received    atomic.Int64
		first, last sync.Once
		began       time.Time
		consumers   sync.WaitGroup
	)
	for range number(5) {
		client, err := kgo.NewClient(opts...)
		if err != nil {
			log.Fatal(err)
		}
		consumers.Go(func() {
			defer client.Close()
			for ctx.Err() == nil {
				count := client.PollFetches(ctx).NumRecords()
				if count == 0 {
					continue
				}
				first.Do(func() { began = time.Now() })
				client.MarkAcks(kgo.AckAccept)
				if total := received.Add(int64(count)); total >= wanted || time.Since(began) > 5*time.Second {
					last.Do(func() { fmt.Printf("%d %.0f\n", total, float64(total)/time.Since(began).Seconds()) })
					cancel()
				}
			}
		})
	}
	consumers.Wait()
}
