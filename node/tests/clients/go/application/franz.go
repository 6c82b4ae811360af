package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func franzTopics(ctx context.Context, brokers []string, _ []string) {
	client := franzClient(kgo.SeedBrokers(brokers...))
	defer client.Close()
	for _, topic := range must(kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)).Topics {
		fmt.Println(*topic.Topic)
	}
}

func franzVersion(ctx context.Context, brokers []string, _ []string) {
	client := franzClient(kgo.SeedBrokers(brokers...))
	defer client.Close()
	request := kmsg.NewPtrApiVersionsRequest()
	request.ClientSoftwareName, request.ClientSoftwareVersion = "tests", "1"
	fmt.Println(kversion.FromApiVersionsResponse(must(request.RequestWith(ctx, client))).VersionGuess())
}

func franzProduce(ctx context.Context, brokers []string, arguments []string) {
	client := franzClient(kgo.SeedBrokers(brokers...))
	defer client.Close()
	var records []*kgo.Record
	for _, line := range lines() {
		records = append(records, &kgo.Record{Topic: arguments[0], Key: line, Value: line})
	}
	check(client.ProduceSync(ctx, records...).FirstErr())
}

func franzConsume(ctx context.Context, brokers []string, arguments []string) {
	client := franzClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(arguments[0]), kgo.ConsumerGroup(arguments[1]))
	defer client.Close()
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { show(record.Partition, record.Offset, record.Value) })
	}
}
