"""Stand-ins for vLLM 0.35.0 and SGLang 1.0.1, with the routes that deploy/switch uses.

They follow each project's source. A model is the text of its file ``weights``, and it completes
each prompt with that text. The weights "nan" and "-inf" give those numbers.
"""

from __future__ import annotations

import json
import math
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        data = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        key = self.headers.get("Authorization", "").removeprefix("Bearer ")
        fields = dict(parse_qsl(url.query)) | json.loads(data or "{}")
        self.server.requests.append(url.path)
        status, answer = self.server.answer(f"{self.command} {url.path}", fields, key)
        with suppress(ConnectionError):  # both servers finish a request whose client has left
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(answer, indent=1).encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


class ModelServer(ThreadingHTTPServer):
    """It has its port at once, and refuses connections until :meth:`boot`."""

    daemon_threads = False

    def __init__(self, path):
        super().__init__(("127.0.0.1", 0), Handler, bind_and_activate=False)
        self.server_bind()
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.name = str(path)
        self.weights = Path(path, "weights").read_text()
        self.requests = []
        self.health = []
        """The statuses of the next health checks. After them it is 200, whatever the weights."""
        self.api_key = None
        self.task = "generate"
        self.refusals = []
        """The statuses of the next requests for output."""
        self.asked = None
        """The fields of the last such request."""
        self.loading, self.may_load = threading.Event(), threading.Event()
        self.may_load.set()
        self._thread = threading.Thread(target=self.serve_forever, args=(0.01,))

    def boot(self):
        self.server_activate()
        self._thread.start()

    def server_close(self):
        self.may_load.set()
        if self._thread.is_alive():
            self.shutdown()
            self._thread.join()
        super().server_close()

    def load(self, path):
        """The error, if there is one."""
        self.loading.set()
        self.may_load.wait()
        weights = Path(path, "weights").read_text()
        if weights == "misshapen":
            return "size mismatch"
        self.weights = weights
        return None

    def check_health(self):
        return (self.health.pop(0) if self.health else 200), {}

    def infer(self, fields, answer):
        """Run the model. ``answer`` takes its text and its numbers."""
        self.asked = fields
        if self.refusals:
            return self.refusals.pop(0), {"error": {"message": "refused"}}
        if self.weights in ("nan", "-inf"):
            return answer("!!", [-0.5, float(self.weights)])
        return answer(self.weights, [-0.5, 0.0])


def as_orjson(numbers):
    return [number if math.isfinite(number) else None for number in numbers]


class Vllm(ModelServer):
    def __init__(self, path):
        super().__init__(path)
        self.dev_mode = True
        self.pause_mode = None
        self.running = threading.Event()
        self.running.set()
        self._engine = threading.Lock()
        """The engine runs one control call at a time."""

    def server_close(self):
        self.running.set()
        super().server_close()

    sleeps = False

    def answer(self, route, fields, key):
        if route == "GET /health_generate":
            return self.check_health() if self.running.is_set() else (503, {"reason": "sleeping"})
        if " /v1/" in route and self.api_key not in (None, key):
            return 401, {"error": "Unauthorized"}
        match route, self.task:
            case ("POST /v1/completions", "generate") | ("POST /v1/embeddings", "embed"):
                if fields.get("model") not in (None, self.name):
                    return 404, {"error": {"message": "The model does not exist."}}
                if self.pause_mode in ("abort", "wait"):
                    return 503, {}
                self.running.wait()
                return self.infer(fields, lambda *output: self._render(fields, *output))
        with self._engine:
            match route if self.dev_mode else None:
                case "POST /pause":
                    self.pause_mode = fields.get("mode", "abort")
                    self.running.clear()
                case "POST /sleep":
                    self.sleeps = True
                    self.running.clear()
                case "POST /resume" if self.sleeps:
                    pass
                case "POST /resume" | "POST /wake_up":
                    self.pause_mode, self.sleeps = None, False
                    self.running.set()
                case "POST /collective_rpc" if fields["method"] == "reload_weights":
                    if error := self.load(fields["kwargs"]["weights_path"]):
                        return 500, {"error": {"message": error}}
                case _:
                    return 404, {"detail": "Not Found"}
        return 200, {}

    def _render(self, fields, text, numbers):
        if self.task == "embed":
            return 200, {"data": [{"embedding": as_orjson(numbers)}]}
        logprobs = None
        if fields.get("logprobs") is not None:
            logprobs = {"token_logprobs": [max(one, -9999.0) for one in numbers]}  # NaN stays
        try:
            json.dumps(logprobs, allow_nan=False)  # as Starlette's JSONResponse does
        except ValueError as error:
            return 400, {"error": {"message": str(error), "type": "BadRequestError"}}
        return 200, {"choices": [{"text": text, "logprobs": logprobs}]}


class Sglang(ModelServer):
    disaggregation_mode = "null"
    admin_key = "admin-secret"

    def answer(self, route, fields, key):
        if route == "GET /health_generate":
            return self.check_health()
        if route == "POST /update_weights_from_disk":
            if key != self.admin_key:
                return (403 if self.admin_key is None else 401), {}
            if error := self.load(fields["model_path"]):
                return 400, {"success": False, "message": error}
            self.name = fields["model_path"]
            return 200, {"success": True}
        if self.api_key not in (None, key):
            return 401, {}
        if route == "GET /server_info":
            return 200, {"speculative_draft_model_path": getattr(self, "draft", None)}
        if route == "GET /model_info":
            return 200, {
                "served_model_name": self.name,
                "is_generation": self.task == "generate",
                "disaggregation_mode": self.disaggregation_mode,
            }
        if route not in ("POST /generate", "POST /encode"):
            return 404, {"detail": "Not Found"}
        if self.disaggregation_mode != "null":
            return 400, {"error": {"message": "the request has no bootstrap room id"}}
        if (route == "POST /generate") != (self.task == "generate"):
            return 400, {"error": {"message": "the model is of another kind"}}
        return self.infer(fields, lambda *output: self._render(fields, *output))

    def _render(self, fields, text, numbers):
        if self.task != "generate":  # FastAPI's own encoder raises for NaN
            is_finite = all(map(math.isfinite, numbers))
            shapes = {"embed": numbers, "score": numbers[-1], "tokens": [numbers, numbers]}
            found = {**shapes, "sparse": dict(enumerate(numbers))}[self.task]
            return (200, {"embedding": found}) if is_finite else (500, "Internal Server Error")
        tokens = [[number, 0, None] for number in as_orjson(numbers)]
        about = {"output_token_logprobs": tokens} if fields.get("return_logprob") else {}
        return 200, {"text": text, "meta_info": about}
