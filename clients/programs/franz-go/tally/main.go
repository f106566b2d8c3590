// The members of a consumer group that reads all topics that match a pattern, and commits its offsets.
//
// Arguments: BOOTSTRAP GROUP PATTERN MEMBERS classic|consumer. Whenever one of them has changed, it prints three
// numbers: the members that own partitions, the partitions that they own, and the sum of the offsets read up to.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type partition struct {
	topic string
	index int32
}

var (
	mu    sync.Mutex
	owned []int
	next  = map[partition]int64{}
	read  int64
)

func member(number int) {
	count := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			mu.Lock()
			defer mu.Unlock()
			for _, partitions := range topics {
				owned[number] += sign * len(partitions)
			}
		}
	}
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ConsumerGroup(os.Args[2]), kgo.ConsumeRegex(),
		kgo.ConsumeTopics(os.Args[3]), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		// The wait of Kafka's Java consumer, and less patience than by default after a change of leaders.
		kgo.FetchMaxWait(500 * time.Millisecond), kgo.MetadataMinAge(time.Second), kgo.HeartbeatInterval(time.Second),
		kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)),
	}
	if os.Args[5] == "consumer" {
		opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.CooperativeStickyBalancer()))
	} else {
		opts = append(opts, kgo.Balancers(kgo.RoundRobinBalancer()))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		if failed := fetches.Errors(); len(failed) > 0 {
			log.Println(len(failed), "errors, such as", failed[0])
		}
		mu.Lock()
		fetches.EachRecord(func(record *kgo.Record) {
			// A record that comes again after a rebalance counts once, and one after a gap does not count.
			if key := (partition{record.Topic, record.Partition}); record.Offset == next[key] {
				next[key]++
				read++
			}
		})
		mu.Unlock()
	}
}

func main() {
	members, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	owned = make([]int, members)
	for number := range members {
		go member(number)
	}
	last := ""
	for range time.Tick(20 * time.Millisecond) {
		mu.Lock()
		owners, partitions := 0, 0
		for _, count := range owned {
			owners += min(count, 1)
			partitions += count
		}
		line := fmt.Sprintln(owners, partitions, read)
		mu.Unlock()
		if line != last {
			fmt.Print(line)
			last = line
		}
	}
}
