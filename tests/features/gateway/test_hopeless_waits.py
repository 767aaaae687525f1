"""A wait for an Ingress ends once only a person can make it ready."""

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.control.features.gateway.certificates import orders
from tests.features.gateway.explained import ISSUER, REFUSAL, TLS, fail_order, shop
from tests.features.gateway.objects import label_node
from tests.support.ingress_world import ingress
from tests.support.plans import state

__all__ = ["shop"]


def after_a_moment(world):
    return state(world, INGRESSES, "shop", waited_s=3)


async def test_a_cluster_without_a_gateway_node(shop):
    await shop.add(ingress("shop"))
    assert after_a_moment(shop) == "ready"
    await label_node(shop, "n1", "false")
    await shop.idle()
    assert state(shop, INGRESSES, "shop").startswith("in progress")
    assert after_a_moment(shop).startswith("failed: no gateway accepts connections")


async def test_a_gateway_on_a_machine_without_a_default_route(shop):
    def disconnect(node):
        for entry in node.status.addresses:
            entry.address = "127.0.0.1"

    await shop.change("nodes", "n1", disconnect, "status")
    await shop.add(ingress("shop"))
    assert after_a_moment(shop).startswith("failed") and "no default route" in after_a_moment(shop)


async def test_a_host_that_does_not_resolve(shop):
    await shop.add(ingress("shop", nginx=ISSUER, tls=TLS))
    assert after_a_moment(shop).startswith("in progress")
    await fail_order(shop, INGRESSES, "shop")
    assert after_a_moment(shop).startswith("failed") and REFUSAL in after_a_moment(shop)
    await shop.wait(orders.BACKOFF_BASE_S - 10)
    assert after_a_moment(shop).startswith("in progress")


async def test_an_order_that_is_under_way_is_waited_for(shop):
    await shop.add(ingress("shop", nginx=ISSUER, tls=TLS))
    await fail_order(shop, INGRESSES, "shop", orders.INTERRUPTED)
    assert after_a_moment(shop).startswith("in progress")
