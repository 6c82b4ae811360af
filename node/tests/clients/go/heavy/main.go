// The clients of the heavy-use stage: many franz-go producers and consumers in one process.
//
// The only argument is a workload as JSON. The program checks every record, exits with a non-zero status if a client fails, is
// disconnected or is not served, and otherwise prints its byte counts as JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A crowd is a number of equal clients.
type crowd struct {
	Count int
	// Each reader takes one of this many parts of the partitions. The members of a share group divide the records instead.
	Parts int
	// How long a client's link takes for its records; 0 for no limit.
	Seconds float64
}

type workload struct {
	Kind, Topic               string
	WriteTo, ReadFrom         string
	Records, Size, Partitions int
	Writers                   crowd
	Readers                   []crowd
	HasQuotas                 bool
}

// The bytes on the wire, beside those of the records that they carried.
type traffic struct {
	Sent, Written, Received, Read int64
	// Includes the passes after a reader's first.
	ReadInAll, Throttles int64
	LongestWaitMillis    int64
}

// A client that gets nothing for this long is not served. Kafka's clients give up on a request after 30 s.
var patience = 40 * time.Second

// A quota allows ten seconds' worth at once, so this throttles a client for about six more than its link takes.
func quotaFor(clients crowd, bytes int) int {
	return bytes / (16 + int(clients.Seconds))
}

var (
	work  workload
	total traffic
	ctx   = context.Background()
	// Counts the clients that have not reached their end once.
	unfinished sync.WaitGroup
)

func check(who string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", who, err)
	}
}

// A watchdog ends the program if its client makes no progress.
type watchdog struct {
	timer *time.Timer
	last  atomic.Int64
}

func watch(who string) *watchdog {
	dog := &watchdog{timer: time.AfterFunc(patience, func() { log.Fatalf("%s was not served for %v", who, patience) })}
	dog.last.Store(time.Now().UnixMilli())
	return dog
}

func (dog *watchdog) progress() {
	now := time.Now().UnixMilli()
	waited := now - dog.last.Swap(now)
	if waited > 0 {
		dog.timer.Reset(patience)
	}
	for longest := &total.LongestWaitMillis; waited > atomic.LoadInt64(longest); {
		atomic.StoreInt64(longest, waited)
	}
}

// administer sends one request on a connection of its own.
func administer(brokers string, request kmsg.Request) kmsg.Response {
	client := connect("admin", brokers, &link{})
	defer client.Close()
	response, err := client.Request(ctx, request)
	check("admin", err)
	return response
}

func setQuota(brokers, who, key string, rate int) {
	if !work.HasQuotas {
		return
	}
	request := kmsg.NewPtrAlterClientQuotasRequest()
	request.Entries = []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "client-id", Name: &who}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: key, Value: float64(rate)}},
	}}
	response := administer(brokers, request).(*kmsg.AlterClientQuotasResponse)
	check(who, kerr.ErrorForCode(response.Entries[0].ErrorCode))
}

// bystander writes to a topic of its own and reads the record back, for as long as the others go on.
func bystander(brokers string) {
	const who = "bystander"
	client := connect(who, brokers, &link{}, kgo.ConsumeTopics(who), kgo.DefaultProduceTopic(who))
	dog := watch(who)
	for {
		// Above the size up to which a request needs no memory from the budget.
		written, err := client.ProduceSync(ctx, &kgo.Record{Value: noise[:100_000]}).First()
		check(who, err)
		for offset := int64(-1); offset < written.Offset; {
			fetches := client.PollFetches(ctx)
			check(who, fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) { offset = record.Offset })
		}
		dog.progress()
		time.Sleep(250 * time.Millisecond)
	}
}

func main() {
	log.SetFlags(log.Ltime)
	check("the workload", json.Unmarshal([]byte(os.Args[1]), &work))
	// A slow writer may have to wait for the requests of others before it sends its own.
	patience = max(patience, time.Duration(3*work.Writers.Seconds)*time.Second)
	makeNoise()
	var clients []func()
	if work.WriteTo != "" {
		for number := range work.Writers.Count {
			clients = append(clients, writer(number))
		}
	}
	brokers := work.WriteTo
	if work.ReadFrom != "" {
		brokers = work.ReadFrom
		for index, readers := range work.Readers {
			name := fmt.Sprint("readers-", index)
			if work.Kind == "share" {
				clients = append(clients, shareGroup(name, readers))
				continue
			}
			for number := range readers.Count {
				clients = append(clients, reader(name, readers, number))
			}
		}
	}
	unfinished.Add(len(clients))
	go bystander(brokers)
	for _, run := range clients {
		go run()
	}
	unfinished.Wait()
	check("the result", json.NewEncoder(os.Stdout).Encode(&total))
}
