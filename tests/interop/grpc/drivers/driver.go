// Lets a test steer RocketMQ's Go SDK. tests/src/sdk/driver.rs describes the commands.
// It is built with the module in examples/go.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

type command map[string]string

type service interface {
	Start() error
	GracefulStop() error
}

var (
	ctx               = context.Background()
	clients, received sync.Map
)

// verifyServers is the recipe in docs/SECURITY.md.
func verifyServers(caFile string) {
	pem, err := os.ReadFile(caFile)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		log.Fatalf("no authority in %s: %v", caFile, err)
	}
	verified := rmq.WithRpcClientConnOption(rmq.WithTLSConfig(&tls.Config{RootCAs: roots}))
	connect := rmq.NewRpcClient
	rmq.NewRpcClient = func(target string, options ...rmq.RpcClientOption) (rmq.RpcClient, error) {
		return connect(target, append(options, verified)...)
	}
}

func main() {
	if caFile := os.Getenv("BATON_AUTHORITY"); caFile != "" {
		verifyServers(caFile)
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		c := command{}
		for _, field := range strings.Split(lines.Text(), "\t") {
			key, value, _ := strings.Cut(field, "=")
			c[key] = value
		}
		go func() {
			if answer, err := c.run(); err != nil {
				say(c["id"], "error", strconv.Quote(err.Error()))
			} else {
				say(c["id"], "ok", answer)
			}
		}()
	}
}

func (c command) run() (string, error) {
	client, _ := clients.Load(c["client"])
	message, _ := received.Load(c["client"] + c["body"])
	invisible := time.Duration(c.number("invisible")) * time.Second
	switch c["do"] {
	case "send":
		return c.send(client.(rmq.Producer))
	case "recall":
		return client.(rmq.Producer).Recall(ctx, c["topic"], c["handle"])
	case "receive":
		messages, err := client.(rmq.SimpleConsumer).Receive(ctx, 1, invisible)
		if status, ok := rmq.AsErrRpcStatus(err); ok && status.Code == int32(v2.Code_MESSAGE_NOT_FOUND) {
			return "", nil
		}
		for _, it := range messages {
			received.Store(c["client"]+c.report(it), it)
		}
		return "", err
	case "ack":
		return "", client.(rmq.SimpleConsumer).Ack(ctx, message.(*rmq.MessageView))
	case "change":
		return "", client.(rmq.SimpleConsumer).ChangeInvisibleDuration(message.(*rmq.MessageView), invisible)
	case "close":
		return "", client.(service).GracefulStop()
	}
	return "", c.start()
}

func (c command) start() error {
	client, err := c.create()
	if err != nil {
		return err
	}
	clients.Store(c["client"], client)
	if err := client.Start(); err != nil || c["lite"] == "" {
		return err
	}
	return client.(rmq.LitePushConsumer).SubscribeLite(c["lite"])
}

func (c command) create() (service, error) {
	user := &credentials.SessionCredentials{AccessKey: c["user"], AccessSecret: c["secret"]}
	config := &rmq.Config{Endpoint: c["endpoints"], ConsumerGroup: c["group"], Credentials: user}
	filter := rmq.SUB_ALL
	if c["sql"] != "" {
		filter = rmq.NewFilterExpressionWithType(c["sql"], rmq.SQL92)
	} else if c["tag"] != "" {
		filter = rmq.NewFilterExpression(c["tag"])
	}
	topics := map[string]*rmq.FilterExpression{c["topic"]: filter}
	listener := rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: c.consume})
	switch c["do"] {
	case "producer":
		checker := rmq.WithTransactionChecker(&rmq.TransactionChecker{Check: c.check})
		return rmq.NewProducer(config, rmq.WithTopics(c["topic"]), checker)
	case "simple":
		poll := rmq.WithSimpleAwaitDuration(time.Second)
		return rmq.NewSimpleConsumer(config, rmq.WithSimpleSubscriptionExpressions(topics), poll)
	case "push":
		return rmq.NewPushConsumer(config, rmq.WithPushSubscriptionExpressions(topics), listener)
	case "lite-push":
		return rmq.NewLitePushConsumer(config, rmq.NewLitePushConsumerConfig(c["topic"], time.Minute), listener)
	}
	return nil, fmt.Errorf("unknown command %s", c["do"])
}

func (c command) send(producer rmq.Producer) (string, error) {
	message := &rmq.Message{Topic: c["topic"], Body: []byte(c["body"])}
	for key, value := range c {
		switch key {
		case "tag":
			message.SetTag(value)
		case "key":
			message.SetKeys(value)
		case "color":
			message.AddProperty(key, value)
		case "group":
			message.SetMessageGroup(value)
		case "lite":
			message.SetLiteTopic(value)
		case "due":
			message.SetDelayTimestamp(time.Unix(c.number(key), 0))
		case "priority":
			if err := message.SetPriority(int32(c.number(key))); err != nil {
				return "", err
			}
		}
	}
	if c["transaction"] == "" {
		receipts, err := producer.Send(ctx, message)
		if err != nil {
			return "", err
		}
		return receipts[0].RecallHandle, nil
	}
	transaction := producer.BeginTransaction()
	if _, err := producer.SendWithTransaction(ctx, message, transaction); err != nil || c["transaction"] == "open" {
		return "", err
	}
	if c["transaction"] == "commit" {
		return "", transaction.Commit()
	}
	return "", transaction.RollBack()
}

func (c command) check(message *rmq.MessageView) rmq.TransactionResolution {
	if strings.HasPrefix(c.report(message), "good") {
		return rmq.COMMIT
	}
	return rmq.ROLLBACK
}

func (c command) consume(message *rmq.MessageView) rmq.ConsumerResult {
	switch c.report(message) {
	case "bad":
		return rmq.FAILURE
	case "slow":
		time.Sleep(10 * time.Second)
	}
	return rmq.SUCCESS
}

func (c command) report(message *rmq.MessageView) string {
	body, tag, keys := string(message.GetBody()), "", strings.Join(message.GetKeys(), " ")
	if message.GetTag() != nil {
		tag = *message.GetTag()
	}
	say(c["client"], body, fmt.Sprint(message.GetDeliveryAttempt()), tag, keys, message.GetProperties()["color"])
	return body
}

// number is 0 for a field that is missing.
func (c command) number(key string) int64 {
	number, _ := strconv.ParseInt(c[key], 10, 64)
	return number
}

func say(words ...string) {
	fmt.Println(strings.Join(words, "\t"))
}
