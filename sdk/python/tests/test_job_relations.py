"""Tenants, sets and supersession."""

import time

import pytest
from support import eventually, reply
from test_jobs import Inbox, drained

import baton
from baton._core import hedge


def test_info_shows_tenants_and_sets(client, name):
    jobs = client.queue(name)
    jobs.set_policy(baton.QueuePolicy(tenant_concurrency=2))
    jobs.push("part", tenant="t", part_of="s")
    waiting = jobs.push("whole", after="s")
    info = jobs.info()
    assert (info.policy.tenant_concurrency, info.tenants) == (2, (baton.TenantInfo("t", 1, 0),))
    assert info.sets == (baton.JobSetInfo("s", 1, 0, waiting.id, total=1),)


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


def test_superseded_job_is_revived_only_with_force(client, name):
    jobs = client.queue(name)
    old = jobs.push("old", key="k", attempts=1)
    with jobs.worker(lambda job: 1 / (job.text == "new")):
        eventually(jobs.dead)
        jobs.push("new", key="k")
        eventually(lambda: drained(jobs))
    assert (jobs.revive([old.id]), jobs.revive([old.id], force=True)) == (0, 1)


@pytest.mark.parametrize(("call", "count"), [("revive", "revived"), ("purge", "purged")])
def test_bulk_call_outlasts_the_hedge_delay_of_an_ordinary_call(proxy, name, call, count):
    proxy.once(f"/v1/queue/{call}", lambda request: time.sleep(max(hedge.DELAYS) + 0.5) or reply({count: 7}))
    with baton.Client(proxy.endpoint) as client:
        assert getattr(client.queue(name), call)() == 7


def test_listing_and_purging_select_a_tenant(client, name):
    jobs = client.queue(name)
    jobs.push_many([baton.NewJob("a", tenant="t"), baton.NewJob("b", tenant="u"), "c"])
    assert [job.data for job in jobs.jobs(tenant="t")] == [b"a"]
    assert (jobs.purge(tenant="t"), jobs.stats().available) == (1, 2)


@pytest.mark.parametrize("field", ["tenant", "set"])
def test_empty_filter_is_invalid(client, name, field):
    with pytest.raises(baton.Invalid, match=f"{field} must not be empty"):
        client.queue(name).purge(**{field: ""})
    with pytest.raises(baton.Invalid, match=f"{field} must not be empty"):
        list(client.queue(name).jobs(**{field: ""}))
