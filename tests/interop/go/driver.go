// Lets a test steer the client, as the drivers of the gRPC SDKs do. tests/src/sdk/driver.rs describes the commands.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type command map[string]string

var producers sync.Map

func drive() {
	// The answers tell of each failure.
	rlog.SetLogLevel("fatal")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		c := command{}
		for _, field := range strings.Split(lines.Text(), "\t") {
			key, value, _ := strings.Cut(field, "=")
			c[key] = value
		}
		go func() {
			if err := c.run(); err != nil {
				say(c["id"], "error", strconv.Quote(err.Error()))
			} else {
				say(c["id"], "ok", "")
			}
		}()
	}
}

func (c command) run() error {
	// Each client has a name, and so connections, of its own, as if it had a process of its own.
	instance := fmt.Sprint(os.Getpid(), "-", c["client"])
	endpoints := strings.Split(c["endpoints"], ";")
	switch c["do"] {
	case "producer":
		created, err := rocketmq.NewProducer(producer.WithNameServer(endpoints), producer.WithGroupName(c["group"]),
			producer.WithInstanceName(instance))
		if err != nil {
			return err
		}
		producers.Store(c["client"], created)
		return created.Start()
	case "push":
		created, err := rocketmq.NewPushConsumer(consumer.WithNameServer(endpoints), consumer.WithGroupName(c["group"]),
			consumer.WithInstance(instance), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
		if err != nil {
			return err
		}
		if err := created.Subscribe(c["topic"], everything, c.report); err != nil {
			return err
		}
		return created.Start()
	case "send":
		from, _ := producers.Load(c["client"])
		sent := primitive.NewMessage(c["topic"], []byte(c["body"]))
		result, err := from.(rocketmq.Producer).SendSync(context.Background(), sent)
		if err == nil && result.Status != primitive.SendOK {
			return fmt.Errorf("status %d", result.Status)
		}
		return err
	}
	return fmt.Errorf("unknown command %s", c["do"])
}

func (c command) report(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	for _, message := range messages {
		say(c["client"], string(message.Body), fmt.Sprint(message.ReconsumeTimes+1), "", "", "")
	}
	return consumer.ConsumeSuccess, nil
}

func say(words ...string) {
	fmt.Println(strings.Join(words, "\t"))
}
