#!/usr/bin/env python3
"""Submits a sweep, waits for it, shows its trials and downloads the last checkpoint of the best one.

    client.py SWEEP FOLDER       DIVCO_SERVER=https://host:7400 DIVCO_CA=ca.crt DIVCO_TOKEN=divco_...

Install the wheel that src/python/build writes, or add it to PYTHONPATH.
"""
import sys

import divco


def main(spec, folder):
    with divco.Client() as client:
        sweep = client.submit(spec)
        print("submitted", sweep.id, flush=True)
        if sweep.wait() != "succeeded":
            sys.exit(repr(sweep))
        try:
            print(sweep.trials().to_string())
        except ImportError:
            print("(pandas would show the trials as a table)")
        best = sweep.best or 0
        sweep.picture(best).save(f"{folder}.png")
        for path in sweep.checkpoints(best)[-1].download(folder):
            print(path)


if __name__ == "__main__":
    main(*sys.argv[1:])
