// Sends a message, receives it and acknowledges it. Only `baton dev` creates the topic `orders` by itself.
//
//	go run . 127.0.0.1:10911
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

func main() {
	ctx := context.Background()
	config := &rmq.Config{Endpoint: os.Args[1], ConsumerGroup: "billing-go", Credentials: &credentials.SessionCredentials{}}
	producer, err := rmq.NewProducer(config, rmq.WithTopics("orders"))
	check(err)
	check(producer.Start())
	defer producer.GracefulStop()
	consumer, err := rmq.NewSimpleConsumer(config, rmq.WithSimpleAwaitDuration(5*time.Second),
		rmq.WithSimpleSubscriptionExpressions(map[string]*rmq.FilterExpression{"orders": rmq.NewFilterExpression("go")}))
	check(err)
	check(consumer.Start())
	defer consumer.GracefulStop()

	order := &rmq.Message{Topic: "orders", Body: []byte("one tea")}
	order.SetTag("go")
	receipts, err := producer.Send(ctx, order)
	check(err)
	fmt.Println("sent", receipts[0].MessageID)

	var messages []*rmq.MessageView
	for len(messages) == 0 {
		// A message comes again unless it is acknowledged within 30 s.
		messages, err = consumer.Receive(ctx, 16, 30*time.Second)
		if status, ok := rmq.AsErrRpcStatus(err); !ok || status.Code != int32(v2.Code_MESSAGE_NOT_FOUND) {
			check(err)
		}
	}
	for _, message := range messages {
		fmt.Println("received", string(message.GetBody()))
		check(consumer.Ack(ctx, message))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
