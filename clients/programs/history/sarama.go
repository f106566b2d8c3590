package main

import (
	"context"
	"errors"
	"strconv"

	"github.com/IBM/sarama"
)

func (p *player) sarama() error {
	config := sarama.NewConfig()
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes = true
	if p.role != "default" {
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	switch p.role {
	case "transactional":
		return p.saramaTransactions(config)
	case "group":
		return p.saramaGroup(sarama.NewConfig())
	}
	producer, err := sarama.NewAsyncProducer(bootstrap, config)
	if err != nil {
		return err
	}
	go func() {
		for sent := range producer.Successes() {
			p.answered(sent.Value, nil)
		}
	}()
	go func() {
		for failure := range producer.Errors() {
			p.answered(failure.Msg.Value, failure.Err)
		}
	}()
	return p.write(func(partition int32) { producer.Input() <- p.message(partition) })
}

func (p *player) message(partition int32) *sarama.ProducerMessage {
	value := sarama.StringEncoder(strconv.Itoa(p.number))
	return &sarama.ProducerMessage{Topic: p.topic, Partition: partition, Value: value}
}

func (p *player) saramaTransactions(config *sarama.Config) error {
	config.Producer.Transaction.ID = p.topic
	producer, err := sarama.NewSyncProducer(bootstrap, config)
	if err != nil {
		return err
	}
	// Closing waits for what is in flight.
	defer func() { go producer.Close() }()
	fill := func() error {
		if err := producer.BeginTxn(); err != nil {
			return err
		}
		var failures sarama.ProducerErrors
		if errors.As(producer.SendMessages([]*sarama.ProducerMessage{p.message(0), p.message(1), p.message(2)}), &failures) {
			return failures[0].Err
		}
		offset := &sarama.PartitionOffsetMetadata{Offset: int64(p.number), LeaderEpoch: -1}
		return producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{p.topic: {offset}}, p.topic)
	}
	return p.transact(fill, producer.CommitTxn, producer.AbortTxn)
}

func (p *player) saramaGroup(config *sarama.Config) error {
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(bootstrap, p.topic, config)
	if err != nil {
		return err
	}
	defer group.Close()
	for err == nil {
		err = group.Consume(context.Background(), readable, p)
	}
	return err
}

func (*player) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*player) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p *player) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for read := range claim.Messages() {
		p.note("read", read.Topic, read.Partition, read.Offset)
		session.MarkMessage(read, "")
	}
	return nil
}
