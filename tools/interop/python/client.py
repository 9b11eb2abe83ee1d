"""Drives a running cluster with the etcd3 package, and fails at the first thing that is not as it should be.

    client.py ENDPOINTS

Under TLS and as a user if the environment says so, as it does for etcdctl.
"""

import os
import sys

import etcd3


def connect(endpoint):
    host, _, port = endpoint.rpartition(":")
    user, _, password = os.environ.get("ETCDCTL_USER", "").partition(":")
    return etcd3.client(
        host,
        int(port),
        ca_cert=os.environ.get("ETCDCTL_CACERT"),
        cert_cert=os.environ.get("ETCDCTL_CERT"),
        cert_key=os.environ.get("ETCDCTL_KEY"),
        timeout=10,
        user=user or None,
        password=password or None,
    )


def keys(client):
    for name in "abc":
        client.put(f"python/{name}", name)
    assert client.get("python/a")[0] == b"a"
    pairs = client.get_prefix("python/", sort_order="descend")
    assert [value for value, _ in pairs] == [b"c", b"b", b"a"]
    assert client.delete_prefix("python/").deleted == 3
    assert client.get("python/a") == (None, None)


def transactions(client):
    known = client.transactions
    for expected in [True, False]:
        succeeded, _ = client.transaction(
            compare=[known.version("python/t") == 0],
            success=[known.put("python/t", "1")],
            failure=[known.get("python/t")],
        )
        assert succeeded == expected


def watches(client):
    events, cancel = client.watch("python/w")
    client.put("python/w", "1")
    client.delete("python/w")
    assert next(events).value == b"1"
    assert isinstance(next(events), etcd3.events.DeleteEvent)
    cancel()


def leases(client):
    lease = client.lease(2)
    client.put("python/leased", "", lease=lease)
    assert next(iter(lease.refresh())).TTL == 2
    assert client.get_lease_info(lease.id).keys == [b"python/leased"]
    events, cancel = client.watch("python/leased")
    assert isinstance(next(events), etcd3.events.DeleteEvent), "it ends by itself"
    cancel()


def main():
    endpoints = sys.argv[1].split(",")
    # Closed, it would complain that its watches cannot go on.
    client = connect(endpoints[0])
    client.delete_prefix("python/")
    for part in [keys, transactions, watches, leases]:
        part(client)
        print("ok:", part.__name__)
    for endpoint in endpoints:
        with connect(endpoint) as client:
            assert client.get("python/t")[0] == b"1", endpoint
    print("ok: every member")


if __name__ == "__main__":
    main()
