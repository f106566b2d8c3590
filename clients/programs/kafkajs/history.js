// Records a history with KafkaJS. Arguments and lines: see clients/faults/histories.py.
// One send has a record for each partition, and is awaited before the next.
const { setTimeout: sleep } = require('timers/promises');
const { Kafka, logLevel } = require('kafkajs');

const [bootstrap, name, roles] = process.argv.slice(2);
const PARTITIONS = [0, 1, 2], RECORD_PAUSE_MS = 100, TRANSACTION_PAUSE_MS = 500;
const IDEMPOTENT = { idempotent: true, maxInFlightRequests: 1 };

class Player {
  constructor(role) {
    Object.assign(this, { role, topic: `${name}-${role}`, number: 0 });
    this.kafka = new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.NOTHING });
  }

  note(...words) {
    console.log([Date.now(), this.role, ...words].join(' ').replaceAll('\n', ' '));
  }

  async run() {
    const play = { default: () => this.write({}), idempotent: () => this.write(IDEMPOTENT),
      transactional: () => this.transact(), group: () => this.read() }[this.role];
    for (;; await sleep(TRANSACTION_PAUSE_MS)) {
      await play().catch((error) => this.note('error', error.message));
    }
  }

  async write(options) {
    const producer = this.kafka.producer(options);
    await producer.connect();
    for (;; await sleep(PARTITIONS.length * RECORD_PAUSE_MS)) {
      const messages = PARTITIONS.map((partition) => ({ partition, value: String(++this.number) }));
      const noteAll = (event, ...more) => messages.forEach(({ value }) => this.note(event, value, ...more));
      noteAll('sent');
      await producer.send({ topic: this.topic, messages })
        .then(() => noteAll('acked'), (error) => noteAll('failed', error.message));
    }
  }

  async transact() {
    const { topic } = this;
    const producer = this.kafka.producer({ ...IDEMPOTENT, transactionalId: topic });
    try {
      await producer.connect();
      for (;; await sleep(TRANSACTION_PAUSE_MS)) {
        const value = String(++this.number);
        this.note('sent', value);
        const transaction = await producer.transaction();
        await transaction.send({ topic, messages: PARTITIONS.map((partition) => ({ partition, value })) });
        await transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition: 0, offset: value }] }] });
        if (this.number % 4 === 0) {
          await transaction.abort();
          this.note('aborted', value);
        } else {
          this.note('committing', value);
          await transaction.commit();
          this.note('acked', value);
        }
      }
    } finally {
      producer.disconnect().catch(() => {});
    }
  }

  async read() {
    const consumer = this.kafka.consumer({ groupId: this.topic });
    const ended = new Promise((_, reject) => consumer.on(consumer.events.CRASH, ({ payload }) =>
      payload.restart ? this.note('error', payload.error.message) : reject(payload.error)));
    await consumer.connect();
    await consumer.subscribe({ topics: [`${name}-idempotent`, `${name}-transactional`], fromBeginning: true });
    const eachBatch = async ({ batch }) => {
      batch.messages.forEach(({ offset }) => this.note('read', batch.topic, batch.partition, offset));
      await sleep(RECORD_PAUSE_MS);
    };
    await Promise.all([consumer.run({ eachBatch }), ended]);
  }
}

roles.split(',').forEach((role) => new Player(role).run());
