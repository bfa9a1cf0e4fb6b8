// Load for NATS JetStream: `load URL create`, `load URL purge` or `load URL PRODUCERS INFLIGHT SECONDS`.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const name = "versus"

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
		must(js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: 3, Storage: jetstream.FileStorage}))
		return
	}
	stream := must(js.Stream(ctx, name))
	if os.Args[2] == "purge" {
		must(0, stream.Purge(ctx))
		return
	}
	// Each server is named after its port. Any other than the leader would add a hop.
	leader := "127.0.0.1:" + stream.CachedInfo().Cluster.Leader
	producers := make([]jetstream.JetStream, must(strconv.Atoi(os.Args[2])))
	for i := range producers {
		producers[i] = connect(leader)
	}
	measure(producers, must(strconv.Atoi(os.Args[3])), must(time.ParseDuration(os.Args[4]+"s")))
}

func measure(producers []jetstream.JetStream, inflight int, duration time.Duration) {
	var group sync.WaitGroup
	var errors atomic.Int64
	latencies, start := make([][]time.Duration, len(producers)), time.Now()
	for i, js := range producers {
		group.Go(func() { latencies[i] = produce(js, inflight, start.Add(duration), &errors) })
	}
	group.Wait()
	seconds, all := time.Since(start).Seconds(), slices.Concat(latencies...)
	if len(all) == 0 {
		log.Fatal("no message was acknowledged")
	}
	slices.Sort(all)
	fmt.Printf(`{"acked":%d,"errors":%d,"seconds":%f,"p99_us":%d}`+"\n",
		len(all), errors.Load(), seconds, all[len(all)*99/100].Microseconds())
}

// A stream acknowledges in order, so it is enough to wait for the oldest send.
func produce(js jetstream.JetStream, inflight int, end time.Time, errors *atomic.Int64) (latencies []time.Duration) {
	type send struct {
		since time.Time
		ack   jetstream.PubAckFuture
	}
	body, underWay := make([]byte, 1024), make(chan send, inflight)
	timeout, cancel := context.WithDeadline(context.Background(), end.Add(10*time.Second))
	defer cancel()
	for {
		if now := time.Now(); len(underWay) < inflight && now.Before(end) {
			underWay <- send{now, must(js.PublishAsync(name, body))}
			continue
		}
		if len(underWay) == 0 {
			return latencies
		}
		oldest := <-underWay
		select {
		case <-oldest.ack.Ok():
			latencies = append(latencies, time.Since(oldest.since))
		case <-oldest.ack.Err():
			errors.Add(1)
		case <-timeout.Done():
			errors.Add(1)
		}
	}
}
