"""Prints how many processes a run has started for divco and its fork server: starts.py FOLDER [--budget]

FOLDER has the log of tests/hosts/run. With --budget, a count above the budget of CI is recorded as a failed test.
Unlike processor time, the count hardly depends on the machine.
"""

import json
import pathlib
import sys
from collections import Counter

import results

# Before you raise this, see why the calls need their own processes, or why their hosts end.
BUDGET = 200


def main(folder, *options):
    has_budget = "--budget" in options
    events = results.read(pathlib.Path(folder, "starts.log"))
    starts = sum(event["is_start"] for event in events)
    warm = sum(event["event"].startswith("warm") for event in events)
    allowed = f", of {BUDGET} allowed" if has_budget else ""
    print(f"The tests started {starts} processes of divco and its fork server{allowed}; {warm} calls found a warm one.")
    for name, count in Counter(event["event"] for event in events if "warm" not in event["event"]).most_common(10):
        print(f"{count:8}  {name}")

    report = pathlib.Path(folder, "starts.jsonl")
    report.unlink(missing_ok=True)
    if has_budget and starts > BUDGET:
        error = {"name": "the budget for starts", "text": f"{starts} processes{allowed} by tests/starts.py"}
        report.write_text(json.dumps({"error": error, "end": True}) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
