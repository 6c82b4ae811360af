// kafkajs on default settings. The commands are described in ../README.md.
const fs = require("node:fs");
const { ConfigResourceTypes, Kafka } = require("kafkajs");

// kafkajs logs to standard output, which is reserved for results here.
console.info = console.error;

const [command, bootstrap, ...rest] = process.argv.slice(2);
const kafka = new Kafka({ brokers: bootstrap.split(",") });

async function connected(client, use) {
  await client.connect();
  await use(client);
  await client.disconnect();
}

const commands = {
  topics: () => connected(kafka.admin(), async (admin) => console.log((await admin.listTopics()).join("\n"))),

  produce: (topic) =>
    connected(kafka.producer(), (producer) => {
      const lines = fs.readFileSync(0, "utf8").trimEnd().split("\n");
      return producer.send({ topic, messages: lines.map((line) => ({ key: line, value: line })) });
    }),

  consume: (topic, groupId) =>
    connected(kafka.consumer({ groupId }), async (consumer) => {
      const stopping = new Promise((resolve) => process.once("SIGTERM", resolve));
      await consumer.subscribe({ topic, fromBeginning: true });
      await consumer.run({
        eachMessage: async ({ partition, message }) => console.log(`${partition} ${message.offset} ${message.value}`),
      });
      await stopping;
    }),

  alter: (topic, name, value) =>
    connected(kafka.admin(), (admin) =>
      admin.alterConfigs({ resources: [{ type: ConfigResourceTypes.TOPIC, name: topic, configEntries: [{ name, value }] }] }),
    ),
};

commands[command](...rest);
