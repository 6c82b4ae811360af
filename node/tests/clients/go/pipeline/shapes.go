package main

import (
	"cmp"
	"context"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var bug = os.Getenv("BUG") == "1"

// onTimer buffers its input, and writes and commits it once per period.
func onTimer() {
	period := must(time.ParseDuration(cmp.Or(os.Getenv("PERIOD"), "15s")))
	client := must(kgo.NewClient(groupOptions(kgo.DisableAutoCommit())...))
	for {
		var records []*kgo.Record
		window, cancel := context.WithTimeout(ctx, period)
		for window.Err() == nil {
			records = append(records, client.PollFetches(window).Records()...)
		}
		cancel()
		if bug {
			check(client.CommitRecords(ctx, records...))
		}
		check(send(client, records).Err())
		if !bug {
			check(client.CommitRecords(ctx, records...))
		}
	}
}

// outOfOrder spreads each partition's records over all brokers, and commits the marked ones in the background.
func outOfOrder() {
	client := must(kgo.NewClient(groupOptions(
		kgo.AutoCommitMarks(), kgo.AutoCommitInterval(time.Second), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
	)...))
	inOrder := make(chan func(), 10_000)
	go func() {
		for mark := range inOrder {
			mark()
		}
	}()
	for {
		for _, record := range poll(client) {
			written := make(chan struct{})
			client.Produce(ctx, &kgo.Record{Topic: "out", Value: record.Value}, func(_ *kgo.Record, err error) {
				check(err)
				close(written)
			})
			mark := func() {
				<-written
				client.MarkCommitRecords(record)
			}
			if bug {
				go mark()
			} else {
				inOrder <- mark
			}
		}
	}
}
