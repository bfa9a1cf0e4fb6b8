// An application as users of rocketmq-client-go write it, every setting at its default. Each case is a feature.
//
// Arguments: nameservers separated by semicolons, topic, case. Without arguments it is the driver of driver.go.
//
// A case does everything twice. In between it says HALF and waits for a line on the standard input, so that the test can
// kill the master. It says DONE when everything came that had to come, and WRONG if not.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

// The client looks for a new master every 30 s.
const patience = 150 * time.Second

// How many messages of each kind a case sends in each half.
const count = 10

var (
	nameservers []string
	topic       string
)

var cases = map[string]func(half func(int)){
	"sync":        sendSync,
	"async":       async,
	"one-way":     oneWay,
	"batch":       batch,
	"ordered":     ordered,
	"tag":         tag,
	"sql":         sql,
	"delay":       delay,
	"transaction": transaction,
	"retry":       retry,
	"request":     request,
	"signed":      signed,
}

func main() {
	if len(os.Args) == 1 {
		drive()
		return
	}
	nameservers = strings.Split(os.Args[1], ";")
	topic = os.Args[2]
	rlog.SetLogLevel("error")
	run := cases[os.Args[3]]
	check(run != nil, "a case of this program: "+os.Args[3])
	commands := bufio.NewReader(os.Stdin)
	run(func(number int) {
		if number == 1 {
			fmt.Println("HALF")
			_, err := commands.ReadString('\n')
			check(err == nil, "the test says when to go on")
		}
	})
	fmt.Println("DONE")
}

func newProducer(options ...producer.Option) rocketmq.Producer {
	options = append(options, producer.WithNameServer(nameservers), producer.WithGroupName("go-"+topic))
	created, err := rocketmq.NewProducer(options...)
	check(err == nil, fmt.Sprint("a producer: ", err))
	check(created.Start() == nil, "the producer starts")
	return created
}

// The application's own retry: what failed is tried again until it is acknowledged.
func acknowledged(what string, try func() (*primitive.SendResult, error)) {
	var why error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		result, err := try()
		if err == nil && result.Status == primitive.SendOK {
			return
		}
		why = err
	}
	check(false, fmt.Sprint(what, " is acknowledged: ", why))
}

func send(from rocketmq.Producer, messages ...*primitive.Message) {
	acknowledged(string(messages[0].Body), func() (*primitive.SendResult, error) {
		return from.SendSync(context.Background(), messages...)
	})
}

func message(text string) *primitive.Message {
	return primitive.NewMessage(topic, []byte(text))
}

// What a consumer has received, in this order. Messages may come twice after a failover.
type inbox struct {
	lock sync.Mutex
	came []string
}

func (it *inbox) add(text string) {
	it.lock.Lock()
	defer it.lock.Unlock()
	it.came = append(it.came, text)
}

func (it *inbox) all() []string {
	it.lock.Lock()
	defer it.lock.Unlock()
	seen := map[string]bool{}
	var first []string
	for _, text := range it.came {
		if !seen[text] {
			seen[text] = true
			first = append(first, text)
		}
	}
	return first
}

// Waits until exactly these messages have come.
func (it *inbox) await(wanted []string) {
	sorted := func(texts []string) string {
		texts = append([]string(nil), texts...)
		sort.Strings(texts)
		return strings.Join(texts, ", ")
	}
	for end := time.Now().Add(patience); len(it.all()) < len(wanted); time.Sleep(50 * time.Millisecond) {
		check(time.Now().Before(end), fmt.Sprintf("want %v, there is %v", sorted(wanted), sorted(it.all())))
	}
	// What should not come would have come by now.
	time.Sleep(time.Second)
	check(sorted(it.all()) == sorted(wanted), fmt.Sprintf("want %v, there is %v", sorted(wanted), sorted(it.all())))
}

func consume(from string, selector consumer.MessageSelector, options ...consumer.Option) *inbox {
	received := &inbox{}
	consumeWith(from, selector, func(_ context.Context, message *primitive.MessageExt) consumer.ConsumeResult {
		received.add(string(message.Body))
		return consumer.ConsumeSuccess
	}, options...)
	return received
}

// Consumes everything from the first message on. The topic may be unknown at first.
func consumeWith(from string, selector consumer.MessageSelector,
	listen func(context.Context, *primitive.MessageExt) consumer.ConsumeResult, options ...consumer.Option) {
	options = append(options, consumer.WithNameServer(nameservers), consumer.WithGroupName(groupOf(from)),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	var why error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		created, err := rocketmq.NewPushConsumer(options...)
		check(err == nil, fmt.Sprint("a consumer: ", err))
		why = created.Subscribe(from, selector,
			func(ctx context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
				for _, message := range messages {
					if result := listen(ctx, message); result != consumer.ConsumeSuccess {
						return result, nil
					}
				}
				return consumer.ConsumeSuccess, nil
			})
		check(why == nil, fmt.Sprint("a subscription: ", why))
		if why = created.Start(); why == nil {
			return
		}
	}
	check(false, fmt.Sprint("a consumer of ", from, " starts: ", why))
}

func groupOf(topic string) string {
	return "go-group-" + strings.ReplaceAll(topic, "%", "-")
}

func check(holds bool, what string) {
	if !holds {
		fmt.Println("WRONG", what)
		os.Exit(1)
	}
}
