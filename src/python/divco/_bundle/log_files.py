"""Gives the workers the log files that the top of a script has set up with `logging`."""

import contextlib
import fcntl
import logging
import os
from typing import Any

_STYLES = {logging.StrFormatStyle: "{", logging.StringTemplateStyle: "$"}


def share() -> dict[str, Any]:
    """Describes this process's log files for `attach`, and makes it append to them. Empty if it has none."""
    files = [_share_file(name, handler) for name, handler in list_handlers()]
    levels = {name: logger.level for name, logger in _list_loggers().items() if logger.level}
    return {"files": files, "levels": levels} if files else {}


def list_handlers() -> list[tuple[str, logging.FileHandler]]:
    """Returns those that write files, with the names of their loggers."""
    return [
        (name, handler)
        for name, logger in _list_loggers().items()
        for handler in logger.handlers
        if isinstance(handler, logging.FileHandler) and not handler.baseFilename.startswith("/dev/")
    ]


def attach(shared: dict[str, Any]) -> None:
    """Leaves out a file that the logger has already, and one that this machine can't write."""
    for name, level in shared.get("levels", {}).items():
        logging.getLogger(name).setLevel(level)
    for file in shared.get("files", ()):
        logger = logging.getLogger(file["logger"])
        if not any(getattr(handler, "baseFilename", None) == file["path"] for handler in logger.handlers):
            with contextlib.suppress(OSError):
                handler = logging.FileHandler(file["path"], encoding=file["encoding"])
                handler.setLevel(file["level"])
                text, date, style = file["format"]
                handler.setFormatter(logging.Formatter(text, date, style, validate=False))
                logger.addHandler(handler)


def _list_loggers() -> dict[str, logging.Logger]:
    named = [one for one in logging.root.manager.loggerDict.values() if isinstance(one, logging.Logger)]
    return {"": logging.root} | {logger.name: logger for logger in named}


def _share_file(logger: str, handler: logging.FileHandler) -> dict[str, Any]:
    if handler.stream and not handler.stream.closed:  # with the mode "w", it would write over the workers' lines
        fcntl.fcntl(handler.stream, fcntl.F_SETFL, fcntl.fcntl(handler.stream, fcntl.F_GETFL) | os.O_APPEND)
    formatter = handler.formatter if hasattr(handler.formatter, "_style") else None
    formatter = formatter or logging.Formatter()
    return {
        "logger": logger,
        "path": handler.baseFilename,
        "encoding": handler.encoding,
        "level": handler.level,
        "format": [formatter._fmt, formatter.datefmt, _STYLES.get(type(formatter._style), "%")],
    }
