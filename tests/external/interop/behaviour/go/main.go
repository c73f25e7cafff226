// Sends by key and consumes with the newest tagged Go client, as ../mod.rs describes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const members = 3

func main() {
	rlog.SetLogLevel("fatal")
	servers := primitive.NewPassthroughResolver([]string{os.Args[1]})
	run, topics := os.Args[2], os.Args[4:]
	keys, err := strconv.Atoi(os.Args[3])
	check(err)
	send(servers, run, keys, topics)
	for member := range members {
		consume(servers, fmt.Sprintf("%s-%d", run, member), topics)
	}
	fmt.Println("consuming")
	select {}
}

func send(servers primitive.NsResolver, run string, keys int, topics []string) {
	p, err := rocketmq.NewProducer(
		producer.WithNsResolver(servers),
		producer.WithGroupName(run),
		producer.WithInstanceName(run),
		producer.WithQueueSelector(producer.NewHashQueueSelector()),
	)
	check(err)
	check(p.Start())
	for _, topic := range topics {
		for number := range keys {
			key := strconv.Itoa(number)
			message := primitive.NewMessage(topic, []byte(key)).WithShardingKey(key)
			_, err := p.SendSync(context.Background(), message)
			check(err)
		}
	}
}

func consume(servers primitive.NsResolver, group string, topics []string) {
	c, err := rocketmq.NewPushConsumer(
		consumer.WithNsResolver(servers),
		consumer.WithGroupName(group),
		consumer.WithInstance(group),
	)
	check(err)
	accept := func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		return consumer.ConsumeSuccess, nil
	}
	for _, topic := range topics {
		check(c.Subscribe(topic, consumer.MessageSelector{}, accept))
	}
	check(c.Start())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
