"""Sends by key and consumes with the C++ client that Python wraps, as mod.rs describes."""

import os
import signal
import sys
import traceback

from rocketmq.client import Message, Producer, PushConsumer

MEMBERS = 3
SEND_TIMEOUT_MS = 30000


def main():
    server, run, keys, *topics = sys.argv[1:]
    producer = Producer(run, timeout=SEND_TIMEOUT_MS)
    producer.set_namesrv_addr(server)
    producer.start()
    for topic in topics:
        for number in range(int(keys)):
            message = Message(topic)
            message.set_body(str(number))
            producer.send_orderly(message, number)
    consumers = [PushConsumer(f"{run}-{member}") for member in range(MEMBERS)]
    for consumer in consumers:
        consumer.set_namesrv_addr(server)
        consumer.set_thread_count(2)
        for topic in topics:
            consumer.subscribe(topic, lambda message: None)
        consumer.start()
    print("consuming", flush=True)
    while True:
        signal.pause()


if __name__ == "__main__":
    try:
        main()
    except Exception:
        traceback.print_exc()
        # The library's threads do not survive an ordinary end.
        os._exit(1)
