"""Connects the direct route with a process for each rank, and adds up a vector. test_nccl.py runs it.

Usage: nccl_ranks.py GPUS, such as 0,1,2. It prints a line of JSON: the fault of each rank, and the memory in use.
"""

import json
import mmap
import multiprocessing
import os
import pathlib
import shutil
import sys

import torch
from divco._child.process.device import Device
from divco._child.training.exchange.direct_route import Route
from divco._core import tensors

PATIENCE_SECONDS = 120
LENGTH = 1_000_003


def pair_up(first, count):
    half = count // 2
    return first if count == 1 else [pair_up(first, half), pair_up(first + half, count - half)]


def measure_outside_pytorch():
    free, total = torch.cuda.mem_get_info()
    return total - free - torch.cuda.memory_reserved()


def serve_rank(rank, gpus, connection):
    """Starts each task when the parent asks for it, and answers with its result."""
    os.environ["CUDA_VISIBLE_DEVICES"] = gpus[rank]
    size = len(gpus)
    file = tensors.create_memory_file()
    os.ftruncate(file, 4 * LENGTH)
    vector = torch.frombuffer(mmap.mmap(file, 0), dtype=torch.float32).fill_(1)
    vector.cuda()  # a real child has opened its GPU before the route
    membership = {
        "rank": rank,
        "hosts": ["127.0.0.1"] * size,
        "may_leave_machine": "NCCL_SOCKET_IFNAME" in os.environ,
        "order": pair_up(0, size),
        "seconds": PATIENCE_SECONDS,
    }
    route = Route(Device("cuda"), membership)
    connection.send(route.poll_route(seconds=PATIENCE_SECONDS))
    route.connect_route(invitation=connection.recv())
    connection.send(route.poll_route(seconds=PATIENCE_SECONDS))
    connection.recv()
    route.prove_route(file=file)
    task = route.poll_route(seconds=PATIENCE_SECONDS)
    connection.send(task | {"is_right": bool((vector == size).all()), "gpu_bytes": measure_outside_pytorch()})
    connection.recv()


def collect(connections):
    """Returns the results of a task. Stops at the first fault, because the other ranks may wait for that one."""
    tasks = {}
    while len(tasks) < len(connections):
        waiting = [one for one in connections if one not in tasks]
        for ready in multiprocessing.connection.wait(waiting):
            tasks[ready] = ready.recv()
            if tasks[ready]["fault"]:
                return [tasks[ready]]
    return [tasks[one] for one in connections]


def main(gpus):
    forks = multiprocessing.get_context("fork")
    connections, processes = [], []
    for rank in range(len(gpus)):
        ours, theirs = forks.Pipe()
        processes.append(forks.Process(target=serve_rank, args=(rank, gpus, theirs)))
        processes[-1].start()
        theirs.close()
        connections.append(ours)

    tasks = collect(connections)
    while not tasks[0]["fault"] and "is_right" not in tasks[0]:
        for connection in connections:
            connection.send(tasks[0]["invitation"])
        tasks = collect(connections)

    report = {"tasks": tasks, "shared_bytes": shutil.disk_usage("/dev/shm").used}
    for process in processes:
        process.kill()
    pathlib.Path("report.json").write_text(json.dumps(report))


if __name__ == "__main__":
    main(sys.argv[1].split(","))
