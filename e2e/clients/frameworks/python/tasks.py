"""Runs a Celery worker, and submits tasks to it. See ../README.md."""

import subprocess
import sys

from celery import Celery
from load import URL, say, submit_jobs

app = Celery("tasks", broker=URL, backend=URL)
app.conf.broker_transport_options = {"global_keyprefix": "{celery}", "visibility_timeout": 60, "socket_timeout": 5}
app.conf.result_backend_transport_options = {"global_keyprefix": "{celery}"}


@app.task
def job(number: int) -> None:
    say(f"done {number}")


@app.task
def echo(text: str) -> str:
    return text


if __name__ == "__main__":
    echo.delay("purged")
    assert app.control.purge() == 1
    ends_with_parent = ["setpriv", "--pdeathsig", "KILL"]
    worker = subprocess.Popen([*ends_with_parent, sys.executable, "-m", "celery", "-A", "tasks", "worker", "-c", "1"])
    assert echo.delay("result").get(timeout=120) == "result"
    assert app.control.ping(timeout=120, limit=1)
    submit_jobs(job.delay, lambda: worker.poll() is None)
