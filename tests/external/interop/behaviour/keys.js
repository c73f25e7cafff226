// Sends by key and consumes with the Node client, as mod.rs describes.
'use strict';

const { Producer, Consumer, Message } = require('ali-ons');

const MEMBERS = 3;
const POLL_MS = 5000;

// A key selects only the queue's number. The brokers take turns, beginning at a random one.
Math.random = () => 0;

const [, , server, run, keys, ...topics] = process.argv;
const log = (...words) => console.error(...words);
const quiet = () => {};

const options = {
  nameSrv: server,
  httpclient: { request: () => Promise.reject(new Error('no HTTP here')) },
  accessKeyId: 'none',
  accessKeySecret: 'none',
  clientIP: '127.0.0.1',
  heartbeatBrokerInterval: POLL_MS,
  rebalanceInterval: POLL_MS,
  logger: { debug: quiet, info: quiet, warn: quiet, error: quiet },
};

async function main() {
  const producer = new Producer({ ...options, producerGroup: run });
  producer.on('error', log);
  for (const topic of topics) {
    for (let number = 0; number < Number(keys); number++) {
      const message = new Message(topic, 'tag', `${number}`);
      message.shardingKey = `${number}`;
      await producer.send(message);
    }
  }
  await producer.close();
  for (let member = 0; member < MEMBERS; member++) {
    const consumer = new Consumer({ ...options, consumerGroup: `${run}-${member}` });
    // It complains about its retry topic, which no broker has.
    consumer.on('error', quiet);
    await consumer.ready();
    for (const topic of topics) {
      consumer.subscribe(topic, '*', async () => {});
    }
  }
  console.log('consuming');
}

main().catch(failure => {
  log(failure);
  process.exit(1);
});
