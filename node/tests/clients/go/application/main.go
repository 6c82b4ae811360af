// The Go clients on default settings: application LIBRARY COMMAND BOOTSTRAP [ARGUMENT...].
// The commands are described in ../../README.md.
package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
)

// A command's context is cancelled by SIGTERM.
type command func(ctx context.Context, brokers []string, arguments []string)

var commands = map[string]command{
	"franz-go topics":       franzTopics,
	"franz-go produce":      franzProduce,
	"franz-go consume":      franzConsume,
	"franz-go share":        franzShare,
	"franz-go version":      franzVersion,
	"kafka-go topics":       kafkaGoTopics,
	"kafka-go produce":      kafkaGoProduce,
	"kafka-go consume":      kafkaGoConsume,
	"kafka-go timestamps":   kafkaGoTimestamps,
	"sarama topics":         saramaTopics,
	"sarama produce":        saramaProduce,
	"sarama consume":        saramaConsume,
	"sarama alter":          saramaAlter,
	"sarama configs":        saramaConfigs,
	"sarama log-dirs":       saramaLogDirs,
	"sarama unacknowledged": saramaUnacknowledged,
}

func main() {
	run, known := commands[os.Args[1]+" "+os.Args[2]]
	if !known {
		log.Fatalf("unknown command: %q", os.Args[1:3])
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	run(ctx, strings.Split(os.Args[3], ","), os.Args[4:])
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

func lines() [][]byte {
	return bytes.Split(bytes.TrimSpace(must(io.ReadAll(os.Stdin))), []byte("\n"))
}

func show(partition int32, offset int64, value []byte) {
	fmt.Printf("%d %d %s\n", partition, offset, value)
}
