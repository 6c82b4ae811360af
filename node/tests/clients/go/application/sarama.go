package main

import (
	"context"
	"fmt"

	"github.com/IBM/sarama"
)

func saramaTopics(_ context.Context, brokers []string, _ []string) {
	admin := must(sarama.NewClusterAdmin(brokers, nil))
	defer admin.Close()
	for topic := range must(admin.ListTopics()) {
		fmt.Println(topic)
	}
}

func saramaProduce(_ context.Context, brokers []string, arguments []string) {
	producer := must(sarama.NewSyncProducer(brokers, nil))
	var messages []*sarama.ProducerMessage
	for _, line := range lines() {
		content := sarama.ByteEncoder(line)
		messages = append(messages, &sarama.ProducerMessage{Topic: arguments[0], Key: content, Value: content})
	}
	check(producer.SendMessages(messages))
	check(producer.Close())
}

func saramaConsume(ctx context.Context, brokers []string, arguments []string) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group := must(sarama.NewConsumerGroup(brokers, arguments[1], config))
	for {
		// Returns at each rebalance.
		err := group.Consume(ctx, arguments[:1], printer{})
		if ctx.Err() != nil {
			break
		}
		check(err)
	}
	check(group.Close())
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		show(message.Partition, message.Offset, message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}

func saramaAlter(_ context.Context, brokers []string, arguments []string) {
	admin := must(sarama.NewClusterAdmin(brokers, nil))
	defer admin.Close()
	check(admin.AlterConfig(sarama.TopicResource, arguments[0], map[string]*string{arguments[1]: &arguments[2]}, false))
}

func saramaConfigs(_ context.Context, brokers []string, arguments []string) {
	admin := must(sarama.NewClusterAdmin(brokers, nil))
	defer admin.Close()
	for _, entry := range must(admin.DescribeConfig(sarama.ConfigResource{Type: sarama.TopicResource, Name: arguments[0]})) {
		if entry.Source == sarama.SourceTopic {
			fmt.Printf("%s=%s\n", entry.Name, entry.Value)
		}
	}
}

func saramaLogDirs(_ context.Context, brokers []string, _ []string) {
	admin := must(sarama.NewClusterAdmin(brokers, nil))
	defer admin.Close()
	for _, directory := range must(admin.DescribeLogDirs([]int32{1}))[1] {
		for _, topic := range directory.Topics {
			for _, partition := range topic.Partitions {
				fmt.Println(topic.Topic, partition.PartitionID, partition.Size)
			}
		}
	}
}

// Sends all lines in one Produce request with acks=0, as the first frame of its connection.
func saramaUnacknowledged(_ context.Context, brokers []string, arguments []string) {
	values := lines()
	config := sarama.NewConfig()
	// As in sarama 1.43, which sends no ApiVersions request by default.
	config.Version, config.ApiVersionsRequest = sarama.V2_1_0_0, false
	config.Producer.RequiredAcks = sarama.NoResponse
	config.Producer.Partitioner = sarama.NewRoundRobinPartitioner
	config.Producer.Flush.Messages = len(values)
	producer := must(sarama.NewAsyncProducer(brokers, config))
	for _, value := range values {
		producer.Input() <- &sarama.ProducerMessage{Topic: arguments[0], Value: sarama.ByteEncoder(value)}
	}
	check(producer.Close())
}
