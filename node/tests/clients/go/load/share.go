package main

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// share has one member of a share group accept a backlog, until it ends or the duration has passed. Joining is not measured.
func share(client *kgo.Client) result {
	group := *topic
	startAtEarliest(client, group)
	member := connect(kgo.ConsumeTopics(*topic), kgo.ShareGroup(group),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }))
	accept := func() int {
		fetches := member.PollFetches(ctx)
		check(fetches.Err())
		member.MarkAcks(kgo.AckAccept)
		return fetches.NumRecords()
	}
	for seen := 0; seen < *partitions; {
		seen += accept()
	}
	backlog := produce(client, time.Now(), 2*time.Second).Bytes
	start, bytes := ready(), 0
	for bytes < backlog && time.Since(start) < *duration {
		bytes += accept() * *size
	}
	check(member.FlushAcks(ctx))
	return result{Bytes: bytes, Seconds: time.Since(start).Seconds()}
}

func startAtEarliest(client *kgo.Client, group string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}
	response, err := request.RequestWith(ctx, client)
	check(err)
	check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}
