// Consumes a topic, fails each flaky message once, and prints the messages that it has completed.
// It is slow until the file "hurry" exists.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func main() {
	rlog.SetLogLevel("fatal")
	c, err := rocketmq.NewPushConsumer(
		consumer.WithNsResolver(primitive.NewPassthroughResolver(strings.Split(os.Args[1], ";"))),
		consumer.WithGroupName("go"),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
		consumer.WithConsumeGoroutineNums(1),
	)
	check(err)
	check(c.Subscribe(os.Args[2], consumer.MessageSelector{}, consume))
	check(c.Start())
	fmt.Println("consuming")
	select {}
}

func consume(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	body := string(messages[0].Body)
	if strings.HasPrefix(body, "flaky") && messages[0].ReconsumeTimes == 0 {
		if _, err := os.Stat("hurry"); err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return consumer.ConsumeRetryLater, nil
	}
	fmt.Println(body)
	return consumer.ConsumeSuccess, nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
