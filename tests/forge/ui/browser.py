"""Headless Chromium, driven over the DevTools protocol on a pipe. It resolves no name but 127.0.0.1."""

import base64
import itertools
import json
import os
import select
import signal
import subprocess
import time
from contextlib import contextmanager, suppress

_FLAGS = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--remote-debugging-pipe",
)
_WITHIN_S = 90
_NETWORK_CHANGED = "net::ERR_NETWORK_CHANGED"
_KEY_CODES = {
    "Tab": 9,
    "Enter": 13,
    "Escape": 27,
    "ArrowLeft": 37,
    "ArrowUp": 38,
    "ArrowRight": 39,
    "ArrowDown": 40,
}


@contextmanager
def chromium(profile):
    on_pipe = 'exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1'
    argv = ["sh", "-c", on_pipe, "sh", *_FLAGS, f"--user-data-dir={profile}", "about:blank"]
    pipe = subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, bufsize=0, start_new_session=True) as process:
        try:
            yield Tab(process)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


class Tab:
    """errors: the page's uncaught exceptions, and what its policy has refused."""

    def __init__(self, process):
        self._process, self._ids, self._received, self._session = process, itertools.count(1), b"", {}
        self.errors, self._has_network_changed = [], False
        target = self.call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)
        self.call("Runtime.enable")
        self.call("Log.enable")
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.resize(1440, 900)

    def call(self, method, **params):
        number = next(self._ids)
        request = {"id": number, "method": method, "params": params, **self._session}
        self._process.stdin.write(json.dumps(request).encode() + b"\0")
        while (message := self._next()).get("id") != number:
            entry = message.get("params", {}).get("entry", {})
            self._has_network_changed |= _NETWORK_CHANGED in entry.get("text", "")
            is_refusal = entry.get("level") == "error" and entry.get("source") != "network"
            if is_refusal or message.get("method") == "Runtime.exceptionThrown":
                self.errors.append(message["params"])
        assert "error" not in message, message
        return message["result"]

    def _next(self):
        while b"\0" not in self._received:
            assert select.select([self._process.stdout], [], [], _WITHIN_S)[0], "Chromium does not answer"
            data = self._process.stdout.read(1 << 20)
            assert data, "Chromium has exited"
            self._received += data
        message, _, self._received = self._received.partition(b"\0")
        return json.loads(message)

    def open(self, url):
        """Load a page, and start over if Chromium has dropped its requests for another test's new network."""
        self._has_network_changed = True
        while self._has_network_changed:
            self.call("Page.navigate", url="about:blank")
            self._has_network_changed = False
            if self.call("Page.navigate", url=url).get("errorText") == _NETWORK_CHANGED:
                self._has_network_changed = True
            else:
                self.until("location.href != 'about:blank' && document.readyState == 'complete'")

    def value(self, expression):
        found = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in found, found["exceptionDetails"]
        return found["result"].get("value")

    def until(self, expression):
        deadline = time.monotonic() + _WITHIN_S
        while not (found := self.value(expression)):
            assert time.monotonic() < deadline, f"{expression}\n{self.errors}\n{self.text('body')!r}"
            time.sleep(0.1)
        return found

    def text(self, selector):
        return self.value(f"{_find(selector)}?.innerText")

    def sees(self, selector, text=""):
        """Wait until the element exists and its label or text includes this."""
        found = _find(selector)
        self.until(f"{found} && ({found}.ariaLabel + {found}.textContent).includes({json.dumps(text)})")

    def misses(self, selector):
        self.until(f"!{_find(selector)}")

    def click(self, selector):
        self.sees(selector)
        self.value(f"{_find(selector)}.scrollIntoView({{block: 'nearest'}})")
        box = self.value(f"{_find(selector)}.getBoundingClientRect().toJSON()")
        at = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
        for kind in ("mousePressed", "mouseReleased"):
            self.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **at)

    def choose(self, selector, value):
        self.sees(selector)
        self.value(f"{_find(selector)}.value = {json.dumps(value)}")
        self.value(f"{_find(selector)}.dispatchEvent(new Event('input', {{bubbles: true}}))")

    def press(self, *keys):
        for key in keys:
            text = "\r" if key == "Enter" else key if len(key) == 1 else ""
            for kind in ("keyDown", "keyUp"):
                code = _KEY_CODES.get(key, 0)
                self.call("Input.dispatchKeyEvent", type=kind, key=key, text=text, windowsVirtualKeyCode=code)

    @property
    def focused(self):
        return self.value("document.activeElement.dataset.key ?? document.activeElement.id")

    def resize(self, width, height):
        size = {"width": width, "height": height}
        self.call("Emulation.setDeviceMetricsOverride", deviceScaleFactor=1, mobile=False, **size)

    def prefer(self, scheme):
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def screenshot(self, path):
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))


def _find(selector):
    return f"document.querySelector({json.dumps(selector)})"
