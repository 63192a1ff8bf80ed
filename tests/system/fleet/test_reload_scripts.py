"""The switch commands for vLLM and SGLang in deploy/switch, against stand-ins of both servers."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest
from fleet.model_servers import Sglang, Vllm
from waiting import LIMIT_S, wait_until

SCRIPTS = Path(__file__).parents[3] / "deploy" / "switch"
both = pytest.mark.parametrize("kind", [Vllm, Sglang])


class Host:
    """A link and a server that has started from it."""

    def __init__(self, place, ends, kind):
        self._place, self._ends = place, ends
        self.link = place / "a@stable"
        self.script = SCRIPTS / f"reload_{kind.__name__.lower()}.py"
        self.environment = {
            "SGLANG_ADMIN_API_KEY": Sglang.admin_key,
            "http_proxy": "http://127.0.0.1:0",  # the scripts must ignore the agent's proxy
        }
        self.switch_link("one")
        self.server = ends.enter_context(kind(self.link))

    def switch_link(self, weights):
        version = self._place / f'version "{weights}" $x\\'
        version.mkdir(exist_ok=True)
        (version / "weights").write_text(weights)
        self.link.unlink(missing_ok=True)
        self.link.symlink_to(version)
        self.environment["P2P_SWITCH_PATH"] = str(version)

    def start(self, weights, *options):
        self.switch_link(weights)
        # With -S, only the standard library can be imported.
        words = [sys.executable, "-S", "-B", self.script, "--url", self.server.url]
        process = subprocess.Popen(
            [*words, "--check-for=0", *options],
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self._ends.enter_context(process)
        self._ends.callback(process.kill)
        return process

    def switch(self, weights, *options):
        return error_of(self.start(weights, *options))


def error_of(process):
    """The last line of a script that fails, and None if it succeeds."""
    printed, _ = process.communicate(timeout=LIMIT_S)
    assert "Traceback" not in printed and "secret" not in printed, printed
    return printed.splitlines()[-1] if process.returncode else None


def remark_of(process):
    """The last line of a script that must succeed."""
    printed, _ = process.communicate(timeout=LIMIT_S)
    assert process.returncode == 0, printed
    return printed.splitlines()[-1]


@pytest.fixture
def make_host(tmp_path):
    def make(kind, *, booted=True):
        host = Host(tmp_path, ends, kind)
        if booted:
            host.server.boot()
        return host

    with ExitStack() as ends:
        yield make


@both
def test_a_server_gets_the_version_and_keeps_its_name(make_host, kind):
    host = make_host(kind)
    assert host.switch("two") is None
    assert (host.server.weights, host.server.name) == ("two", str(host.link))
    assert host.script.stat().st_mode & 0o100


@both
def test_a_failed_load_says_why_and_leaves_the_server_answering(make_host, kind):
    host = make_host(kind)
    assert "size mismatch" in host.switch("misshapen")
    assert host.server.answer("GET /health_generate", {}, "")[0] == 200


@both
@pytest.mark.parametrize("weights", ["nan", "-inf"])
def test_weights_that_pass_the_health_route_fail_and_the_return_cures_it(make_host, kind, weights):
    host = make_host(kind)
    assert "output is not finite" in host.switch(weights, "--boot-wait=inf")
    assert host.server.answer("GET /health_generate", {}, "")[0] == 200
    assert host.switch("one", "--boot-wait=inf") is None
    assert host.server.weights == "one"


@both
def test_an_expected_answer_fails_a_new_version_but_not_the_return(make_host, kind):
    host = make_host(kind)
    options = "--prompt=1 + 1 =", "--expect=two"
    assert host.switch("it is two", *options) is None
    assert "1 + 1 =" in host.server.asked.values()
    assert "'three' lacks 'two', which --expect" in host.switch("three", *options)
    host.environment["P2P_SWITCH_RETURN"] = "1"
    assert "'one' lacks 'two'" in remark_of(host.start("one", *options))
    assert "not finite" in host.switch("nan", *options)


@both
def test_a_server_of_embeddings_is_checked_by_an_embedding(make_host, kind):
    host = make_host(kind)
    host.server.task = "embed"
    assert host.switch("two") is None
    assert "output" in host.switch("nan")
    assert "--expect needs a completion" in host.switch("two", "--expect=two")


@pytest.mark.parametrize("task", ["score", "tokens", "sparse"])
def test_sglang_may_pool_in_other_shapes(make_host, task):
    host = make_host(Sglang)
    host.server.task = task
    assert host.switch("two") is None


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [(Vllm, "task", "classify"), (Sglang, "disaggregation_mode", "decode")],
)
def test_a_server_that_shows_no_output_passes_with_a_remark(make_host, kind, name, value):
    host = make_host(kind)
    setattr(host.server, name, value)
    assert "only its health was checked" in remark_of(host.start("two"))


def test_a_server_that_refuses_the_request_gets_the_cure(make_host):
    host = make_host(Sglang)
    host.server.refusals = [400, 400]
    assert "use --health-only" in host.switch("two")
    assert host.switch("two", "--health-only") is None
    assert "omit it" in host.switch("two", "--health-only", "--expect=two")


@pytest.mark.full
def test_a_full_queue_does_not_fail_a_version(make_host):
    host = make_host(Sglang)
    host.server.refusals = [503]
    assert (host.switch("two"), host.server.refusals) == (None, [])


def test_vllm_is_asked_with_its_key_whatever_its_served_name(make_host):
    host = make_host(Vllm)
    host.server.api_key, host.server.name = "client-secret", "llama"
    assert host.switch("two") is None  # a host of 0.5.0 has no key, and keeps working
    assert "the same VLLM_API_KEY" in host.switch("two", "--expect=Paris")
    host.environment["VLLM_API_KEY"] = "wrong"
    assert "the same VLLM_API_KEY" in host.switch("two")
    host.environment["VLLM_API_KEY"] = "client-secret"
    assert host.switch("two") is None


def test_an_answer_that_drips_ends_at_the_limit():
    call = "import reloading, sys; reloading.Server(sys.argv[1], 'K').call('GET', '/', limit_s=0.2)"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(LIMIT_S)
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        words = [sys.executable, "-S", "-B", "-c", call, url]
        with (
            subprocess.Popen(words, cwd=SCRIPTS, stderr=subprocess.PIPE, text=True) as script,
            listener.accept()[0] as connection,
        ):

            def has_ended():
                with suppress(ConnectionError):
                    connection.send(b"H")
                return script.poll() is not None

            wait_until(has_ended, "the script gives up")
            assert "timed out" in script.stderr.read()


@pytest.mark.full
@both
def test_a_server_that_fails_some_time_after_the_load_fails_the_switch(make_host, kind):
    host = make_host(kind)
    host.server.health = [200, 200, 200, 503]
    assert "unhealthy after the load" in host.switch("two", "--check-for=inf")
    assert host.server.health == []


@pytest.mark.full
@both
def test_a_script_waits_for_a_server_that_boots_and_warms_up(make_host, kind):
    host = make_host(kind)
    host.server.health = [502, 503, 503]
    assert host.switch("two") is None
    assert (host.server.weights, host.server.health) == ("two", [])


@both
def test_a_refused_connection_counts_as_a_server_that_has_not_started(make_host, kind):
    error = make_host(kind, booted=False).switch("two", "--boot-wait=0")
    assert "did not start within --boot-wait 0 s" in error and "refused" in error


def test_vllm_answers_a_request_that_arrives_during_the_load(make_host):
    host = make_host(Vllm)
    host.server.may_load.clear()
    script = host.start("two")
    assert host.server.loading.wait(LIMIT_S)

    def complete():
        address = host.server.server_address
        with closing(HTTPConnection(*address, timeout=LIMIT_S)) as client:
            client.request("POST", "/v1/completions")
            answer = client.getresponse()
            return answer.status, json.load(answer)["choices"][0]["text"]

    with ThreadPoolExecutor() as pool:
        answer = pool.submit(complete)
        wait_until(lambda: "/v1/completions" in host.server.requests, "the request arrives")
        host.server.may_load.set()
        assert answer.result() == (200, "two")
    assert error_of(script) is None


def test_vllm_resumes_when_the_script_is_ended_during_the_load(make_host):
    host = make_host(Vllm)
    host.server.may_load.clear()
    script = host.start("two")
    assert host.server.loading.wait(LIMIT_S)
    script.terminate()
    wait_until(lambda: "/resume" in host.server.requests, "the script asks to resume")
    host.server.may_load.set()
    assert error_of(script) == "stopped by SIGTERM"
    assert host.server.running.wait(LIMIT_S)


def test_the_next_run_resumes_a_vllm_that_a_killed_script_left_paused(make_host):
    host = make_host(Vllm)
    host.server.answer("POST /pause", {"mode": "keep"}, "")
    assert host.switch("two") is None
    assert host.server.running.is_set()


def test_vllm_without_its_development_routes_gets_the_cure(make_host):
    host = make_host(Vllm)
    host.server.dev_mode = False
    assert "VLLM_SERVER_DEV_MODE=1" in host.switch("two")


@pytest.mark.parametrize("name", ["llama", "/models/another"])
def test_sglang_is_not_renamed(make_host, name):
    host = make_host(Sglang)
    host.server.name = name
    assert "without --served-model-name" in host.switch("two")
    assert (host.server.weights, host.server.name) == ("one", name)


def test_sglang_gets_each_key_where_it_needs_it(make_host):
    host = make_host(Sglang)
    host.server.api_key = "client-secret"
    assert "the same SGLANG_API_KEY" in host.switch("two")
    host.environment["SGLANG_API_KEY"] = "client-secret"
    assert host.switch("two") is None
    host.server.admin_key = None
    assert "the same SGLANG_ADMIN_API_KEY" in host.switch("three")


@pytest.mark.parametrize(
    ("option", "key", "cure"),
    [
        ("--url=localhost:8000", "", "http://HOST:PORT"),
        ("--url=http://127.0.0.1:port", "", "http://HOST:PORT"),
        ("--url=http://user:secret@127.0.0.1:0", "", "without a password"),
        ("--check-for=-1", "", "invalid seconds"),
        ("--check-for=0", "secret\n", "VLLM_API_KEY must"),
    ],
)
def test_bad_input_is_refused_before_any_request(make_host, option, key, cure):
    host = make_host(Vllm)
    host.environment["VLLM_API_KEY"] = key
    assert cure in host.switch("two", option)
    assert host.server.requests == []


def test_a_sleeping_vllm_is_woken(make_host):
    host = make_host(Vllm)
    host.server.answer("POST /sleep", {}, "")
    assert host.switch("two") is None


def test_sglang_with_a_separate_draft_model_gets_no_weights(make_host):
    host = make_host(Sglang)
    host.server.draft = "/models/draft"
    assert "draft model" in host.switch("two")
