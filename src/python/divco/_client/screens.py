"""The places in which a person can watch a sweep. The program renders the table for them: see CallerScreen.cs."""

import base64
import html
import math
import os
import struct
import sys
import time
from typing import Any

from divco._client.curves import draw_curves
from divco._program import Json, is_notebook, write_notice

_USUAL_SIZE = os.terminal_size((80, 24))
_TABLE_PAUSE = 1  # seconds between two updates in a notebook
_PICTURE_HEIGHT = 560  # pixels; a taller picture would push the result off the screen

_ERASE_BELOW = "\x1b[J"
_DOWN = "\x1bD"  # keeps the column, and scrolls at the bottom
_UP = "\x1b[A"
_SAVE_CURSOR = "\x1b7"
_RESTORE_CURSOR = "\x1b8"
_CUT_LINES = "\x1b[?7l"
_WRAP_LINES = "\x1b[?7h"


class Terminal:
    """Keeps the table below the cursor. So whatever the user's code prints stays on the screen, above the table."""

    def __init__(self) -> None:
        self._table = ""
        self._is_drawn = False

    def describe(self) -> str:
        size = _measure_terminal()
        return f"terminal {size.columns} {size.lines}"

    def show_login(self, line: str) -> None:
        self.hide()
        write_notice(line)

    def show_table(self, table: str) -> None:
        """An empty table erases the last one."""
        self._table = table
        self.redraw()

    def redraw(self) -> None:
        if not self._table:
            self.hide()
            return
        lines = self._table.split("\n")[: _measure_terminal().lines - 1]  # the window may have shrunk
        make_room = _DOWN * len(lines) + _UP * len(lines)
        table = "".join(f"\r\n{line}" for line in lines)
        self._is_drawn = True
        self._write(_ERASE_BELOW + make_room + _SAVE_CURSOR + _CUT_LINES + table + _WRAP_LINES + _RESTORE_CURSOR)

    def hide(self) -> None:
        """Erases the table until the next `redraw`."""
        if self._is_drawn:
            self._is_drawn = False
            self._write(_ERASE_BELOW)

    def close(self) -> None:
        self.show_table("")

    def _write(self, text: str) -> None:
        encoding = sys.stderr.encoding
        sys.stderr.write(text.encode(encoding, "replace").decode(encoding))
        sys.stderr.flush()


class Notebook:
    """Updates the outputs of a cell in place. The table, the curves and the picture stay when the sweep has ended."""

    def __init__(self) -> None:
        self._outputs: dict[str, Any] = {}
        self._table = ""
        self._table_at = -math.inf

    def describe(self) -> str:
        return "notebook 110 30"

    def show_login(self, line: str) -> None:
        """Only HTML gets the address, because the tools that run notebooks write the plain text into their logs."""
        text, _, address = map(html.escape, line.rpartition(" "))
        link = f'{text} <a href="{address}" target="_blank">{address}</a>'
        self._show("login", {"text/html": f"<pre>{link}</pre>", "text/plain": "to open the page, run: divco board"})

    def show_table(self, table: str) -> None:
        """An empty table shows the last one at once."""
        self._table = table or self._table
        if self._table and (not table or time.monotonic() > self._table_at + _TABLE_PAUSE):
            is_first = "table" not in self._outputs
            self._table_at = time.monotonic()
            styled = f'<pre style="white-space: pre; overflow-x: auto">{html.escape(self._table)}</pre>'
            self._show("table", {"text/html": styled, "text/plain": self._table})
            if is_first:  # otherwise, the user's prints would come between them
                for name in ("curves", "caption", "picture"):
                    self._show(name, {})

    def show_curves(self, trials: list[Json]) -> None:
        if svg := draw_curves(trials):
            self._show("curves", {"image/svg+xml": svg})

    def show_picture(self, caption: str, png: bytes) -> None:
        self._show("caption", {"text/plain": caption})
        width, height = struct.unpack_from(">II", png, 16)
        size = {"width": round(width * min(1, _PICTURE_HEIGHT / height))}
        self._show("picture", {"image/png": base64.b64encode(png).decode()}, {"image/png": size})

    def close(self) -> None:
        """Removes the login address, so that a saved notebook doesn't have it."""
        self.show_table("")
        if "login" in self._outputs:
            self._show("login", {})

    def _show(self, name: str, content: Json, metadata: Json | None = None) -> None:
        content = content or {"text/plain": ""}  # IPython drops an update without content
        if name in self._outputs:
            self._outputs[name].update(content, raw=True, metadata=metadata)
        else:
            from IPython.display import display

            self._outputs[name] = display(content, raw=True, metadata=metadata, display_id=True)


def find_screen() -> Terminal | Notebook | None:
    """Returns None if the messages go to a file or a pipe, or to a terminal that can't refresh a table."""
    if is_notebook():
        return Notebook()
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    return Terminal() if is_terminal and os.environ.get("TERM") != "dumb" else None


def _measure_terminal() -> os.terminal_size:
    try:
        size = os.get_terminal_size(sys.stderr.fileno())
    except (OSError, ValueError):  # some editors only pretend to be a terminal
        return _USUAL_SIZE
    return size if min(size) > 0 else _USUAL_SIZE
