// The load generator of the kafka benchmark: franz-go with idempotence and acks=all.
//
// It connects and warms up, prints "ready", measures one workload, and prints the result as JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	batchBytes   = 16 * 1024
	backlogBytes = 1_000_000_000
)

var (
	brokers    = flag.String("brokers", "", "bootstrap servers")
	topic      = flag.String("topic", "", "an existing topic")
	partitions = flag.Int("partitions", 1, "its partition count")
	mode       = flag.String("mode", "produce", "produce, consume, share, latency, mixed or commit; write or read, for one record per partition")
	size       = flag.Int("size", 1000, "bytes per record")
	codec      = flag.String("codec", "none", "none, lz4 or zstd")
	ca         = flag.String("ca", "", "a PEM file of trusted certificates; enables TLS")
	duration   = flag.Duration("duration", time.Second, "length of the measurement")
	consumers  = flag.Int("consumers", 1, "how many read the backlog")
	fetch      = flag.Int("fetch", 1<<20, "bytes per partition in a fetch of the backlog")
	age        = flag.Duration("age", 0, "the pause between writing and reading the backlog")
	ctx        = context.Background()
	text       = words(4 << 20)
	requests   counter
)

type result struct {
	Bytes   int       `json:"bytes"`
	Seconds float64   `json:"seconds"`
	Millis  []float64 `json:"millis"`
	// Of the measurement, from all clients.
	Requests int64 `json:"requests"`
}

// counter is a client hook that counts requests.
type counter struct{ atomic.Int64 }

func (c *counter) OnBrokerWrite(kgo.BrokerMetadata, int16, int, time.Duration, time.Duration, error) {
	c.Add(1)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// words returns compressible text from a small vocabulary.
func words(length int) []byte {
	random := rand.New(rand.NewPCG(1, 2))
	var text []byte
	for len(text) < length {
		text = fmt.Appendf(text, "%x ", random.Uint64N(500)*0x9e3779b97f)
	}
	return text
}

func record(number, partition int) *kgo.Record {
	at := number * *size % (len(text) - *size)
	return &kgo.Record{Topic: *topic, Partition: int32(partition % *partitions), Value: text[at : at+*size]}
}

func connect(more ...kgo.Opt) *kgo.Client {
	codecs := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(*brokers, ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerBatchCompression(codecs[*codec]),
		kgo.MaxBufferedRecords(16 << 20 / *size),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ProducerLinger(0),
		kgo.WithHooks(&requests),
	}
	if *ca != "" {
		pem, err := os.ReadFile(*ca)
		check(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	client, err := kgo.NewClient(append(options, more...)...)
	check(err)
	return client
}

// touch writes one record to every partition.
func touch(client *kgo.Client) {
	var records []*kgo.Record
	for partition := range *partitions {
		records = append(records, record(partition, partition))
	}
	check(client.ProduceSync(ctx, records...).FirstErr())
}

func ready() time.Time {
	requests.Store(0)
	fmt.Println("ready")
	return time.Now()
}

// produce sends a batch to each partition in turn, as fast as the brokers acknowledge them.
func produce(client *kgo.Client, start time.Time, length time.Duration) result {
	perBatch := batchBytes / (*size + 16)
	count := 0
	for time.Since(start) < length {
		for range perBatch {
			client.Produce(ctx, record(count, count/perBatch), func(_ *kgo.Record, err error) { check(err) })
			count++
		}
	}
	check(client.Flush(ctx))
	return result{Bytes: count * *size, Seconds: time.Since(start).Seconds()}
}

// read has one consumer read the topic's first bytes, and returns how many it received.
func read(bytes int) (received int) {
	client := connect(kgo.ConsumeTopics(*topic), kgo.FetchMaxPartitionBytes(int32(*fetch)))
	for received < bytes {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		received += fetches.NumRecords() * *size
	}
	return received
}

// consume has all consumers read the topic's first bytes at the same time. They do so once, because a broker may serve a
// second pass from what it has cached in the first.
func consume(bytes int) (total result) {
	start := ready()
	counts := make(chan int)
	for range *consumers {
		go func() { counts <- read(bytes) }()
	}
	for range *consumers {
		total.Bytes += <-counts
	}
	total.Seconds = time.Since(start).Seconds()
	return total
}

// mixed sends 20,000 records a second while a consumer reads the tail, and times each record from its send to its delivery.
func mixed(client *kgo.Client) result {
	const perMillisecond = 20
	consumer := connect(kgo.ConsumeTopics(*topic))
	for seen := 0; seen < *partitions; {
		seen += consumer.PollFetches(ctx).NumRecords()
	}
	count := int(duration.Milliseconds()) * perMillisecond
	start := ready()
	go func() {
		for number := range count {
			tick := number / perMillisecond
			time.Sleep(time.Until(start.Add(time.Duration(tick) * time.Millisecond)))
			sent := record(number, number)
			sent.Key = binary.BigEndian.AppendUint64(nil, uint64(time.Since(start)))
			client.Produce(ctx, sent, func(_ *kgo.Record, err error) { check(err) })
		}
	}()
	millis := make([]float64, 0, count)
	for len(millis) < count {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		now := time.Since(start)
		fetches.EachRecord(func(received *kgo.Record) {
			millis = append(millis, (now-time.Duration(binary.BigEndian.Uint64(received.Key))).Seconds()*1000)
		})
	}
	return result{Bytes: count * *size, Seconds: time.Since(start).Seconds(), Millis: millis}
}

// latency sends 2,000 records a second without waiting for responses.
func latency(client *kgo.Client, start time.Time) result {
	const interval = 500 * time.Microsecond
	millis := make([]float64, *duration/interval)
	for number := range millis {
		time.Sleep(time.Until(start.Add(time.Duration(number) * interval)))
		sent := time.Now()
		client.Produce(ctx, record(number, number), func(_ *kgo.Record, err error) {
			check(err)
			millis[number] = time.Since(sent).Seconds() * 1000
		})
	}
	check(client.Flush(ctx))
	return result{Bytes: len(millis) * *size, Seconds: time.Since(start).Seconds(), Millis: millis}
}

// commit times whole transactions, because a broker may finish one only during the first write of the next.
func commit() (timed result) {
	client := connect(kgo.TransactionalID(*topic))
	transact := func() float64 {
		begun := time.Now()
		check(client.BeginTransaction())
		touch(client)
		check(client.EndTransaction(ctx, kgo.TryCommit))
		return time.Since(begun).Seconds() * 1000
	}
	transact()
	for start := ready(); time.Since(start) < *duration; {
		timed.Millis = append(timed.Millis, transact())
	}
	return timed
}

func main() {
	flag.Parse()
	time.AfterFunc(*duration+3*time.Minute, func() { log.Fatal("timed out") })
	client := connect()
	if *mode != "read" {
		touch(client)
	}
	var measured result
	switch *mode {
	case "write":
	case "read":
		measured = consume(*partitions * *size)
	case "produce":
		measured = produce(client, ready(), *duration)
	case "consume":
		for written := 0; written < backlogBytes; {
			written += produce(client, time.Now(), 100*time.Millisecond).Bytes
		}
		syscall.Sync()
		time.Sleep(*age)
		measured = consume(backlogBytes)
	case "share":
		measured = share(client)
	case "latency":
		measured = latency(client, ready())
	case "mixed":
		measured = mixed(client)
	case "commit":
		measured = commit()
	default:
		log.Fatalf("unknown mode %q", *mode)
	}
	measured.Requests = requests.Load()
	slices.Sort(measured.Millis)
	check(json.NewEncoder(os.Stdout).Encode(measured))
}
