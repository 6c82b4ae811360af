// An application for `seedlog test`, correct or with one bug. The forms are described in ../../README.md.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const group = "pipeline"

var (
	form            = os.Args[1]
	transactionalID = "pipeline-" + os.Getenv("SEEDLOG_INSTANCE")
	ctx             = context.Background()
)

func main() {
	switch form {
	case "at-least-once", "acks", "commit-before-output", "offset-reset":
		atLeastOnce()
	case "exactly-once", "read-uncommitted":
		exactlyOnce()
	case "offsets-outside-transaction", "zombie":
		withoutSession()
	case "producer", "retry-without-idempotence":
		produce()
	case "timer":
		onTimer()
	case "out-of-order":
		outOfOrder()
	case "worker-pool":
		workerPool()
	default:
		log.Fatalf("unknown form: %s", form)
	}
}

func atLeastOnce() {
	client := must(kgo.NewClient(groupOptions(kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())...))
	for {
		records := poll(client)
		acknowledgements := send(client, records)
		if form == "commit-before-output" {
			check(client.CommitRecords(ctx, records...))
			check(acknowledgements.Err())
		} else {
			check(acknowledgements.Err())
			check(client.CommitRecords(ctx, records...))
		}
		client.AllowRebalance()
	}
}

func exactlyOnce() {
	session := must(kgo.NewGroupTransactSession(groupOptions(kgo.TransactionalID(transactionalID))...))
	fencePredecessor(session.Client())
	for {
		records := poll(session.Client())
		check(session.Begin())
		check(send(session.Client(), records).Err())
		// After a rebalance the session aborts, and rewinds to the committed offsets.
		must(session.End(ctx, kgo.TryCommit))
	}
}

// A GroupTransactSession rules out both bugs, so these forms commit their offsets themselves.
func withoutSession() {
	client := must(kgo.NewClient(groupOptions(kgo.TransactionalID(transactionalID), kgo.BlockRebalanceOnPoll())...))
	fencePredecessor(client)
	for {
		records := poll(client)
		check(client.BeginTransaction())
		check(send(client, records).Err())
		if form == "zombie" {
			sendOffsetsWithoutMember(client)
			check(client.EndTransaction(ctx, kgo.TryCommit))
		} else {
			check(client.EndTransaction(ctx, kgo.TryCommit))
			check(client.CommitRecords(ctx, records...))
		}
		client.AllowRebalance()
	}
}

// franz-go sends InitProducerId with its first record. Until then, the pending offsets of a killed predecessor block OffsetFetch.
func fencePredecessor(client *kgo.Client) {
	_, _, err := client.ProducerID(ctx)
	check(err)
}

// Needs transaction.version=2, where TxnOffsetCommit implies AddOffsetsToTxn.
func sendOffsetsWithoutMember(client *kgo.Client) {
	request := kmsg.NewPtrTxnOffsetCommitRequest()
	request.TransactionalID, request.Group = transactionalID, group
	var err error
	request.ProducerID, request.ProducerEpoch, err = client.ProducerID(ctx)
	check(err)
	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: "in", TopicID: inputID(client)}
	for partition, next := range client.UncommittedOffsets()["in"] {
		topic.Partitions = append(topic.Partitions,
			kmsg.TxnOffsetCommitRequestTopicPartition{Partition: partition, Offset: next.Offset, LeaderEpoch: next.Epoch})
	}
	request.Topics = append(request.Topics, topic)
	for _, partition := range must(request.RequestWith(ctx, client)).Topics[0].Partitions {
		check(kerr.ErrorForCode(partition.ErrorCode))
	}
}

// From version 6, TxnOffsetCommit names a topic by its id.
func inputID(client *kgo.Client) [16]byte {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("in")}}
	return must(client.RequestCachedMetadata(ctx, request, time.Hour)).Topics[0].TopicID
}

func produce() {
	client := must(kgo.NewClient(options()...))
	for range time.Tick(20 * time.Millisecond) {
		value := rand.Text()
		client.Produce(ctx, kgo.KeyStringRecord(value, value), func(_ *kgo.Record, err error) { check(err) })
	}
}

func options() []kgo.Opt {
	all := []kgo.Opt{kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...), kgo.DefaultProduceTopic("out")}
	switch form {
	case "acks":
		return append(all, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	case "retry-without-idempotence":
		return append(all, kgo.DisableIdempotentWrite())
	}
	return all
}

func groupOptions(more ...kgo.Opt) []kgo.Opt {
	all := append(options(), kgo.ConsumeTopics("in"), kgo.ConsumerGroup(group),
		kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond))
	if form == "offset-reset" {
		all = append(all, kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	}
	if form != "read-uncommitted" {
		all = append(all, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	return append(all, more...)
}

func poll(client *kgo.Client) []*kgo.Record {
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) {
			// The client rejoins the group by itself.
			if _, rejoins := errors.AsType[*kgo.ErrGroupSession](err); !rejoins {
				log.Fatal(err)
			}
		})
		if records := fetches.Records(); len(records) > 0 {
			return records
		}
		client.AllowRebalance()
	}
}

func send(client *kgo.Client, records []*kgo.Record) *kgo.FirstErrPromise {
	acknowledgements := kgo.AbortingFirstErrPromise(client)
	for _, record := range records {
		client.Produce(ctx, kgo.KeySliceRecord(record.Key, record.Value), acknowledgements.Promise())
	}
	return acknowledgements
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
