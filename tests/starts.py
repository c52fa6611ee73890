"""Prints how many processes a run has started for divco and its fork server: starts.py FOLDER [MODE]

FOLDER has the log of tests/hosts/run. With a mode of tests/run, a count above its budget is recorded as a failed test.
Unlike processor time, the count hardly depends on the machine.
"""

import json
import pathlib
import sys
from collections import Counter

import results

# Before you raise a budget, see why the calls need their own processes, or why their hosts end.
BUDGETS = {"ci": 250, "long": 1000, "all": 1200, "release": 1300}


def main(folder, mode=None):
    events = results.read(pathlib.Path(folder, "starts.log"))
    starts = sum(event["is_start"] for event in events)
    warm = sum(event["event"].startswith("warm") for event in events)
    allowed = f", of {BUDGETS[mode]} allowed" if mode else ""
    print(f"The tests started {starts} processes of divco and its fork server{allowed}; {warm} calls found a warm one.")
    for name, count in Counter(event["event"] for event in events if "warm" not in event["event"]).most_common(10):
        print(f"{count:8}  {name}")

    report = pathlib.Path(folder, "starts.jsonl")
    report.unlink(missing_ok=True)
    if mode and starts > BUDGETS[mode]:
        error = {"name": "the budget for starts", "text": f"{starts} processes{allowed} by tests/starts.py"}
        report.write_text(json.dumps({"error": error, "end": True}) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
