package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"os"
	"sync"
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

// workerPool hands its records to eight workers. Each commits its own record, or the poll loop commits once all have finished.
func workerPool() {
	client := must(kgo.NewClient(groupOptions(kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())...))
	jobs := make(chan *kgo.Record)
	var unfinished sync.WaitGroup
	for range 8 {
		go func() {
			for record := range jobs {
				time.Sleep(rand.N(5 * time.Millisecond))
				check(client.ProduceSync(ctx, kgo.KeySliceRecord(record.Key, record.Value)).FirstErr())
				if bug {
					check(client.CommitRecords(ctx, record))
				}
				unfinished.Done()
			}
		}()
	}
	for {
		records := poll(client)
		unfinished.Add(len(records))
		for _, record := range records {
			jobs <- record
		}
		unfinished.Wait()
		check(client.CommitRecords(ctx, records...))
		client.AllowRebalance()
	}
}
