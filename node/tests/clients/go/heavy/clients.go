package main

import (
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The rate of a fast reader's later passes, which leaves the brokers some of the CPU.
const repeatRate = 100_000_000

// writer returns a producer of every record whose number leaves its own as the remainder.
func writer(own int) func() {
	who, count := fmt.Sprint("writer-", own), work.Writers.Count
	bytes := (work.Records - own + count - 1) / count * work.Size
	setQuota(work.WriteTo, who, "producer_byte_rate", quotaFor(work.Writers, bytes))
	// As the Java client with max.request.size just above the record.
	requestBytes := int32(max(1<<20, work.Size+2_000))
	options := []kgo.Opt{
		kgo.BrokerMaxWriteBytes(requestBytes), kgo.ProducerBatchMaxBytes(requestBytes - 1_000), kgo.MaxBufferedBytes(32 << 20),
	}
	isTransactional := work.Kind == "transactional"
	if isTransactional {
		options = append(options, kgo.TransactionalID(who), kgo.TransactionTimeout(2*time.Minute))
	}
	return func() {
		route, dog := linkFor(work.Writers, bytes), watch(who)
		client := connect(who, work.WriteTo, route, options...)
		write := func(first, end int, outcome kgo.TransactionEndTry) {
			if isTransactional {
				check(who, client.BeginTransaction())
			}
			for number := first; number < end; number += count {
				client.Produce(ctx, recordOf(number), func(_ *kgo.Record, err error) {
					check(who, err)
					atomic.AddInt64(&total.Written, int64(work.Size))
					dog.progress()
				})
			}
			check(who, client.Flush(ctx))
			if isTransactional {
				check(who, client.EndTransaction(ctx, outcome))
			}
		}
		if isTransactional && own%8 == 0 {
			write(aborted+own, aborted+own+1, kgo.TryAbort)
		}
		write(own, work.Records, kgo.TryCommit)
		dog.timer.Stop()
		atomic.AddInt64(&total.Sent, route.sent.Load())
		client.Close()
		unfinished.Done()
	}
}

// A fetch over the quota gets no records, so a quota must allow one record at once.
func setReadQuota(who string, readers crowd, bytes int) {
	setQuota(work.ReadFrom, who, "consumer_byte_rate", max(quotaFor(readers, bytes), work.Size/9))
}

// reader returns a consumer that reads its partitions again and again, so that the last one to end still has competition.
func reader(name string, readers crowd, own int) func() {
	who, parts := fmt.Sprint(name, "-", own), min(readers.Parts, work.Partitions)
	starts, required, bytes := map[int32]kgo.Offset{}, 0, 0
	for number := range work.Records {
		if partition := partitionOf(number); int(partition)%parts == own%parts {
			starts[partition] = kgo.NewOffset().At(0)
			bytes += work.Size
			if !isOverwritable(number) {
				required++
			}
		}
	}
	setReadQuota(who, readers, bytes)
	return func() {
		// Readers with different speeds do not stay in step.
		route := linkFor(readers, bytes*(4+own%4)/5)
		client := connect(who, work.ReadFrom, route, kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{work.Topic: starts}))
		dog, start := watch(who), time.Now()
		atomic.AddInt64(&total.Read, readOnce(who, client, dog, required))
		atomic.AddInt64(&total.Received, route.received.Load())
		unfinished.Done()
		route.rate.CompareAndSwap(0, int64(repeatRate/readers.Count))
		rewound := map[int32]kgo.EpochOffset{}
		for partition := range starts {
			rewound[partition] = kgo.EpochOffset{Epoch: -1}
		}
		// At this rate, one response can take longer than the watchdog allows.
		dog.timer.Stop()
		// That is long enough for the watchdog of a reader that starves.
		for time.Since(start) < patience+5*time.Second {
			client.SetOffsets(map[string]map[int32]kgo.EpochOffset{work.Topic: rewound})
			readOnce(who, client, nil, required)
		}
	}
}

// readOnce checks that each writer's records arrive once and in order, until it has all that compaction must keep.
func readOnce(who string, client *kgo.Client, dog *watchdog, required int) (bytes int64) {
	next := map[[2]int]int{}
	for required > 0 {
		fetches := client.PollFetches(ctx)
		check(who, fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			number := verify(who, record)
			stream := [2]int{int(record.Partition), number % work.Writers.Count}
			if number < next[stream] {
				log.Fatalf("%s: record %d is repeated or out of order at offset %d", who, number, record.Offset)
			}
			next[stream] = number + 1
			if !isOverwritable(number) {
				required--
			}
		})
		polled := int64(fetches.NumRecords() * work.Size)
		bytes += polled
		atomic.AddInt64(&total.ReadInAll, polled)
		if dog != nil && polled > 0 {
			dog.progress()
		}
	}
	return bytes
}

// shareGroup returns the members of a group, which together accept every record.
func shareGroup(group string, members crowd) func() {
	startAtEarliest(group)
	bytes := work.Records * work.Size / members.Count
	for number := range members.Count {
		setReadQuota(fmt.Sprint(group, "-", number), members, bytes)
	}
	return func() {
		var missing sync.WaitGroup
		missing.Add(work.Records)
		isSeen, dog := make([]atomic.Bool, work.Records), watch(group)
		var routes []*link
		for number := range members.Count {
			who, route := fmt.Sprint(group, "-", number), linkFor(members, bytes)
			routes = append(routes, route)
			// A member must not take more than its link carries while the records are locked.
			client := connect(who, work.ReadFrom, route, kgo.ConsumeTopics(work.Topic), kgo.ShareGroup(group),
				kgo.FetchMaxBytes(int32(min(50<<20, bytes/2))))
			go func() {
				for {
					fetches := client.PollFetches(ctx)
					check(who, fetches.Err())
					fetches.EachRecord(func(record *kgo.Record) {
						if !isSeen[verify(who, record)].Swap(true) {
							dog.progress()
							missing.Done()
						}
					})
					client.MarkAcks(kgo.AckAccept)
				}
			}()
		}
		missing.Wait()
		dog.timer.Stop()
		atomic.AddInt64(&total.Read, int64(work.Records*work.Size))
		for _, route := range routes {
			atomic.AddInt64(&total.Received, route.received.Load())
		}
		unfinished.Done()
	}
}

func startAtEarliest(group string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}
	response := administer(work.ReadFrom, request).(*kmsg.IncrementalAlterConfigsResponse)
	check(group, kerr.ErrorForCode(response.Resources[0].ErrorCode))
}
