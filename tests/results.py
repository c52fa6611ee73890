"""Runs a test program for tests/run, and records each test method as soon as it ends, so that a later run can skip it.

    results.py run FILE SOURCES finish|repeat COMMAND...   runs the tests that FILE lacks; `repeat` adds its failed ones
    results.py slowest FOLDER                              prints the 20 costliest classes, and the 20 slowest tests
    results.py failures FOLDER                             prints the failed tests
    results.py count FOLDER SOURCES                        prints the counts, and fails unless all tests have passed

SOURCES is a hash of the repository's files. FILE has one JSON object on each line: a test method, an error outside the
tests, or the program's regular end.
"""

import json
import subprocess
import sys
from collections import Counter, defaultdict
from pathlib import Path

from processor_time import ProcessorTime

OUTCOMES = {"test-passed": "passed", "test-failed": "failed", "test-skipped": "skipped"}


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


def parse(lines, time):
    """Yields records from the lines of xUnit's JSON reporter. Prints failures, skipped tests and all other output."""
    names = {}
    tests = defaultdict(list)
    for line in lines:
        text, start, rest = line.partition('{"$type":')
        print(text, end="", flush=True)
        if not start:
            continue
        message, _ = json.JSONDecoder().raw_decode(start + rest)
        kind = message["$type"]
        method = message.get("TestMethodUniqueID")
        if kind == "test-class-starting":
            names[message["TestClassUniqueID"]] = message["TestClassName"]
            time.begin(message["TestClassName"])
        elif kind == "test-class-finished":
            time.end(names[message["TestClassUniqueID"]])
        elif kind == "test-method-starting":
            names[method] = f"{names[message['TestClassUniqueID']]}.{message['MethodName']}"
        elif kind == "test-starting":
            names[message["TestUniqueID"]] = message["TestDisplayName"]
        elif kind in OUTCOMES:
            name = names[message["TestUniqueID"]]
            test = {"name": name, "outcome": OUTCOMES[kind], "seconds": message["ExecutionTime"]}
            if kind == "test-failed":
                test["text"] = describe_failure(message)
                print(f"{name} [FAIL]\n{test['text']}\n{message.get('Output', '')}", flush=True)
            elif kind == "test-skipped":
                print(f"{name} [SKIP] {message['Reason']}", flush=True)
            tests[method].append(test)
        elif kind == "test-method-finished":
            seconds = time.take(names[message["TestClassUniqueID"]])
            yield {"method": names[method], "tests": tests.pop(method, []), "processor_seconds": seconds}
        elif "ExceptionTypes" in message:
            error = {"name": kind, "text": describe_failure(message)}
            print(f"{kind}\n{error['text']}", flush=True)
            yield {"error": error}
        elif kind == "test-assembly-finished":
            yield {"end": True}


def run(file, sources, mode, *command):
    file = Path(file)
    records = select_kept(read(file), mode == "repeat")
    file.write_text("".join(json.dumps(record) + "\n" for record in records))
    if any("end" in record for record in records):
        return 0

    command = [*command, "-reporter", "json", "-noAutoReporters"]
    for record in records:
        if "method" in record:
            command += ["-method-", record["method"]]

    has_ended = False
    new_records = []
    program = subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8", errors="replace")
    with program, file.open("a", buffering=1) as output, ProcessorTime(program.pid) as time:
        for record in parse(program.stdout, time):
            has_ended = "end" in record
            if has_ended:
                break  # A process that a test has left behind may keep the pipe open.
            new_records.append(record)
            print(json.dumps({**record, "sources": sources}), file=output)

        status = program.wait()
        expected_status = int(bool(list_failures(new_records)))
        if not has_ended or status != expected_status:
            print(f"{file.stem} ended unexpectedly with exit code {status}", file=sys.stderr)
            return 1
        print(json.dumps({"end": True}), file=output)

    print(f"{file.stem}: ran {len(list_tests(new_records))} tests, {len(list_failures(new_records))} failed")
    return 0


def slowest(folder):
    records = read_folder(folder)
    classes = Counter()
    for record in records:
        if "method" in record:
            classes[record["method"].rpartition(".")[0]] += record["processor_seconds"]
    print("The classes with the most processor time:")
    for name, seconds in classes.most_common(20):
        print(f"{seconds:6.1f} s  {name.removeprefix('DivCo.')}")

    tests = sorted(list_tests(records), key=lambda test: -test["seconds"])
    print("The slowest tests:")
    for test in tests[:20]:
        print(f"{test['seconds']:6.1f} s  {test['name'].removeprefix('DivCo.')[:180]}")


def failures(folder):
    for failure in list_failures(read_folder(folder)):
        print(f"Failed: {failure['name']}\n{failure['text'][:2000]}")


def count(folder, sources):
    records = read_folder(folder)
    files = sorted(Path(folder).glob("*.jsonl"))
    unfinished = [file.stem for file in files if not any("end" in record for record in read(file))]
    if unfinished:
        print(f"Not finished, and counted as failed: {', '.join(unfinished)}. To continue, run tests/run --continue.")

    passed = len(list_tests(records, "passed"))
    failed = len(list_failures(records)) + len(unfinished)
    line = f"{passed} passed, {failed} failed, {len(list_tests(records, 'skipped'))} skipped"
    outdated = list_tests([record for record in records if record.get("sources") != sources], "passed")
    if outdated:
        line += f"; {len(outdated)} of them passed before the sources changed, and haven't run since"
    print(line)
    return int(failed > 0 or passed == 0)


if __name__ == "__main__":
    commands = {"run": run, "slowest": slowest, "failures": failures, "count": count}
    sys.exit(commands[sys.argv[1]](*sys.argv[2:]))
