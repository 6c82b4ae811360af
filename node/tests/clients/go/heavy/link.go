package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Small socket buffers, so that the broker feels a slow link.
const slowBufferBytes = 64 << 10

// A link carries all connections of one client, and counts their bytes.
type link struct {
	// Bytes per second; 0 for no limit.
	rate           atomic.Int64
	sent, received atomic.Int64
	lock           sync.Mutex
	busyUntil      time.Time
}

// linkFor returns a link that takes the crowd's time for so many bytes.
func linkFor(clients crowd, bytes int) *link {
	route := &link{}
	if clients.Seconds > 0 {
		route.rate.Store(int64(float64(bytes) / clients.Seconds))
	}
	return route
}

// slice returns as much of a buffer as the link carries in 20 ms.
func (l *link) slice(buffer []byte) []byte {
	if rate := int(l.rate.Load()); rate > 0 {
		return buffer[:min(len(buffer), rate/50+1)]
	}
	return buffer
}

func (l *link) carry(bytes int) {
	rate := l.rate.Load()
	if rate == 0 {
		return
	}
	l.lock.Lock()
	// Makes up for a late wake-up, but not for an idle link.
	if earliest := time.Now().Add(-100 * time.Millisecond); l.busyUntil.Before(earliest) {
		l.busyUntil = earliest
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(int64(bytes) * int64(time.Second) / rate))
	until := l.busyUntil
	l.lock.Unlock()
	time.Sleep(time.Until(until))
}

type connection struct {
	net.Conn
	who  string
	link *link
}

// The client library would reconnect in silence.
func (c connection) failIfClosed(err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		log.Fatalf("%s was disconnected by %v: %v", c.who, c.RemoteAddr(), err)
	}
}

func (c connection) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(c.link.slice(buffer))
	c.failIfClosed(err)
	c.link.received.Add(int64(count))
	c.link.carry(count)
	return count, err
}

func (c connection) Write(buffer []byte) (written int, err error) {
	for written < len(buffer) && err == nil {
		var count int
		count, err = c.Conn.Write(c.link.slice(buffer[written:]))
		c.failIfClosed(err)
		c.link.sent.Add(int64(count))
		c.link.carry(count)
		written += count
	}
	return written, err
}

type throttleCounter struct{}

func (throttleCounter) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) {
	atomic.AddInt64(&total.Throttles, 1)
}

func connect(who, brokers string, route *link, more ...kgo.Opt) *kgo.Client {
	var dialer net.Dialer
	if route.rate.Load() > 0 {
		dialer.Control = func(_, _ string, socket syscall.RawConn) error {
			return socket.Control(func(descriptor uintptr) {
				check(who, syscall.SetsockoptInt(int(descriptor), syscall.SOL_SOCKET, syscall.SO_RCVBUF, slowBufferBytes))
				check(who, syscall.SetsockoptInt(int(descriptor), syscall.SOL_SOCKET, syscall.SO_SNDBUF, slowBufferBytes))
			})
		}
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.ClientID(who),
		kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
			socket, err := dialer.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return connection{socket, who, route}, nil
		}),
		kgo.WithHooks(throttleCounter{}),
		kgo.RequestTimeoutOverhead(patience),
		kgo.MetadataMinAge(250 * time.Millisecond),
		// The Java client's default.
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}
	client, err := kgo.NewClient(append(options, more...)...)
	check(who, err)
	return client
}
