"""Runs a test program for tests/run, and records each test method as soon as it ends, so that a later run can skip it.

    results.py run FILE SOURCES MODE PART COMMAND...   runs the tests that FILE lacks
    results.py skip FILE NAME REASON                   records that a program can't run on this machine
    results.py slowest FOLDER                          prints the 20 slowest tests
    results.py failures FOLDER                         prints the failed tests
    results.py count FOLDER SOURCES                    prints the counts, and fails unless all tests have passed

MODE is `finish`, or `repeat` to run the failed tests again. PART, such as 2/6, chooses some of the classes.
SOURCES is a hash of the repository's files. FILE has one JSON object on each line: a test method, an error outside the
tests, or the program's regular end. COMMAND starts a test program of xUnit, or `python -m pytest`.

Many tests provoke errors, which servers and libraries log to the console. So a program's own output goes into a log
beside FILE, whose end is only printed after a failure.
"""

import json
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

from parts import is_in_part
from processor_time import ProcessorTime

OUTCOMES = {"test-passed": "passed", "test-failed": "failed", "test-skipped": "skipped"}
SHOWN_LOG_LINES = 100


def read(file):
    """Returns the records of a file, without a last line that a kill has cut off."""
    if not file.exists():
        return []
    *lines, _ = file.read_text().split("\n")
    return [json.loads(line) for line in lines]


def read_folder(folder):
    return [record for file in sorted(Path(folder).glob("*.jsonl")) for record in read(file)]


def list_tests(records, outcome=None):
    tests = [test for record in records for test in record.get("tests", [])]
    return [test for test in tests if outcome in (None, test["outcome"])]


def list_failures(records):
    errors = [record["error"] for record in records if "error" in record]
    return list_tests(records, "failed") + errors


def select_kept(records, repeats_failures):
    """Returns the records that stay valid. The program then runs all methods that they lack."""
    if not repeats_failures or not list_failures(records):
        return records
    if any("error" in record for record in records):
        return []  # We can't tell which tests caused a fixture's error.
    return [record for record in records if "method" in record and not list_failures([record])]


def describe_failure(message):
    parts = []
    for kind, text, stack in zip(message["ExceptionTypes"], message["Messages"], message["StackTraces"]):
        parts += [f"{kind}: {text}", stack or ""]
    return "\n".join(parts)


def read_messages(lines, log):
    """Yields the messages of a JSON reporter, and writes all other output to the log."""
    for line in lines:
        text, start, rest = line.partition('{"$type":')
        print(text, end="", file=log, flush=True)
        if start:
            message, _ = json.JSONDecoder().raw_decode(start + rest)
            yield message


def print_outcome(test, output=""):
    if test["outcome"] == "failed":
        print(f"{test['name']} [FAIL]\n{test['text']}\n{output}", flush=True)
    elif test["outcome"] == "skipped":
        print(f"{test['name']} [SKIP] {test['text']}", flush=True)


def print_log(file):
    if lines := file.read_text(errors="replace").splitlines():
        print(f"The end of {file}:", *lines[-SHOWN_LOG_LINES:], sep="\n", flush=True)


def create_record(test_class, method, speeds, tests, time):
    """Returns the record of a method. A test may have several speeds, such as its own and that of its project."""
    tier = next((speed for speed in ("release", "long", "slow") if speed in speeds), "quick")
    seconds = time.take(test_class)
    return {"class": test_class, "method": method, "tier": tier, "tests": tests, "processor_seconds": seconds}


def parse_pytest(messages, time):
    """Yields records from the messages of json_reporter.py. Each case counts as a method."""
    for message in messages:
        if message["$type"] == "starting":
            time.begin(message["test_class"])
        elif message["$type"] == "result":
            test = message["test"]
            time.end(message["test_class"])
            print_outcome(test, message["output"])
            yield create_record(message["test_class"], test["name"], message["speeds"], [test], time)
        elif message["$type"] == "end":
            yield {"end": True}


def parse_xunit(messages, time):
    """Yields records from the messages of xUnit's JSON reporter."""
    names = {}
    speeds = {}
    tests = defaultdict(list)
    for message in messages:
        kind = message["$type"]
        method = message.get("TestMethodUniqueID")
        if kind == "test-class-starting":
            names[message["TestClassUniqueID"]] = message["TestClassName"]
            time.begin(message["TestClassName"])
        elif kind == "test-class-finished":
            time.end(names[message["TestClassUniqueID"]])
        elif kind == "test-method-starting":
            names[method] = f"{names[message['TestClassUniqueID']]}.{message['MethodName']}"
            speeds[method] = message.get("Traits", {}).get("speed", [])
        elif kind == "test-starting":
            names[message["TestUniqueID"]] = message["TestDisplayName"]
        elif kind in OUTCOMES:
            name = names[message["TestUniqueID"]]
            test = {"name": name, "outcome": OUTCOMES[kind], "seconds": message["ExecutionTime"]}
            if kind == "test-failed":
                test["text"] = describe_failure(message)
            elif kind == "test-skipped":
                test["text"] = message["Reason"]
            print_outcome(test, message.get("Output", ""))
            tests[method].append(test)
        elif kind == "test-method-finished":
            test_class = names[message["TestClassUniqueID"]]
            yield create_record(test_class, names[method], speeds[method], tests.pop(method, []), time)
        elif "ExceptionTypes" in message:
            error = {"name": kind, "text": describe_failure(message)}
            print(f"{kind}\n{error['text']}", flush=True)
            yield {"error": error}
        elif kind == "test-assembly-finished":
            yield {"end": True}


