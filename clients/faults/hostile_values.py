"""Extreme numbers, names and settings. The keys, their types and their ranges come from the binary under test."""

import collections
import math
import re
import threading

from faults.request_generator import PATTERNS
from harness.tools import chronik

PREFIX = "m-"
# Records, schemas and settings share these few names, so that a setting which names a field meets that field.
FIELDS = ["a", "a", "a", "b", "after", "value"]
ODD_CHARACTERS = ["x", "x", ".", "_", "é", "\U0001f600", "\0", "\n", '"', "\\", "/", "%", ":", ",", "*", " "]
DURATIONS = ["PT0S", "PT0.000000001S", "PT1S", "P36500D", f"PT{2**63 - 1}S", f"P{2**63 // 86_400_000}D", "-PT1S"]
DOUBLES = ["NaN", "Infinity", "-Infinity", "1.7976931348623157e308"]
BITS = {"short": 16, "int": 32, "long": 64}

Key = collections.namedtuple("Key", "name type default valid neighbours")


def amount(rng, most):
    """A count from 1 to `most`: of any magnitude, or the most, or just below a round number, where limits are."""
    if rng.random() < 0.2:
        return most
    if rng.random() < 0.4:
        rounds = [base * 10**power for base in (1, 2, 5) for power in range(9)] + [2**power for power in range(31)]
        return max(1, rng.choice([number for number in rounds if number <= most]) - rng.choice([0, 1, 2, 8]))
    return round(math.exp(rng.uniform(0, math.log(most))))


def integer(rng, bits=64):
    top = 2**(bits - 1) - 1
    return rng.choice([0, 1, -1, top, top - 1, -top - 1, amount(rng, top)])


def text(rng, bytes_max, characters=ODD_CHARACTERS):
    character = rng.choice(characters)
    return character * max(1, amount(rng, bytes_max) // len(character.encode()))


def pattern(rng):
    """A regular expression, which often matches the user's topics."""
    inner = rng.choice([".*", ".*[0-4]", ".*[5-9]", rng.choice(PATTERNS)])
    before, after = rng.choice([("(", ")"), ("(?:", ")*"), ("(", "|x)"), ("(", "){1,2}"), ("", "|.*y"), ("", ".?")])
    count = amount(rng, 2000) * rng.randrange(2)
    return (PREFIX + before * count + inner + after * count).encode()[:32_767].decode(errors="ignore")


def read_keys():
    """Returns the keys of topics and those of groups."""
    rows = collections.defaultdict(list)
    for section in chronik("config", "reference").split("\n## ")[1:]:
        for line in re.findall(r"^\| `.*", section, re.M):
            rows[section.split()[0]].append([cell.strip() for cell in line.replace("`", "").split("|")[1:5]])
    # A broker's `group.share.max.X` bounds a group's `share.X`.
    bounds = collections.defaultdict(list)
    for name, _, default, _ in rows["Broker"]:
        bounds[re.sub(r"^group\.(\w+)\.(min|max)\.(num\.)?", r"\1.", name)].append(default)
    return [[Key(*row, bounds[row[0]]) for row in rows[scope]] for scope in ("Topic", "Group")]


def choices(key):
    return key.valid.removeprefix("list of ").split(", ") if key.type in ("string", "list") and key.valid else []


def _ends(key):
    return [int(number) for number in re.findall(r"-?\d+", " ".join([key.valid, *key.neighbours]))]


def _number(rng, key):
    ends = _ends(key)
    if key.type == "double":
        return rng.choice([*ends, *ends, *(math.nextafter(end, 0.5) for end in ends), "-0.0"])
    top = 2**(BITS[key.type] - 1) - 1
    if " to " not in key.valid and not key.neighbours:
        ends += [top, top - 1] + [0, 1, -top - 1] * (not key.valid)
    return rng.choice(ends) if rng.random() < 0.75 else amount(rng, max(*ends, 1))


def unfit_values(rng, key):
    """Returns the values that the key's range or type should not allow, in random order."""
    if key.type in BITS:
        top = 2**(BITS[key.type] - 1)
        values = [top, -top, min(_ends(key), default=0) - 1, max(_ends(key), default=top - 2) + 1]
        values = values if " to " in key.valid or key.neighbours else values[:3]
    else:
        values = DOUBLES if key.type == "double" else [",", text(rng, 32_767)]
    return rng.sample(values, len(values))


def _word(rng, key, names):
    if "partition:broker" in key.valid:
        return rng.choice(["*", f"{rng.randrange(3)}:{rng.randint(1, 3)}", f"{amount(rng, 2**31 - 1)}:{2**31 - 1}"])
    if key.name == "chronik.table.columns":
        depth = amount(rng, 3000) - 1
        return f"{rng.choice(FIELDS)} {'struct<a: ' * depth}{rng.choice(['long', 'string'])}{'>' * depth}"
    if choices(key):
        return rng.choice(choices(key)).replace("PnDTnHnMn.nS", rng.choice(DURATIONS))
    path = ".".join(rng.choices(FIELDS, k=rng.choice([1, 2, 2, 3, amount(rng, 10_000)])))
    if key.type == "list" and rng.random() < 0.8:
        return path
    return rng.choice([path, text(rng, 32_767), key.default, *rng.choices(names, k=3)])


def value(rng, key, names):
    """Draws an extreme value that the key should allow. `names` are those of the user's topics and subjects."""
    if key.type == "boolean":
        return rng.choice(["true", "true", "false"])
    if key.type in ("double", *BITS):
        return str(_number(rng, key))
    count = rng.choice([1, 1, 2, 3, amount(rng, 1000)]) if key.type == "list" else 1
    words = dict.fromkeys(_word(rng, key, names) for _ in range(count))
    return ",".join(words).encode()[:32_767].decode(errors="ignore")


def family(name):
    return name.removeprefix("chronik.").split(".")[0]


class Deck:
    """Deals every key once before it deals any again."""

    def __init__(self, keys):
        self.keys, self.undealt, self.rounds, self.lock = keys, [], 0, threading.Lock()

    @property
    def has_dealt_all(self):
        return self.rounds > 1 or (self.rounds == 1 and not self.undealt)

    def deal(self, rng):
        with self.lock:
            if not self.undealt:
                self.undealt, self.rounds = rng.sample(self.keys, len(self.keys)), self.rounds + 1
            return self.undealt.pop()

    def hand(self, rng, count):
        """Deals keys, and adds some of the first one's family, since such keys act together."""
        dealt = [self.deal(rng) for _ in range(count)]
        return dealt + [key for key in self.keys
                        if family(key.name) == family(dealt[0].name) and key not in dealt and rng.random() < 0.3]

    def switches(self, key):
        """Returns the settings without which the key is idle: `x.y.level` needs the key of `x` that can be `y`."""
        return {other.name: word for other in self.keys if family(other.name) == family(key.name) and other != key
                for word in key.name.split(".")[1:-1] if word in choices(other)}
