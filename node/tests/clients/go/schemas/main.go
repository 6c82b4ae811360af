// franz-go's registry client, with Avro. The jobs are described in ../../README.md.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"log"
	"os"
	"strings"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

type job struct {
	Do, URL, Subject string
	Schema           sr.Schema
	Value            any
	Offset           int64
}

type result map[string]any

var (
	ctx      = context.Background()
	header   sr.ConfluentHeader
	consumed = map[int64][]byte{}
)

func main() {
	brokers, topic := strings.Split(os.Args[1], ","), os.Args[2]
	kafka, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic))
	if err != nil {
		log.Fatal(err)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		outcome, err := run(kafka, lines.Bytes())
		if err != nil {
			outcome = result{"error": err.Error()}
		}
		if err := json.NewEncoder(os.Stdout).Encode(outcome); err != nil {
			log.Fatal(err)
		}
	}
}

func run(kafka *kgo.Client, line []byte) (result, error) {
	var job job
	if err := json.Unmarshal(line, &job); err != nil {
		return nil, err
	}
	registry, err := sr.NewClient(sr.URLs(job.URL))
	if err != nil {
		return nil, err
	}
	if job.Do == "consume" {
		return consume(kafka, registry, job.Offset)
	}
	created, err := registry.CreateSchema(ctx, job.Subject, job.Schema)
	if err != nil || job.Do == "register" {
		return result{"id": created.ID}, err
	}
	return produce(kafka, registry, created.ID, job)
}

func produce(kafka *kgo.Client, registry *sr.Client, id int, job job) (result, error) {
	codec, err := parse(registry, new(avro.SchemaCache), job.Schema)
	if err != nil {
		return nil, err
	}
	frame, err := header.AppendEncode(nil, id, nil)
	if err != nil {
		return nil, err
	}
	if frame, err = codec.AppendEncode(frame, job.Value); err != nil {
		return nil, err
	}
	record, err := kafka.ProduceSync(ctx, kgo.SliceRecord(frame)).First()
	return result{"id": id, "offset": record.Offset}, err
}

func consume(kafka *kgo.Client, registry *sr.Client, offset int64) (result, error) {
	for consumed[offset] == nil {
		fetches := kafka.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { consumed[record.Offset] = record.Value })
		if err := fetches.Err(); err != nil {
			return nil, err
		}
	}
	id, payload, err := header.DecodeID(consumed[offset])
	if err != nil {
		return nil, err
	}
	schema, err := registry.SchemaByID(ctx, id)
	if err != nil {
		return nil, err
	}
	codec, err := parse(registry, new(avro.SchemaCache), schema)
	if err != nil {
		return nil, err
	}
	var value any
	_, err = codec.Decode(payload, &value)
	return result{"value": value}, err
}

// parse fetches the references, which sr leaves to the application.
func parse(registry *sr.Client, types *avro.SchemaCache, schema sr.Schema) (*avro.Schema, error) {
	for _, reference := range schema.References {
		found, err := registry.SchemaByVersion(ctx, reference.Subject, reference.Version)
		if err != nil {
			return nil, err
		}
		if _, err := parse(registry, types, found.Schema); err != nil {
			return nil, err
		}
	}
	return types.Parse(schema.Schema)
}
