// Sends a message, receives it and acknowledges it. Only `baton dev` creates the topic `orders` by itself.
//
//     npm install
//     node orders.js 127.0.0.1:10911

const { Producer, SimpleConsumer } = require('rocketmq-client-nodejs');

async function main(endpoints) {
  const config = { endpoints, namespace: '', logger: { info() {}, warn: console.warn, error: console.error } };
  const producer = new Producer({ ...config, topic: 'orders' });
  const consumer = new SimpleConsumer({
    ...config,
    consumerGroup: 'billing-nodejs',
    subscriptions: new Map([['orders', 'nodejs']]),
    awaitDuration: 5000,
  });
  await producer.startup();
  await consumer.startup();

  const receipt = await producer.send({ topic: 'orders', tag: 'nodejs', body: Buffer.from('one tea') });
  console.log('sent', receipt.messageId);

  let messages = [];
  while (messages.length === 0) {
    // A message comes again unless it is acknowledged within 30 s.
    messages = await consumer.receive(16, 30000);
  }
  for (const message of messages) {
    console.log('received', message.body.toString());
    await consumer.ack(message);
  }

  await consumer.shutdown();
  await producer.shutdown();
}

main(process.argv[2]);
