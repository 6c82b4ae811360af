// The load generator of the kafka benchmark: franz-go with idempotence and acks=all.
//
// It connects and warms up, prints "ready", measures one workload, and prints the result as JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const batchBytes = 16 * 1024

var (
	brokers    = flag.String("brokers", "", "bootstrap servers")
	topic      = flag.String("topic", "", "an existing topic")
	partitions = flag.Int("partitions", 1, "its partition count")
	mode       = flag.String("mode", "produce", "produce, consume, latency or commit; write or read, for one record per partition")
	size       = flag.Int("size", 1000, "bytes per record")
	codec      = flag.String("codec", "none", "none, lz4 or zstd")
	ca         = flag.String("ca", "", "a PEM file of trusted certificates; enables TLS")
	duration   = flag.Duration("duration", time.Second, "length of the measurement")
	ctx        = context.Background()
	text       = words(4 << 20)
)

type result struct {
	Bytes   int       `json:"bytes"`
	Seconds float64   `json:"seconds"`
	Millis  []float64 `json:"millis"`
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
	fmt.Println("ready")
	return time.Now()
}

// produce sends a batch to each partition in turn, as fast as the brokers acknowledge them.
func produce(client *kgo.Client, start time.Time) result {
	perBatch := batchBytes / (*size + 16)
	count := 0
	for time.Since(start) < *duration {
		for range perBatch {
			client.Produce(ctx, record(count, count/perBatch), func(_ *kgo.Record, err error) { check(err) })
			count++
		}
	}
	check(client.Flush(ctx))
	return result{Bytes: count * *size, Seconds: time.Since(start).Seconds()}
}

func consume(bytes int) (read result) {
	client := connect(kgo.ConsumeTopics(*topic))
	start := ready()
	for read.Bytes < bytes {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		read.Bytes += fetches.NumRecords() * *size
	}
	read.Seconds = time.Since(start).Seconds()
	return read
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
	return result{Millis: millis}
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
		measured = produce(client, ready())
	case "consume":
		measured = consume(produce(client, time.Now()).Bytes)
	case "latency":
		measured = latency(client, ready())
	case "commit":
		measured = commit()
	default:
		log.Fatalf("unknown mode %q", *mode)
	}
	slices.Sort(measured.Millis)
	check(json.NewEncoder(os.Stdout).Encode(measured))
}