def list_classes(command):
    """Returns the classes that a test program of xUnit would run."""
    listed = subprocess.run([*command, "-list", "classes/json"], capture_output=True, text=True, check=True)
    return json.loads(listed.stdout)


def add_reporter(command, ended, part):
    """Returns a command that reports in JSON, and the parser of its messages.

    The command leaves out the ended methods, and the classes of other parts.
    """
    if "pytest" in command:
        options = ["-o", "pythonpath=tests tests/python", "-p", "json_reporter", "--continue-on-collection-errors"]
        options += ["-qq", "--no-summary", f"--part={part}"]
        return [*command, *options, *(f"--ended={method}" for method in ended)], parse_pytest

    options = ["-reporter", "json", "-noAutoReporters"]
    for method in ended:
        options += ["-method-", method]
    if part != "1/1":
        for test_class in list_classes(command):
            if not is_in_part(test_class, part):
                options += ["-class-", test_class]
    return [*command, *options], parse_xunit


def run(file, sources, mode, part, *command):
    file = Path(file)
    records = select_kept(read(file), mode == "repeat")
    file.write_text("".join(json.dumps(record) + "\n" for record in records))
    if any("end" in record for record in records):
        return 0

    ended = [record["method"] for record in records if "method" in record]
    command, parse = add_reporter(command, ended, part)
    has_ended = False
    new_records = []
    log_file = file.with_suffix(".log")
    with (
        log_file.open("w") as log,
        file.open("a", buffering=1) as output,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, encoding="utf-8", errors="replace") as program,
        ProcessorTime(program.pid) as time,
    ):
        for record in parse(read_messages(program.stdout, log), time):
            has_ended = "end" in record
            if has_ended:
                break  # A process that a test has left behind may keep the pipe open.
            new_records.append(record)
            print(json.dumps({**record, "sources": sources}), file=output)

        status = program.wait()
        if status != 0 or not has_ended:
            print_log(log_file)
        expected_status = int(bool(list_failures(new_records)))
        if not has_ended or status != expected_status:
            print(f"{file.stem} ended unexpectedly with exit code {status}", file=sys.stderr)
            return 1
        print(json.dumps({"end": True}), file=output)

    print(f"{file.stem}: ran {len(list_tests(new_records))} tests, {len(list_failures(new_records))} failed")
    return 0


def skip(file, name, reason):
    """Records a whole check or language that can't run. It counts as one test, so `count` repeats its name."""
    test = {"name": name, "outcome": "skipped", "seconds": 0, "text": reason}
    print_outcome(test)
    Path(file).write_text(json.dumps({"tests": [test], "end": True, "is_left_out": True}) + "\n")


def slowest(folder):
    tests = sorted(list_tests(read_folder(folder)), key=lambda test: -test["seconds"])
    print("The slowest tests:")
    for test in tests[:20]:
        print(f"{test['seconds']:6.1f} s  {test['name'].removeprefix('DivCo.')[:180]}")


def failures(folder):
    """Names the program too, because some tests run with two versions of PyTorch."""
    for file in sorted(Path(folder).glob("*.jsonl")):
        for failure in list_failures(read(file)):
            print(f"Failed: {failure['name']}, in {file.stem}\n{failure['text'][:2000]}")


def count(folder, sources):
    records = read_folder(folder)
    files = sorted(Path(folder).glob("*.jsonl"))
    unfinished = [file.stem for file in files if not any("end" in record for record in read(file))]
    if unfinished:
        print(f"Not finished, and counted as failed: {', '.join(unfinished)}. To continue, run tests/run --continue.")

    left_out = list_tests([record for record in records if record.get("is_left_out")])
    for test in left_out:
        print(f"NOT RUN, and counted as one skipped test: {test['text']}")

    passed = len(list_tests(records, "passed"))
    failed = len(list_failures(records)) + len(unfinished)
    if not failed and not list_tests(records):
        print("These names have no test of this speed, or none in this part. For slower ones, add --ci or --all.")

    line = f"{passed} passed, {failed} failed, {len(list_tests(records, 'skipped'))} skipped"
    outdated = list_tests([record for record in records if record.get("sources") != sources], "passed")
    if outdated:
        line += f"; {len(outdated)} of them passed before the sources changed, and haven't run since"
    if left_out:
        line += f"; NOT RUN: {', '.join(test['name'] for test in left_out)}"
    print(line)
    return int(failed > 0 or passed == 0)


if __name__ == "__main__":
    commands = {"run": run, "skip": skip, "slowest": slowest, "failures": failures, "count": count}
    sys.exit(commands[sys.argv[1]](*sys.argv[2:]))
