"""Run cells in a real Jupyter kernel."""

import contextlib

import pytest
from jupyter_client.manager import KernelManager

from tests.support.waiting import DEADLINE_S


class Notebook:
    def __init__(self, manager):
        self.manager = manager
        self.client = manager.client()
        self.client.start_channels()
        self.client.wait_for_ready(DEADLINE_S)

    def run(self, cell, interrupt_at=None):
        """Run a cell, and return its status and the successive contents of each display.

        The cell is interrupted once it prints `interrupt_at`.
        """
        displays = {}

        def note(message):
            nonlocal interrupt_at
            if message["msg_type"] in ("display_data", "update_display_data"):
                content = message["content"]
                displays.setdefault(content["transient"]["display_id"], []).append(content["data"])
            elif interrupt_at and interrupt_at in message["content"].get("text", ""):
                interrupt_at = None
                self.manager.interrupt_kernel()

        reply = self.client.execute_interactive(
            cell, output_hook=note, timeout=DEADLINE_S, stop_on_error=False
        )
        return reply["content"].get("ename", "ok"), list(displays.values())

    def check(self, cell):
        """Run a cell, and fail the test with the cell's traceback if it raises an exception."""
        reply = self.client.execute_interactive(
            cell, output_hook=lambda message: None, timeout=DEADLINE_S
        )["content"]
        assert reply["status"] == "ok", "\n".join([cell, *reply.get("traceback", ())])


@contextlib.contextmanager
def opened(folder, python=None):
    """Yield a notebook whose kernel works in `folder`, and runs in `python` if that is given."""
    manager = KernelManager(ip="127.0.0.1", connection_file=str(folder / "kernel.json"))
    if python:
        manager.kernel_spec.argv[0] = str(python)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("IPYTHONDIR", str(folder))
        manager.start_kernel(cwd=folder)
    try:
        notebook = Notebook(manager)
        yield notebook
        notebook.client.stop_channels()
    finally:
        manager.shutdown_kernel()
