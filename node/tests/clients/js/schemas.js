// The KafkaJS registry client. The jobs are described in ../README.md.
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
const { Kafka } = require("kafkajs");

// kafkajs logs to standard output, which is reserved for results here.
console.info = console.error;

const [bootstrap, topic] = process.argv.slice(2);
// The default five retries can end before a failover does.
const kafka = new Kafka({ brokers: bootstrap.split(","), retry: { retries: 60, maxRetryTime: 1000 } });
const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: topic });
const consumed = new Map();

const jobs = {
  register: (registry, { subject, schema: { schemaType, ...schema } }) => registry.register({ type: schemaType, ...schema }, { subject }),

  async produce(registry, job) {
    const { id } = await jobs.register(registry, job);
    const [{ baseOffset }] = await producer.send({ topic, messages: [{ value: await registry.encode(id, job.value) }] });
    return { id, offset: Number(baseOffset) };
  },

  async consume(registry, { offset }) {
    while (!consumed.has(offset)) await sleep(5);
    return { value: await registry.decode(consumed.get(offset)) };
  },
};

async function main() {
  await producer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => consumed.set(Number(message.offset), message.value) });
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const job = JSON.parse(line);
    const result = await jobs[job.do](new SchemaRegistry({ host: job.url }), job).catch((error) => ({ error: String(error) }));
    console.log(JSON.stringify(result));
  }
  process.exit();
}

main();
