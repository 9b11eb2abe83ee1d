import json
import unittest

from runner.api import Json
from runner.waiting import Failure

from .audit import CHARGE, INVOICE, NOTIFY, QUEUES, Span, audit, expected_outputs

ORDER = {"id": "7", "customer": "ada@example.com", "cents": 1999}


def attempt(queue: str, number: int, parent: str) -> Span:
    attributes = {"messaging.destination.name": queue, "messaging.message.id": "1", "baton.job.attempt": number}
    return Span("trace", f"{queue} {number}", parent, attributes)


class AuditTest(unittest.TestCase):
    """Each test damages the record of an order whose steps all succeeded on their second attempt."""

    def setUp(self) -> None:
        self.jobs: dict[str, list[Json]] = {}
        self.spans = [Span("trace", "root", "", {"order.id": "7"})]
        for index, queue in enumerate(QUEUES):
            info = {
                "job": {"id": "1", "text": json.dumps(ORDER), "attempt": 2},
                "output": {"text": json.dumps(expected_outputs(ORDER)[queue])},
                "follow_ups": [{"queue": successor, "id": "1"} for successor in QUEUES[index + 1 : index + 2]],
            }
            self.jobs[queue] = [info]
            self.spans += [attempt(queue, number, self.spans[-1].id) for number in (1, 2)]
        audit([ORDER], self.jobs, self.spans)

    def assert_fails(self, problem: str) -> None:
        self.assertRaisesRegex(Failure, problem, audit, [ORDER], self.jobs, self.spans)

    def test_a_lost_step_fails(self) -> None:
        self.jobs[NOTIFY] = []
        self.assert_fails("notify was acknowledged 0 times")

    def test_a_repeated_step_fails(self) -> None:
        self.jobs[INVOICE] *= 2
        self.assert_fails("invoice was acknowledged 2 times")

    def test_a_missing_output_fails(self) -> None:
        del self.jobs[CHARGE][0]["output"]
        self.assert_fails("charge has the output None")

    def test_a_plain_push_fails(self) -> None:
        del self.jobs[CHARGE][0]["follow_ups"]
        self.assert_fails(r"charge has the follow-ups \[\]")

    def test_a_second_trace_fails(self) -> None:
        self.spans[-1] = self.spans[-1]._replace(trace="other")
        self.assert_fails("has 2 traces")

    def test_a_follow_up_of_an_unacknowledged_attempt_fails(self) -> None:
        self.spans[-1] = attempt(NOTIFY, 2, f"{INVOICE} 1")
        self.assert_fails("acknowledged attempt of orders.invoice")
