"""The verdict on the order pipeline, from the server's completed jobs and the exported spans."""

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from runner.api import Json
from runner.waiting import expect

QUEUES = CHARGE, INVOICE, NOTIFY = "orders.charge", "orders.invoice", "orders.notify"


class Span(NamedTuple):
    trace: str
    id: str
    parent: str
    attributes: Json


def read_spans(files: Iterable[Path]) -> Iterator[Span]:
    for file in files:
        # SIGKILL can truncate the last line. That attempt was not acknowledged.
        for record in map(json.loads, file.read_text().split("\n")[:-1]):
            attributes = {key: value for attribute in record["Attributes"] for key, value in attribute.items()}
            yield Span(record["SpanContext"]["TraceID"], record["SpanContext"]["SpanID"], record["Parent"]["SpanID"], attributes)


def expected_outputs(order: Json) -> dict[str, Json]:
    payment, invoice = f"payment-{order['id']}", f"invoice-{order['id']}.pdf"
    return {
        CHARGE: {"payment": payment, "cents": order["cents"]},
        INVOICE: {"invoice": invoice, "payment": payment},
        NOTIFY: {"mail": f"mail-{order['id']}", "to": order["customer"], "invoice": invoice},
    }


def audit(orders: Sequence[Json], completed: Mapping[str, Sequence[Json]], spans: Sequence[Span]) -> None:
    """Fails unless each order has one acknowledged job per step, with the right output, and one trace with all of its steps.

    `completed` has the `JobInfo` of each queue's completed jobs.
    """
    jobs: dict[tuple[str, str], list[Json]] = defaultdict(list)
    order_of_job: dict[tuple[str, str], str] = {}
    for queue in QUEUES:
        for info in completed[queue]:
            order_id = order_of_job[queue, info["job"]["id"]] = json.loads(info["job"]["text"])["id"]
            jobs[queue, order_id].append(info)
    unknown = set(order_of_job.values()) - {order["id"] for order in orders}
    expect(not unknown, f"orders {sorted(unknown)} were processed, but never placed")

    steps: dict[str, list[Json]] = {}
    for order in orders:
        for queue in QUEUES:
            count = len(jobs[queue, order["id"]])
            expect(count == 1, f"order {order['id']}: {queue} was acknowledged {count} times")
        steps[order["id"]] = [jobs[queue, order["id"]][0] for queue in QUEUES]
        _check_results(order, steps[order["id"]])

    traces: dict[str, list[Span]] = defaultdict(list)
    for span in spans:
        job = span.attributes.get("messaging.destination.name", ""), span.attributes.get("messaging.message.id", "")
        owner = span.attributes.get("order.id") or order_of_job.get(job, "")
        expect(owner, f"{span} belongs to no order")
        traces[owner].append(span)
    for order_id, infos in steps.items():
        _check_trace(order_id, infos, traces[order_id])
    count = len({span.trace for span in spans})
    expect(count == len(orders), f"{len(orders)} orders have {count} traces")


def _check_results(order: Json, steps: Sequence[Json]) -> None:
    references = [{"queue": queue, "id": info["job"]["id"]} for queue, info in zip(QUEUES, steps, strict=True)]
    for index, (queue, info) in enumerate(zip(QUEUES, steps, strict=True)):
        step = f"order {order['id']}: {queue}"
        output = json.loads(info.get("output", {}).get("text", "null"))
        expect(output == expected_outputs(order)[queue], f"{step} has the output {output}")
        follow_ups, successor = info.get("follow_ups", []), references[index + 1 : index + 2]
        expect(follow_ups == successor, f"{step} has the follow-ups {follow_ups}, but should have {successor}")


def _check_trace(order_id: str, steps: Sequence[Json], spans: Sequence[Span]) -> None:
    """Follows the parents from the last step to the root. The path must consist of the acknowledged attempts."""
    count = len({span.trace for span in spans})
    expect(count == 1, f"order {order_id} has {count} traces")
    candidates = spans
    for queue, info in reversed(list(zip(QUEUES, steps, strict=True))):
        attempt = {"messaging.destination.name": queue, "baton.job.attempt": info["job"]["attempt"]}
        parents = {span.parent for span in candidates if attempt.items() <= span.attributes.items()}
        expect(parents, f"order {order_id}: the trace does not lead through the acknowledged attempt of {queue}")
        candidates = [span for span in spans if span.id in parents]
    expect(any("order.id" in span.attributes for span in candidates), f"order {order_id}: the trace does not start at the producer")
