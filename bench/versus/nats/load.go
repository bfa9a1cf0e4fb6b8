// Load for NATS JetStream: `load URL create FOLLOWER` or `load URL PRODUCERS INFLIGHT SECONDS RATE WARM_UP`.
// A rate of 0 is none. With a warm-up there is a consumer, and the figures are those of its receipts.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const name = "versus"

// Each body begins with the time since this, at which it was due.
var origin = time.Now()

type load struct {
	inflight   int
	start, end time.Time
	// Tells when a message is due. Nil without a rate.
	ticks  chan time.Time
	errors atomic.Int64
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(url string) jetstream.JetStream {
	return must(jetstream.New(must(nats.Connect(url))))
}

func main() {
	js, ctx := connect(os.Args[1]), context.Background()
	if os.Args[2] == "create" {
		config := jetstream.StreamConfig{Name: name, Replicas: 3, Storage: jetstream.FileStorage}
		// The stream's leader is drawn at random.
		for must(js.CreateStream(ctx, config)).CachedInfo().Cluster.Leader == os.Args[3] {
			must(0, js.DeleteStream(ctx, name))
		}
		return
	}
	stream := must(js.Stream(ctx, name))
	// Each server is named after its port. Any other than the leader would add a hop.
	leader := "127.0.0.1:" + stream.CachedInfo().Cluster.Leader
	producers := make([]jetstream.JetStream, must(strconv.Atoi(os.Args[2])))
	for i := range producers {
		producers[i] = connect(leader)
	}
	duration, warmUp := must(time.ParseDuration(os.Args[4]+"s")), must(time.ParseDuration(os.Args[6]+"s"))
	var consumer jetstream.Consumer
	if warmUp > 0 {
		consumer = consumerAt(connect(leader), stream.CachedInfo().Cluster.Leader)
		defer func() { must(0, js.DeleteConsumer(ctx, name, name)) }()
	}
	start := time.Now().Add(warmUp)
	run := &load{inflight: must(strconv.Atoi(os.Args[3])), start: start, end: start.Add(duration)}
	if rate := must(strconv.Atoi(os.Args[5])); rate > 0 {
		run.ticks = make(chan time.Time)
		go run.tick(time.Second / time.Duration(rate))
	}
	if consumer == nil {
		run.report(run.produceAll(producers), time.Since(start))
		return
	}
	receipts := run.consume(consumer)
	acknowledged := len(run.produceAll(producers))
	run.report(receipts(acknowledged), duration)
}

// A consumer's own leader is drawn at random, and would add a hop on another server than the stream's.
func consumerAt(js jetstream.JetStream, server string) jetstream.Consumer {
	ctx, config := context.Background(), jetstream.ConsumerConfig{Durable: name, DeliverPolicy: jetstream.DeliverNewPolicy}
	for range 100 {
		consumer := must(js.CreateConsumer(ctx, name, config))
		if consumer.CachedInfo().Cluster.Leader == server {
			return consumer
		}
		must(0, js.DeleteConsumer(ctx, name, name))
	}
	log.Fatalf("no consumer was led by server %s", server)
	return nil
}

func (run *load) report(latencies []time.Duration, took time.Duration) {
	if len(latencies) == 0 {
		log.Fatal("no message was acknowledged or received")
	}
	slices.Sort(latencies)
	fmt.Printf(`{"acked":%d,"errors":%d,"seconds":%f,"p50_us":%d,"p99_us":%d}`+"\n", len(latencies), run.errors.Load(),
		took.Seconds(), latencies[len(latencies)/2].Microseconds(), latencies[len(latencies)*99/100].Microseconds())
}

// Go's own timers would be up to a millisecond late.
func (run *load) tick(period time.Duration) {
	runtime.LockOSThread()
	for due := time.Now(); due.Before(run.end); due = due.Add(period) {
		for time.Now().Before(due) {
			pause := syscall.NsecToTimespec(time.Until(due).Nanoseconds())
			_ = syscall.Nanosleep(&pause, nil)
		}
		run.ticks <- due
	}
	close(run.ticks)
}

// Acknowledges each message. The result ends that, and returns the latencies. At a rate it waits for all that were sent.
func (run *load) consume(consumer jetstream.Consumer) func(sent int) []time.Duration {
	var latencies []time.Duration
	var received atomic.Int64
	hasRate := run.ticks != nil
	consuming := must(consumer.Consume(func(message jetstream.Msg) {
		if now := time.Now(); now.After(run.start) && (hasRate || now.Before(run.end)) {
			latencies = append(latencies, now.Sub(origin)-time.Duration(binary.BigEndian.Uint64(message.Data())))
		}
		if message.Ack() != nil {
			run.errors.Add(1)
		}
		received.Add(1)
	}))
	return func(sent int) []time.Duration {
		for hasRate && received.Load() < int64(sent) {
			if time.Since(run.end) > 20*time.Second {
				run.errors.Add(int64(sent) - received.Load())
				break
			}
			time.Sleep(time.Millisecond)
		}
		closed := consuming.Closed()
		consuming.Stop()
		<-closed
		return latencies
	}
}

func (run *load) produceAll(producers []jetstream.JetStream) []time.Duration {
	var group sync.WaitGroup
	latencies := make([][]time.Duration, len(producers))
	for i, js := range producers {
		group.Go(func() { latencies[i] = run.produce(js) })
	}
	group.Wait()
	return slices.Concat(latencies...)
}

// Waits until the next message is due. False when the run is over.
func (run *load) next() (time.Time, bool) {
	if run.ticks == nil {
		now := time.Now()
		return now, now.Before(run.end)
	}
	due, goesOn := <-run.ticks
	return due, goesOn
}

// A stream acknowledges in order, so it is enough to wait for the oldest send.
func (run *load) produce(js jetstream.JetStream) (latencies []time.Duration) {
	type send struct {
		due time.Time
		ack jetstream.PubAckFuture
	}
	// The library holds back a producer with 4,000 sends under way.
	body, underWay := make([]byte, 1024), make(chan send, min(run.inflight, 4000))
	timeout, cancel := context.WithDeadline(context.Background(), run.end.Add(10*time.Second))
	defer cancel()
	for {
		if len(underWay) < cap(underWay) {
			if due, goesOn := run.next(); goesOn {
				binary.BigEndian.PutUint64(body, uint64(due.Sub(origin)))
				underWay <- send{due, must(js.PublishAsync(name, body))}
				continue
			}
		}
		if len(underWay) == 0 {
			return latencies
		}
		oldest := <-underWay
		select {
		case <-oldest.ack.Ok():
			latencies = append(latencies, time.Since(oldest.due))
		case <-oldest.ack.Err():
			run.errors.Add(1)
		case <-timeout.Done():
			run.errors.Add(1)
		}
	}
}
