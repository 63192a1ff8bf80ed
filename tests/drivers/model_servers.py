"""Stand-ins for vLLM 0.35.0 and SGLang 1.0.1: the routes that deploy/switch uses, and one that
answers a client. They follow each project's source. A model is the text of its file ``weights``.
"""

from __future__ import annotations

import json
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
        """The statuses of the next health checks. After them, the weights decide."""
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
        if self.health:
            return self.health.pop(0), {}
        return (503 if self.weights == "nan" else 200), {}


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

    def answer(self, route, fields, key):
        if route == "GET /health_generate":
            return self.check_health() if self.running.is_set() else (503, {"reason": "sleeping"})
        if route == "POST /v1/completions":
            if self.pause_mode in ("abort", "wait"):
                return 503, {}
            self.running.wait()
            return 200, self.weights
        with self._engine:
            match route if self.dev_mode else None:
                case "POST /pause":
                    self.pause_mode = fields.get("mode", "abort")
                    self.running.clear()
                case "POST /resume":
                    self.pause_mode = None
                    self.running.set()
                case "POST /collective_rpc" if fields["method"] == "reload_weights":
                    if error := self.load(fields["kwargs"]["weights_path"]):
                        return 500, {"error": {"message": error}}
                case _:
                    return 404, {"detail": "Not Found"}
        return 200, {}


class Sglang(ModelServer):
    api_key = None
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
        if route == "GET /model_info":
            return 200, {"served_model_name": self.name}
        return 404, {"detail": "Not Found"}
