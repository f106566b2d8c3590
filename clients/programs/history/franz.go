package main

import (
	"context"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (p *player) franz() error {
	options := []kgo.Opt{kgo.SeedBrokers(bootstrap...), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	switch p.role {
	case "transactional":
		options = append(options, kgo.TransactionalID(p.topic))
	case "group":
		options = append(options, kgo.ConsumerGroup(p.topic), kgo.ConsumeTopics(readable...),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx := context.Background()
	record := func(partition int32) *kgo.Record {
		return &kgo.Record{Topic: p.topic, Partition: partition, Value: []byte(strconv.Itoa(p.number))}
	}
	switch p.role {
	case "transactional":
		// This client commits offsets only for a group that it is a member of.
		fill := func() error {
			if err := client.BeginTransaction(); err != nil {
				return err
			}
			return client.ProduceSync(ctx, record(0), record(1), record(2)).FirstErr()
		}
		return p.transact(fill, func() error { return client.EndTransaction(ctx, kgo.TryCommit) },
			func() error { return client.EndTransaction(ctx, kgo.TryAbort) })
	case "group":
		for ; ; time.Sleep(2 * recordPause) {
			fetches := client.PollFetches(ctx)
			for _, failure := range fetches.Errors() {
				p.note("error", failure.Err)
			}
			for _, read := range fetches.Records() {
				p.note("read", read.Topic, read.Partition, read.Offset)
			}
		}
	}
	return p.write(func(partition int32) {
		client.Produce(ctx, record(partition), func(sent *kgo.Record, err error) { p.answered(string(sent.Value), err) })
	})
}
