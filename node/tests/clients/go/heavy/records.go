package main

import (
	"bytes"
	"encoding/binary"
	"log"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Records are numbered from 0, and everything about one follows from its number. Values are slices of this.
var noise []byte

const valueShifts = 1 << 20

// The number of every record in an aborted transaction.
const aborted = 1 << 40

func makeNoise() {
	noise = make([]byte, work.Size+valueShifts)
	_, err := rand.NewChaCha8([32]byte{}).Read(noise)
	check("the values", err)
}

func partitionOf(number int) int32 {
	return int32((number + number/work.Partitions) % work.Partitions)
}

func valueOf(number int) []byte {
	return noise[number*7919%valueShifts:][:work.Size]
}

// isOverwritable returns whether compaction may remove a record. Those records of a partition have the same key.
func isOverwritable(number int) bool {
	return work.Kind == "compacted" && number < work.Records/2
}

func recordOf(number int) *kgo.Record {
	id := binary.BigEndian.AppendUint64(nil, uint64(number))
	record := &kgo.Record{Topic: work.Topic, Partition: partitionOf(number), Key: id, Value: valueOf(number)}
	record.Headers = []kgo.RecordHeader{{Key: "number", Value: id}}
	if isOverwritable(number) {
		record.Key = []byte("overwritten")
	}
	return record
}

// verify returns the number of a record, which must be one that was committed.
func verify(who string, record *kgo.Record) int {
	number := int(binary.BigEndian.Uint64(record.Headers[0].Value))
	if number >= work.Records || record.Partition != partitionOf(number) || !bytes.Equal(record.Value, valueOf(number)) {
		log.Fatalf("%s: wrong record %d at offset %d of partition %d", who, number, record.Offset, record.Partition)
	}
	return number
}
