import pickle
import threading

import pytest

import baton
from baton._core.config import load


def endpoints(given=None, **options):
    return [str(endpoint) for endpoint in load(given, options).endpoints]


def test_arguments_precede_baton_batonctl_and_etcdctl_variables(monkeypatch):
    assert endpoints() == ["http://127.0.0.1:2379"]
    for prefix in ("ETCDCTL", "BATONCTL", "BATON"):
        monkeypatch.setenv(f"{prefix}_ENDPOINTS", f"{prefix}:1")
        assert endpoints() == [f"http://{prefix}:1"]
    assert endpoints(["given:1"]) == ["http://given:1"]
    monkeypatch.setenv("BATON_ENDPOINTS", "")
    assert endpoints() == ["http://BATONCTL:1"]


def test_only_a_misspelled_variable_gets_a_warning_and_only_once(monkeypatch, caplog):
    for name in ("ENDPIONT", "UESR", "ENDPOINT_ORDER", "PORT", "SERVICE_HOST", "CHAOS_DIR", "CERT_FILE"):
        monkeypatch.setenv(f"BATON_{name}", "")
    for _ in range(2):
        load(None, {})
    assert caplog.messages == [
        "ignoring the unrecognized variable BATON_ENDPIONT. Did you mean BATON_ENDPOINTS?",
        "ignoring the unrecognized variable BATON_UESR. Did you mean BATON_USER?",
    ]


def test_endpoint_forms():
    expected = ["http://a:1", "http://[::1]:2", "https://b:3", "https://c:2379", "http://d:2379", "http://[::1]:2379"]
    assert endpoints(" a:1, [::1]:2 ,https://b:3/,,https://c,d,[::1]") == expected


@pytest.mark.parametrize("options", [{"cacert": "ca"}, {"cert": "c", "key": "k"}, {"insecure_skip_tls_verify": True}])
def test_tls_options_make_https_the_default_scheme(options):
    assert endpoints("a:1,http://b:2", **options) == ["https://a:1", "http://b:2"]


@pytest.mark.parametrize("text", ["a:", "a:b", "a:0", "a:65536", "ftp://a:1", "a:1/path", "::1:2", ",", "a\r\nX: y:1"])
def test_malformed_endpoint_is_invalid(text):
    with pytest.raises(baton.Invalid, match="invalid endpoint"):
        baton.Client(text)


def test_malformed_endpoint_does_not_reveal_a_password() -> None:
    with pytest.raises(baton.Invalid, match=r"PASSWORD=\*\*\*'"):
        baton.Client("a:1\rBATON_PASSWORD=secret")


@pytest.mark.parametrize(("text", "seconds"), [("2s", 2), ("1m30s", 90), ("1500ms", 1.5), (".5h", 1800)])
def test_variables_take_go_durations(monkeypatch, text, seconds):
    monkeypatch.setenv("BATON_TTL", text)
    assert load(None, {}).ttl == seconds


@pytest.mark.parametrize("text", ["10", "-1s", "0s", "1x", "s"])
def test_bad_duration_names_its_variable(monkeypatch, text):
    monkeypatch.setenv("ETCDCTL_COMMAND_TIMEOUT", text)
    with pytest.raises(baton.Invalid, match=f"ETCDCTL_COMMAND_TIMEOUT '{text}'"):
        baton.Client()


@pytest.mark.parametrize(
    "options",
    [{"ttl": 0}, {"ttl": "10"}, {"ttl": float("nan")}, {"cert": "c"}, {"user": "u"}, {"auth_jwt_token": "a\nb"}],
)
def test_bad_option_is_invalid(options):
    with pytest.raises(baton.Invalid, match=next(iter(options))):
        baton.Client(**options)


@pytest.mark.parametrize("text", ["0", "0s"])
def test_close_timeout_may_be_zero(monkeypatch, text):
    monkeypatch.setenv("BATON_CLOSE_TIMEOUT", text)
    assert load(None, {}).close_timeout == 0


def test_misspelt_option_is_an_error():
    with pytest.raises(TypeError, match="'tll'"):
        baton.Client(tll=5)
    with pytest.raises(TypeError, match="'concurency'"):
        baton.Client().queue("q").worker(print, concurency=2)


def test_user_may_include_the_password():
    assert load(None, {"user": "u:p:q"}).password == "p:q"
    assert load(None, {"user": "u:p", "password": "q"}).user == "u:p"


def test_secrets_stay_out_of_reprs_and_errors():
    assert "secret" not in repr(baton.Client(user="u:secret")) + repr(load(None, {"auth_jwt_token": "secret"}))
    with pytest.raises(baton.Invalid) as raised:
        baton.Client("http://u:secret@a:1")
    assert "secret" not in str(raised.value)


def test_creating_a_client_starts_no_thread_and_reads_no_file():
    before = set(threading.enumerate())
    baton.Client(cacert="missing.pem").lock("a")
    assert set(threading.enumerate()) <= before


def test_errors_survive_pickling():
    assert pickle.loads(pickle.dumps(baton.Lost("gone", "RELEASED"))).code == "RELEASED"
    assert pickle.loads(pickle.dumps(baton.Denied("no", "AUTH_FAILED"))).reason == "AUTH_FAILED"
