// Does with sarama what ../franz-go/tail does.
package main

import (
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := sarama.NewConfig()
	config.ClientID, config.RackID = os.Args[3], os.Args[4]
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	consumer := must(sarama.NewConsumer(strings.Split(os.Args[1], ","), config))
	for _, partition := range must(consumer.Partitions(os.Args[2])) {
		go func() {
			for message := range must(consumer.ConsumePartition(os.Args[2], partition, 0)).Messages() {
				fmt.Println(message.Partition, message.Offset, time.Now().UnixMicro())
			}
		}()
	}
	select {}
}
