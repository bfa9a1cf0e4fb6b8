// Lets a test steer RocketMQ's Node.js SDK. tests/src/sdk/driver.rs describes the commands.

const { createInterface } = require('node:readline');
const { setTimeout } = require('node:timers/promises');
const rmq = require('rocketmq-client-nodejs');
const { FilterType, TransactionResolution } = require('rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb');

const clients = new Map();
const received = new Map();

async function run(command) {
  const client = clients.get(command.client);
  const message = received.get(command.client + command.body);
  switch (command.do) {
    case 'send':
      return send(client, command);
    case 'recall':
      return client.recallMessage(command.topic, command.handle);
    case 'receive':
      for (const it of await client.receive(1, command.invisible * 1000)) {
        received.set(command.client + report(command, it), it);
      }
      return;
    case 'ack':
      return client.ack(message);
    case 'change':
      return client.changeInvisibleDuration(message, command.invisible * 1000);
    case 'close':
      return client.shutdown();
    default:
      return start(command);
  }
}

async function start(command) {
  const { endpoints, topic, user, secret, sql, tag = '*' } = command;
  const config = { endpoints, namespace: '', sessionCredentials: user && { accessKey: user, accessSecret: secret } };
  if (command.tls) config.sslEnabled = true;
  if (command.timeout) config.requestTimeout = command.timeout * 1000;
  const consumer = { ...config, consumerGroup: command.group };
  const subscriptions = new Map([[topic, sql ? new rmq.FilterExpression(sql, FilterType.SQL) : tag]]);
  const messageListener = { consume: message => consume(report(command, message)) };
  const checker = { check: message => check(report(command, message)) };
  const client = {
    producer: () => new rmq.Producer({ ...config, topic, checker }),
    simple: () => new rmq.SimpleConsumer({ ...consumer, subscriptions, awaitDuration: 1000 }),
    push: () => new rmq.PushConsumer({ ...consumer, subscriptions, messageListener }),
    'lite-push': () => new rmq.LitePushConsumerImpl({ ...consumer, bindTopic: topic, messageListener }),
  }[command.do]();
  clients.set(command.client, client);
  await client.startup();
  if (command.lite) await client.subscribeLite(command.lite);
}

async function send(producer, { topic, body, tag, key, color, group, lite, priority, due, transaction: end }) {
  const message = {
    topic,
    tag,
    body: Buffer.from(body),
    keys: key && [key],
    properties: color && new Map([['color', color]]),
    messageGroup: group,
    liteTopic: lite,
    priority: priority && Number(priority),
    deliveryTimestamp: due && new Date(due * 1000),
  };
  if (!end) return (await producer.send(message)).recallHandle;
  const transaction = producer.beginTransaction();
  await producer.send(message, transaction);
  if (end !== 'open') await transaction[end]();
}

async function check(body) {
  return body.startsWith('good') ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK;
}

async function consume(body) {
  if (body === 'slow') await setTimeout(10000);
  return body === 'bad' ? rmq.ConsumeResult.FAILURE : rmq.ConsumeResult.SUCCESS;
}

function report(command, { body, deliveryAttempt = 0, tag, keys, properties }) {
  say(command.client, body, deliveryAttempt, tag, keys.join(' '), properties.get('color'));
  return body.toString();
}

function say(...words) {
  console.log(words.join('\t'));
}

createInterface({ input: process.stdin })
  .on('line', line => {
    const command = Object.fromEntries(line.split('\t').map(field => field.split(/=(.*)/)));
    run(command).then(
      answer => say(command.id, 'ok', answer),
      error => say(command.id, 'error', JSON.stringify(String(error))),
    );
  })
  .on('close', () => process.exit());
