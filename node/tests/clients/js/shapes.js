// Applications for `seedlog test`, on default timeouts. BUG=1 selects the buggy form; see ../README.md.

const { Kafka, Partitioners, logLevel } = require("kafkajs");

const bug = process.env.BUG === "1";
const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(","), logLevel: logLevel.ERROR });
const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
const consumer = kafka.consumer({ groupId: "shapes", retry: { restartOnFailure: async () => process.exit(1) } });

/** @typedef {import("kafkajs").KafkaMessage} Message */

/** @type {(topic: string, messages: Message[]) => Promise<unknown>} */
const send = async (topic, messages) => messages.length && producer.send({ topic, messages });

/** @type {Record<string, (messages: Message[], heartbeat: () => Promise<void>) => Promise<unknown>>} */
const shapes = {
  "rare-path": async (messages) => {
    const invalid = messages.filter((it) => Number(it.value.subarray(-7).toString()) % 400 === 399);
    await send("out", messages.filter((it) => !invalid.includes(it)));
    const deadLetters = send("dead", invalid);
    if (!bug) await deadLetters;
  },
  "session-timeout": async (messages, heartbeat) => {
    for (const message of messages) {
      await new Promise((resolve) => setTimeout(resolve, 20));
      await send("out", [message]);
      if (!bug) await heartbeat();
    }
  },
  tombstone: (messages) => send("out", messages.filter((it) => (bug ? it.value.length : it.value?.length))),
};

async function main() {
  consumer.on(consumer.events.CRASH, () => process.exit(1));
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic: "in", fromBeginning: true });
  await consumer.run({ eachBatch: ({ batch, heartbeat }) => shapes[process.argv[2]](batch.messages, heartbeat) });
}

main();
