import pytest
from confluent_kafka import Producer
from seedlog import Cluster

pytestmark = pytest.mark.seedlog(brokers=3)

ORDERS = [f"order-{number}" for number in range(5)]


def place_orders(bootstrap_servers: str) -> None:
    """The code under test."""
    producer = Producer({"bootstrap.servers": bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(60)
    for order in ORDERS:
        producer.begin_transaction()
        producer.produce("orders", order)
        producer.commit_transaction(60)


def committed_orders(cluster: Cluster) -> list[str]:
    # A commit returns before its markers are written, so --exit-at-end could stop early.
    return cluster.run("consume", "orders", "--from-beginning", "--isolation-level=read_committed", "--timeout-ms=5000").split()


def test_a_lost_commit_response_repeats_no_order(seedlog_cluster: Cluster) -> None:
    seedlog_cluster.create_topic("orders")
    fault = seedlog_cluster.drop_response(api="EndTxn", nth=3)

    place_orders(seedlog_cluster.bootstrap_servers)

    assert fault.hits == 1
    assert committed_orders(seedlog_cluster) == ORDERS


def test_orders_are_placed_while_the_leader_is_down(seedlog_cluster: Cluster) -> None:
    seedlog_cluster.create_topic("orders")
    leader = seedlog_cluster.leader("orders")

    with seedlog_cluster.kill(leader):
        place_orders(seedlog_cluster.bootstrap_servers)
        assert seedlog_cluster.leader("orders") != leader

    assert committed_orders(seedlog_cluster) == ORDERS
