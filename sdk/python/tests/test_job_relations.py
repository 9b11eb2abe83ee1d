"""Tenants, sets and supersession."""

import pytest
from support import PATIENCE, eventually, refusal, reply
from test_jobs import Inbox

import baton


def test_info_shows_tenants_and_sets(client, name):
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(tenant_concurrency=2))
    jobs.push("part", tenant="t", part_of="s")
    waiting = jobs.push("whole", after="s")
    info = jobs.info()
    assert (info.policy.tenant_concurrency, info.tenants) == (2, (baton.TenantInfo("t", 1, 0),))
    assert info.sets == (baton.JobSetInfo("s", 1, 0, waiting.id),)


def test_listed_and_claimed_jobs_have_their_relations(client, name):
    jobs, seen = client.queue(name), Inbox()

    def relations(job):
        return job.tenant, job.part_of, job.after

    def handler(job):
        seen.put(relations(job))
        if job.text == "part":
            job.then_push("", "more", tenant="u", part_of=job.part_of)

    pushed = jobs.push_many([baton.NewJob("part", tenant="t", part_of="s"), baton.NewJob("whole", after="s")])
    assert [relations(jobs.job(each.id)) for each in pushed] == [("t", "s", ""), ("", "", "s")]
    with jobs.worker(handler):
        assert [seen.next() for _ in range(3)] == [("t", "s", ""), ("u", "s", ""), ("", "", "s")]


def test_dead_job_is_superseded_by_a_push_with_its_key(client, name):
    jobs = client.queue(name)
    old = jobs.push("old", key="k", attempts=1)
    with jobs.worker(lambda job: 1 / 0):
        eventually(jobs.dead)
    jobs.push("new", key="k")
    assert (jobs.job(old.id).superseded, jobs.dead()[0].superseded) == (True, True)


def test_pushes_and_policies_need_the_capability(proxy, name):
    proxy.rules["/v1/capabilities"] = lambda request: reply({"features": ["job-options"]})
    with baton.Client(proxy.endpoint) as client:
        jobs = client.queue(name)
        jobs.push("x", attempts=1, tenant="")
        for field in ("tenant", "part_of", "after"):
            with pytest.raises(baton.Unsupported, match=f"{field} needs the capability 'job-relations'"):
                jobs.push("x", **{field: "a"})
        with pytest.raises(baton.Unsupported, match="job-relations"):
            jobs.set_policy(baton.QueuePolicy(tenant_concurrency=1))


@pytest.mark.parametrize("reason", ["INVALID_ARGUMENT", "UNSUPPORTED"])
def test_follow_up_that_needs_newer_members_fails_the_attempt(proxy, name, reason):
    message = 'strict field validation failed: unknown field "follow_ups[0].job.tenant"'
    proxy.rules["/v1/queue/acknowledge"] = lambda request: refusal(reason, message)
    with baton.Client(proxy.endpoint) as client:
        jobs = client.queue(name)
        with jobs.worker(lambda job: job.then_push("", "x", tenant="t")):
            with pytest.raises(baton.JobDead, match="Unsupported"):
                jobs.wait(jobs.push("x", attempts=1).id, PATIENCE)
