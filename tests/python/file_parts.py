"""The uses of files from which programs.py writes training scripts. What a script reads back changes its weights."""

from typing import NamedTuple

from program_parts import Part

HELPERS = """
def interrupt():
    sys.audit("program.interrupt")  # a history may kill the process between two uses of files

def read_number(path):
    if not os.path.exists(path):
        return 0.0
    with open(path, "rb") as file:
        return zlib.crc32(file.read()) % 16 / 16
"""

FOLDERS = {
    "any": 'os.makedirs("out", exist_ok=True)',
    "new": 'os.makedirs("out")',
    "emptied": 'shutil.rmtree("out", ignore_errors=True)\nos.mkdir("out")',
    "must be empty": 'os.makedirs("out", exist_ok=True)\nassert not os.listdir("out")',
}
"""The lines that create the folder of the outputs."""

ACTIONS = {
    "write": 'pathlib.Path(FIRST).write_text(f"{NUMBER} ")',
    "write much": 'pathlib.Path(FIRST).write_bytes(b"%d " % NUMBER * 600_000)',
    "save": "torch.save(NUMBER, FIRST)",
    "append": 'with open(FIRST, "a") as file:\n    print(NUMBER, file=file)',
    "edit": 'if os.path.exists(FIRST):\n    with open(FIRST, "r+b") as file:\n        file.write(b"%d" % NUMBER)',
    "log": "print(NUMBER, file=log)",
    "rename": "if os.path.exists(FIRST):\n    os.replace(FIRST, SECOND)",
    "copy": "if os.path.exists(FIRST):\n    shutil.copy(FIRST, SECOND)",
    "delete": "pathlib.Path(FIRST).unlink(missing_ok=True)",
    "read": "from_files += read_number(FIRST)",
    "read the log": 'log.flush()\nfrom_files += read_number("out/log")',
    "list": 'from_files += len(os.listdir("out")) / 8',
    "new folder": 'os.mkdir(f"out/NAME-{NUMBER}")\npathlib.Path(f"out/NAME-{NUMBER}/file").write_text("text")',
    "move a folder": 'for old in sorted(glob.glob("out/*-*"))[:1]:\n    os.rename(old, f"out/NAME-{NUMBER}")',
    "delete a folder": 'for old in sorted(glob.glob("out/*-*"))[:-1]:\n    shutil.rmtree(old)',
}

FILES = ["out/a", "out/b", "out/c"]


class Use(NamedTuple):
    """One of the ACTIONS.

    Attributes:
        place: A field of `Part`.
        every: The number of steps from one time to the next.
    """

    action: str
    place: str
    first: str = FILES[0]
    second: str = FILES[1]
    every: int = 1


def draw(random):
    """Returns some uses. `random` is a random.Random."""
    places = random.choices(["setup", "after", "after_validation"], weights=[1, 3, 2], k=random.randrange(2, 9))
    return tuple(
        Use(random.choice(list(ACTIONS)), place, *random.sample(FILES, 2), random.choice([1, 1, 2, 3]))
        for place in places
    )


def create_start(folder):
    setup = f'{FOLDERS[folder]}\nlog = open("out/log", "w")\nfrom_files = 0.0'
    return Part(setup=setup, before="shift += from_files")


def create_part(use, name):
    is_setup = use.place == "setup"
    words = {"FIRST": repr(use.first), "SECOND": repr(use.second), "NUMBER": "99" if is_setup else "step", "NAME": name}
    code = f"{ACTIONS[use.action]}\ninterrupt()"
    for word, text in words.items():
        code = code.replace(word, text)
    if not is_setup:
        code = f"if step % {use.every} == 0:\n    " + code.replace("\n", "\n    ")
    return Part(**{use.place: code})
