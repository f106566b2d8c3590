// Reads the committed records of a topic from its start, and prints each one's partition, offset and time of arrival
// in microseconds.
//
//	tail BOOTSTRAP TOPIC CLIENT_ID RACK
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ConsumeTopics(os.Args[2]),
		kgo.ClientID(os.Args[3]), kgo.Rack(os.Args[4]), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		log.Fatal(err)
	}
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) {
			fmt.Println(record.Partition, record.Offset, time.Now().UnixMicro())
		})
	}
}
