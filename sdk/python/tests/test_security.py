"""TLS and authentication, each on a server of its own."""

import subprocess

import pytest
from support import PATIENCE, Proxy, background, call, eventually, shorten_ttl

import baton
from baton.testing import Server


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    directory = tmp_path_factory.mktemp("pki")

    def issue(name, *arguments):
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        command += ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem", *arguments]
        subprocess.run(command, cwd=directory, check=True, capture_output=True)

    issue("ca")
    issue("stranger")
    leaf = ["-CA", "ca.pem", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    issue("server", *leaf, "-addext", "subjectAltName=IP:127.0.0.1")
    issue("client", *leaf)
    return directory


@pytest.fixture(scope="module")
def tls_server(pki):
    arguments = ["--listen-client-urls=https://127.0.0.1:0", "--client-cert-auth", f"--trusted-ca-file={pki}/ca.pem"]
    with Server([*arguments, f"--cert-file={pki}/server.pem", f"--key-file={pki}/server.key"]) as server:
        yield server


@pytest.fixture(scope="module")
def auth_server():
    with Server(["--bcrypt-cost=4"]) as server:
        for user in ("root", "guest"):
            call(server, "/v3/auth/user/add", name=user, password="secret")
        call(server, "/v3/auth/role/add", name="root")
        call(server, "/v3/auth/user/grant", user="root", role="root")
        call(server, "/v3/auth/enable")
        yield server


def identity(pki):
    return {"cert": pki / "client.pem", "key": pki / "client.key"}


def test_mutual_tls(tls_server, pki, name):
    with tls_server.client(cacert=pki / "ca.pem", **identity(pki)) as client, client.lock(name) as held:
        held.put(name, "over TLS")


def test_untrusted_server_is_rejected_with_the_cause(tls_server, pki):
    with tls_server.client(cacert=pki / "stranger.pem", **identity(pki)) as client:
        with pytest.raises(baton.Unavailable, match="certificate verify failed"):
            client.capabilities()


def test_verification_can_be_skipped(tls_server, pki):
    with tls_server.client(insecure_skip_tls_verify=True, **identity(pki)) as client:
        assert client.capabilities().version


def test_rotated_certificate_is_picked_up(tls_server, pki, tmp_path):
    authority = tmp_path / "ca.pem"
    authority.write_bytes((pki / "stranger.pem").read_bytes())
    with tls_server.client(cacert=authority, **identity(pki)) as client:
        with pytest.raises(baton.Unavailable):
            client.capabilities()
        authority.write_bytes((pki / "ca.pem").read_bytes())
        assert client.capabilities().version


def test_members_own_certificate_can_be_the_ca_file(tls_server, pki):
    with tls_server.client(cacert=pki / "server.pem", **identity(pki)) as client:
        assert client.capabilities().version


def test_half_written_file_fails_only_its_attempt(tls_server, pki, tmp_path):
    authority = tmp_path / "ca.pem"
    authority.write_bytes((pki / "stranger.pem").read_bytes())
    with tls_server.client(cacert=authority, command_timeout=3600, **identity(pki)) as client:
        with pytest.raises(baton.Unavailable):
            client.capabilities()
        authority.write_bytes(b"-----BEGIN")
        pending = background(client.capabilities)
        eventually(lambda: "cannot load" in client._inner._engine().transport.describe_failures())
        (tmp_path / "staged").write_bytes((pki / "ca.pem").read_bytes())
        (tmp_path / "staged").replace(authority)
        assert pending.result(PATIENCE).version


def test_unreadable_certificate_names_its_file(tls_server, tmp_path):
    with tls_server.client(cacert=tmp_path / "missing.pem") as client:
        with pytest.raises(baton.Invalid, match=r"cacert .*missing\.pem"):
            client.capabilities()


def test_login(auth_server, name):
    with auth_server.client(user="root:secret") as client, client.lock(name) as held:
        held.put(name, "as root")


def test_first_lock_uses_one_connection_that_renewals_do_not_share(auth_server, name):
    with Proxy(auth_server.endpoint) as proxy, baton.Client(proxy.endpoint, user="root:secret") as client:
        shorten_ttl(proxy)
        with client.lock(name):
            renewal = eventually(lambda: proxy.seen("/v1/session/renew"))[0]
    paths = ("/v3/auth/authenticate", "/v1/session/open", "/v1/session/acquire")
    connections = {proxy.seen(path)[0].connection for path in paths}
    assert len(connections) == 1
    assert renewal.connection not in connections


@pytest.mark.parametrize(
    ("user", "reason"), [("root:wrong", "AUTH_FAILED"), ("guest:secret", "PERMISSION_DENIED"), ("", "UNAUTHENTICATED")]
)
def test_missing_permission_is_denied(auth_server, name, user, reason):
    with auth_server.client(user=user) as client, pytest.raises(baton.Denied) as raised:
        client.lock(name).acquire()
    assert raised.value.reason == reason


def test_a_denied_session_names_the_user_the_lock_and_the_remedy(auth_server):
    with auth_server.client(user="guest:secret") as client:
        with pytest.raises(baton.Denied, match=r"guest.*grant-recipe.*lock 'deploy'"):
            client.lock("deploy").acquire()


def test_a_denied_task_is_named(auth_server):
    with auth_server.client(user="guest:secret") as client:
        with pytest.raises(baton.Denied, match="grant-recipe guest once migrate"):
            client.once("migrate").get()


def test_credentials_are_harmless_without_authentication(baton_server, name):
    with baton_server.client(user="root:secret") as client:
        assert client.lock(name).acquire()
