package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go"
)

func kafkaGoTopics(_ context.Context, brokers []string, _ []string) {
	connection := must(kafka.Dial("tcp", brokers[0]))
	defer connection.Close()
	for _, partition := range must(connection.ReadPartitions()) {
		fmt.Println(partition.Topic)
	}
}

func kafkaGoProduce(ctx context.Context, brokers []string, arguments []string) {
	writer := kafka.Writer{Addr: kafka.TCP(brokers...), Topic: arguments[0]}
	var messages []kafka.Message
	for _, line := range lines() {
		messages = append(messages, kafka.Message{Key: line, Value: line})
	}
	check(writer.WriteMessages(ctx, messages...))
	check(writer.Close())
}

func kafkaGoConsume(ctx context.Context, brokers []string, arguments []string) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: arguments[0], GroupID: arguments[1]})
	for {
		message, err := reader.ReadMessage(ctx)
		if ctx.Err() != nil {
			break
		}
		check(err)
		show(int32(message.Partition), message.Offset, message.Value)
	}
	check(reader.Close())
}

// Conn.WriteMessages puts the last record's timestamp, not the largest, into the batch header.
func kafkaGoTimestamps(ctx context.Context, brokers []string, arguments []string) {
	connection := must(kafka.DialLeader(ctx, "tcp", brokers[0], arguments[0], 0))
	defer connection.Close()
	var messages []kafka.Message
	for _, timestamp := range arguments[1:] {
		at := time.UnixMilli(must(strconv.ParseInt(timestamp, 10, 64)))
		messages = append(messages, kafka.Message{Value: []byte(timestamp), Time: at})
	}
	must(connection.WriteMessages(messages...))
}
