// A share consumer on franz-go. Arguments and lines: see clients/harness/workers.py.
package main

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

var statuses = map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject}

// outcomes says for each partition whether all acknowledgements since the latest poll have succeeded.
type outcomes struct {
	mu        sync.Mutex
	succeeded map[int32]bool
}

func (o *outcomes) add(_ *kgo.Client, results kgo.ShareAckResults) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, result := range results {
		before, known := o.succeeded[result.Partition]
		o.succeeded[result.Partition] = result.Err == nil && (before || !known)
	}
}

func (o *outcomes) take() map[int32]bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	taken := o.succeeded
	o.succeeded = map[int32]bool{}
	return taken
}

func main() {
	options := map[string]string{}
	for _, argument := range os.Args[4:] {
		key, value, _ := strings.Cut(argument, "=")
		options[key] = value
	}
	acks := &outcomes{succeeded: map[int32]bool{}}
	opts := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.ShareGroup(os.Args[2]), kgo.ConsumeTopics(os.Args[3]),
		kgo.ShareAckCallback(acks.add), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if limit, _ := strconv.Atoi(options["limit"]); limit > 0 {
		opts = append(opts, kgo.ShareMaxRecords(int32(limit)), kgo.ShareMaxRecordsStrict())
	}
	if user := options["user"]; user != "" {
		opts = append(opts, kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		fmt.Fprintln(os.Stderr, "franz-go:", err)
		os.Exit(1)
	}
	defer client.Close()
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	loop(ctx, client, acks, options)
}

func loop(ctx context.Context, client *kgo.Client, acks *outcomes, options map[string]string) {
	hold := options["hold"] != ""
	work, _ := strconv.Atoi(options["work"])
	for began := time.Now().UnixMilli(); ctx.Err() == nil; {
		previous := began
		began = max(time.Now().UnixMilli(), began+1)
		fetches := client.PollFetches(ctx)
		for _, failed := range fetches.Errors() {
			fmt.Fprintln(os.Stderr, "franz-go:", failed.Err)
		}
		records := fetches.Records()
		away := options["needs"] != "" && !exists(options["needs"])
		var lines strings.Builder
		for _, record := range records {
			verdict := acknowledgement(record, away)
			if hold {
				verdict = "hold"
			}
			fmt.Fprintln(&lines, "got", record.Partition, record.Offset, record.DeliveryCount(), verdict,
				crc32.ChecksumIEEE(record.Value), previous)
		}
		fmt.Print(lines.String())
		if hold && len(records) > 0 {
			<-ctx.Done()
		}
		acks.take()
		for _, record := range records {
			verdict := acknowledgement(record, away)
			if verdict == "accept" {
				time.Sleep(time.Duration(work) * time.Millisecond)
			}
			record.Ack(statuses[verdict])
		}
		if client.FlushAcks(ctx) != nil {
			return
		}
		for partition, succeeded := range acks.take() {
			if succeeded {
				fmt.Println("confirmed", partition, time.Now().UnixMilli())
			}
		}
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func acknowledgement(record *kgo.Record, away bool) string {
	fate, _, _ := strings.Cut(string(record.Value), " ")
	switch {
	case away:
		return "release"
	case fate != "retry":
		return fate
	case record.DeliveryCount() == 1:
		return "release"
	default:
		return "accept"
	}
}
