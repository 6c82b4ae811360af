"""aiokafka on default settings."""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import for_code

from application import lines, on_sigterm, show


async def topics(bootstrap: str) -> None:
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
    await admin.start()
    print(*await admin.list_topics(), sep="\n")
    await admin.close()


async def produce(bootstrap: str, topic: str) -> None:
    async with AIOKafkaProducer(bootstrap_servers=bootstrap) as producer:
        await asyncio.gather(*[await producer.send(topic, key=line, value=line) for line in lines()])


async def consume(bootstrap: str, topic: str, group: str) -> None:
    stopping = on_sigterm()
    consumer = AIOKafkaConsumer(topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest")
    async with consumer:
        while not stopping.is_set():
            for records in (await consumer.getmany(timeout_ms=200)).values():
                for record in records:
                    show(record.partition, record.offset, record.value)


async def alter(bootstrap: str, topic: str, name: str, value: str) -> None:
    admin = AIOKafkaAdminClient(bootstrap_servers=bootstrap)
    await admin.start()
    [response] = await admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, topic, {name: value})])
    await admin.close()
    [(code, message, *_)] = response.resources
    if code:
        raise for_code(code)(message)


if __name__ == "__main__":
    command = {"topics": topics, "produce": produce, "consume": consume, "alter": alter}[sys.argv[1]]
    asyncio.run(command(*sys.argv[2:]))
