"""The rows for the commands of the built-in tasks. `divco-bench speed` times their steps."""

from collections.abc import Iterator

from clocks import run_python
from loops import run_command
from photos import write_photos
from rows import Row

_PHOTOS = 2000
_SAMPLES = 500


def time_commands() -> Iterator[Row]:
    write_photos(_PHOTOS, classes=2, size=(160, 120))
    reading = run_python("pictures.py", "read").seconds
    init = run_python("-m", "divco", "init", "photos", "--task", "class_conditional").seconds
    yield Row("`init` for 2,000 JPEGs", "command", init, "Pillow reads them", reading)
    yield Row("`validate` for those", "command", run_command("validate", "photos.yaml").seconds, "the same", reading)

    run_command("run", "photos.yaml", "--id", "gan", "--set", "steps=2")
    run_command("export", "gan", "--output-dir", "exported")
    for count in (1, _PHOTOS):
        ours = run_command("generate", "gan", "--condition", 0, "--count", count, "--output-dir", f"drawn-{count}")
        theirs = run_python("pictures.py", "generate", count)
        yield Row(f"`generate --count {count}`", "command", ours.seconds, "script with the export", theirs.seconds)

    drawn = f"drawn-{_PHOTOS}"
    ours = run_command("evaluate", drawn, "--against", "photos", "--samples", _SAMPLES, "--metrics", "frechet_distance")
    theirs = run_python("pictures.py", "evaluate", drawn, _SAMPLES)
    yield Row("`evaluate` twice 500 images", "command", ours.seconds, "torchmetrics with ResNet-18", theirs.seconds)
