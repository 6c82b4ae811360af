package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The results of acknowledgements by partition. The callback does not name offsets, so one error voids the whole flush.
type ackResults struct {
	lock   sync.Mutex
	errors map[int32]error
}

func (r *ackResults) add(_ *kgo.Client, results kgo.ShareAckResults) {
	r.lock.Lock()
	defer r.lock.Unlock()
	for _, result := range results {
		r.errors[result.Partition] = errors.Join(r.errors[result.Partition], result.Err)
	}
}

func (r *ackResults) take() map[int32]error {
	r.lock.Lock()
	defer r.lock.Unlock()
	taken := r.errors
	r.errors = map[int32]error{}
	return taken
}

// A share consumer that prints its history.
func franzShare(ctx context.Context, brokers []string, arguments []string) {
	results := ackResults{errors: map[int32]error{}}
	client := franzClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(arguments[0]), kgo.ShareGroup(arguments[1]),
		kgo.ShareMaxRecords(100), kgo.ShareAckCallback(results.add))
	defer client.Close()
	began := time.Now()
	for ctx.Err() == nil {
		checked := time.Now()
		// Without a context, a poll returns only what is buffered.
		records := pollShare(nil, client)
		if len(records) == 0 {
			began = checked
			limited, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			records = pollShare(limited, client)
			cancel()
		}
		if len(records) > 0 {
			printEvent("delivered", began, records)
			time.Sleep(time.Duration(len(records)) * time.Millisecond)
			accept(ctx, client, &results, records)
		}
	}
}

func pollShare(ctx context.Context, client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(_ string, partition int32, err error) {
		if !errors.Is(err, context.DeadlineExceeded) {
			log.Printf("poll of partition %d: %v", partition, err)
		}
	})
	return fetches.Records()
}

func accept(ctx context.Context, client *kgo.Client, results *ackResults, records []*kgo.Record) {
	printEvent("accepted", time.Now(), records)
	results.take()
	client.MarkAcks(kgo.AckAccept, records...)
	check(client.FlushAcks(ctx))
	byPartition := map[int32][]*kgo.Record{}
	for _, record := range records {
		byPartition[record.Partition] = append(byPartition[record.Partition], record)
	}
	for partition, err := range results.take() {
		if err == nil {
			printEvent("confirmed", time.Now(), byPartition[partition])
		} else {
			log.Printf("acknowledgement for partition %d: %v", partition, err)
		}
	}
}

func printEvent(event string, at time.Time, records []*kgo.Record) {
	var line strings.Builder
	for _, record := range records {
		fmt.Fprintf(&line, " %d:%d:%s", record.Partition, record.Offset, record.Value)
	}
	fmt.Printf("%s %d%s\n", event, at.UnixMicro(), line.String())
}
