"""Random Avro schemas, changes to them, and payloads, for the suite `avro`.

Names come from small sets, so that types meet again: as references, second definitions, aliases and branches.
"""

import copy
import struct

PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
NAMES = ["A", "B", "C", "D", "E", "F", "G", "H", "Order", "Line", "_9", "map"]
NAMESPACES = ["", "shop", "shop.eu"]
FIELDS = ["a", "b", "c", "d", "e", "type"]
SYMBOLS = ["W", "X", "Y", "Z"]
TEXTS = ["", "plain", 'q"\\/', "\n\t\x00\x1f\x7f", "é€\u2028", "🚢"]
# Java 17 prints some large numbers with more digits than later releases do, so there are none of those.
REALS = [0.0, -0.0, 1.0, 0.1, -2.5, 1e-3, 1e-4, 9999999.0, 1e7, 1e10, 1.25e-30]


class TooDeep(Exception):
    """No small value was found: the type is recursive, or not defined."""


class Reference(str):
    """The name of a type as it is written. `target` is the full name that it stands for."""


def full_name(schema, enclosing):
    namespace, dot, simple = schema["name"].rpartition(".")
    namespace = namespace if dot else schema.get("namespace", enclosing)
    return f"{namespace}.{simple}".lstrip("."), namespace


class Generator:
    """Makes one schema. `defined` maps each full name to the definition and its namespace.

    `open` has the records whose fields are being made.
    """

    def __init__(self, rng):
        self.rng, self.defined, self.open = rng, {}, []

    def maybe(self, chance):
        return self.rng.random() < chance

    def some(self, values, least=0):
        return self.rng.sample(values, self.rng.randint(least, min(len(values), 4)))

    def schema(self, namespace="", depth=0, in_union=False):
        kinds = ["record"] * 8 * (depth == 0) + ["primitive"] * 4 + ["enum", "fixed"]
        kinds += ["name"] * 2 * bool(self.defined)
        if depth < 4:
            kinds += ["record", "record", "array", "map"] + ["union"] * 3 * (not in_union)
        match self.rng.choice(kinds):
            case "primitive":
                name = self.rng.choice(PRIMITIVES)
                return self.decorated({"type": name}) if self.maybe(0.3) else name
            case "name":
                return self.reference(namespace, in_union)
            case "union":
                branches = [self.schema(namespace, depth + 1, True) for _ in range(self.rng.randint(1, 3))]
                return ["null", *branches] if self.maybe(0.4) and "null" not in branches else branches
            case "array":
                return self.decorated({"type": "array", "items": self.schema(namespace, depth + 1)})
            case "map":
                return self.decorated({"type": "map", "values": self.schema(namespace, depth + 1)})
            case kind:
                return self.named(kind, namespace, depth)

    def reference(self, namespace, in_union):
        full = self.rng.choice(list(self.defined))
        definition, home = self.defined[full]
        if self.maybe(0.1) and full not in self.open:
            return {**definition, "namespace": home}
        name = Reference(full.rpartition(".")[2] if home == namespace and self.maybe(0.5) else full)
        inside = str(name) if "." in name else f"{namespace}.{name}".lstrip(".")
        complete = [one for one in (inside, str(name)) if one in self.defined and one not in self.open]
        name.target = [*complete, inside][0]
        # A record that always contains itself has no values.
        return ["null", name] if not complete and not in_union else name

    def named(self, kind, enclosing, depth):
        for _ in range(5):
            schema = {"type": kind, "name": self.rng.choice(NAMES)}
            if self.maybe(0.3):
                schema["namespace"] = self.rng.choice(NAMESPACES)
            elif self.maybe(0.2):
                schema["name"] = f"{self.rng.choice(NAMESPACES)}.{schema['name']}"
            name, namespace = full_name(schema, enclosing)
            if name not in self.defined:
                break
        self.defined.setdefault(name, (schema, namespace))
        if self.maybe(0.2):
            schema["aliases"] = [self.rng.choice(["", "shop.", "."]) + alias for alias in self.some(NAMES)]
        if kind == "fixed":
            schema["size"] = self.rng.randrange(4)
        elif kind == "enum":
            schema["symbols"] = self.some(SYMBOLS, 1)
            if self.maybe(0.3):
                schema["default"] = self.rng.choice(schema["symbols"])
        else:
            self.open.append(name)
            schema["fields"] = [self.field(field, namespace, depth) for field in self.some(FIELDS, depth == 0)]
            self.open.pop()
        return self.decorated(schema)

    def field(self, name, namespace, depth):
        field = {"name": name, "type": self.schema(namespace, depth + 1)}
        if self.maybe(0.3):
            field["default"] = self.json(1) if self.maybe(0.05) else self.default(field["type"])
        if self.maybe(0.1):
            field["order"] = self.rng.choice(["ascending", "descending", "IGNORE"])
        if self.maybe(0.05):
            field["aliases"] = self.some(["x", "y", self.rng.choice(FIELDS)])
        return self.decorated(field)

    def default(self, schema):
        """Returns a value that usually fits. For a name it is a guess."""
        if isinstance(schema, list):
            return self.default(self.rng.choice(schema))
        kind = schema["type"] if isinstance(schema, dict) else schema
        if kind == "record":
            return {field["name"]: self.default(field["type"]) for field in schema["fields"]}
        if kind in ("array", "map") and isinstance(schema, dict):
            inner = self.default(schema.get("items") or schema["values"])
            return self.rng.choice([[], [inner]] if kind == "array" else [{}, {"z": inner, "a": inner}])
        reals = [*REALS, 7, round(self.rng.uniform(-1e4, 1e4), 3)]
        choices = {"null": [None], "boolean": [True], "int": [0, -2**31], "long": [1, 2**63 - 1], "float": reals,
                   "double": reals}
        return self.rng.choice(choices.get(kind, TEXTS))

    def json(self, depth=0):
        nested = [] if depth > 1 else [[self.json(depth + 1)], {"z": self.json(depth + 1), "é": 1}]
        return self.rng.choice([None, True, -3, 2**63 - 1, self.rng.choice(REALS), self.rng.choice(TEXTS), *nested])

    def decorated(self, schema):
        if self.maybe(0.15):
            schema["doc"] = self.rng.choice(TEXTS)
        if self.maybe(0.2):
            schema.update({key: self.json() for key in self.some(["zone", "area", "x.y", "logicalType"])})
        members = list(schema.items())
        self.rng.shuffle(members)
        schema.clear()
        schema.update(members)
        return schema

    def changed(self, schema):
        """Returns a copy with up to three changes, of the kinds that people make."""
        root = [copy.deepcopy(schema)]
        for _ in range(self.rng.randint(1, 3)):
            holder, key = self.rng.choice(list(places(root, 0)))
            holder[key] = self.change(holder[key])
        return root[0]

    def change(self, schema):
        rng, fresh = self.rng, Generator(self.rng)
        if isinstance(schema, list):
            return rng.choice([schema[1:] or schema, schema[::-1], [*schema, rng.choice(PRIMITIVES)], schema[-1]])
        if self.maybe(0.15):
            return rng.choice([["null", schema], fresh.schema(depth=3)])
        if isinstance(schema, str) or "name" not in schema:
            return rng.choice(PRIMITIVES)
        if self.maybe(0.25):
            aliases = {"aliases": [schema["name"]]} if self.maybe(0.5) else {}
            return {**schema, **rng.choice([{"name": rng.choice(NAMES)}, {"namespace": "other"}]), **aliases}
        if schema["type"] == "fixed":
            return {**schema, "size": rng.randrange(4)}
        if schema["type"] == "enum":
            return {**schema, "symbols": self.some(SYMBOLS, 1)}
        fields = rng.sample(schema["fields"], len(schema["fields"])) if self.maybe(0.3) else schema["fields"]
        renamed = [{**field, "name": f"new_{field['name']}", "aliases": [field["name"]]} for field in fields]
        return {**schema, "fields": rng.choice([fields[:-1], renamed, [*fields, fresh.field("added", "", 2)]])}

    def payload(self, schema, namespace="", depth=0):
        """Returns a random value in the binary encoding, twice: as any writer may write it, and as we do."""
        rng = self.rng
        if depth > 8:
            raise TooDeep
        if isinstance(schema, list):
            index = rng.randrange(len(schema))
            return joined([twice(varint(index)), self.payload(schema[index], namespace, depth + 1)])
        if isinstance(schema, Reference):
            if schema.target not in self.defined:
                raise TooDeep
            definition, home = self.defined[schema.target]
            return self.payload({**definition, "namespace": home}, home, depth + 1)
        match schema if isinstance(schema, str) else schema["type"]:
            case "record":
                home = full_name(schema, namespace)[1]
                return joined([self.payload(field["type"], home, depth + 1) for field in schema["fields"]])
            case "array":
                return self.blocks([self.payload(schema["items"], namespace, depth + 1) for _ in self.some(TEXTS)])
            case "map":
                keys = [twice(sized(key.encode())) for key in self.some(TEXTS)]
                return self.blocks([joined([key, self.payload(schema["values"], namespace, depth + 1)])
                                    for key in keys])
            case "enum":
                return twice(varint(rng.randrange(len(schema["symbols"]))))
            case "fixed":
                return twice(rng.randbytes(schema["size"]))
            case primitive:
                return twice(self.primitive(primitive))

    def primitive(self, kind):
        rng = self.rng
        match kind:
            case "int" | "long":
                limit = 2 ** rng.choice([6, 20, 31, 63 if kind == "long" else 31])
                return varint(rng.choice([-limit, limit - 1, rng.randrange(-limit, limit)]))
            case "float" | "double":
                special = rng.choice([*REALS, float("nan"), float("-inf")])
                real = special if self.maybe(0.5) else rng.uniform(-1, 1) * 10**rng.randint(-30, 30)
                return struct.pack("<f" if kind == "float" else "<d", real)
            case "bytes":
                return sized(rng.randbytes(rng.choice([0, 3, 70])))
            case "string":
                return sized(rng.choice(TEXTS).encode())
        return b"" if kind == "null" else bytes([rng.randrange(2)])

    def blocks(self, items):
        """Splits the items into two blocks, some of which give their size. We write one block without it."""
        cut, varied = self.rng.randint(0, len(items)), b""
        for block in filter(None, [items[:cut], items[cut:]]):
            content = joined(block)[0]
            varied += varint(-len(block)) + sized(content) if self.maybe(0.3) else varint(len(block)) + content
        return varied + b"\0", (varint(len(items)) if items else b"") + joined(items)[1] + b"\0"


def places(holder, key):
    """Yields the container and key of a type, and of every type inside it."""
    yield holder, key
    schema = holder[key]
    if isinstance(schema, list):
        inner = [(schema, index) for index in range(len(schema))]
    elif isinstance(schema, dict):
        inner = [(schema, name) for name in ("items", "values") if name in schema]
        inner += [(field, "type") for field in schema.get("fields", [])]
    else:
        inner = []
    for place in inner:
        yield from places(*place)


def varint(number):
    zigzag, out = (number << 1) ^ (number >> 63), bytearray()
    while zigzag > 0x7F:
        out.append(zigzag & 0x7F | 0x80)
        zigzag >>= 7
    return bytes([*out, zigzag])


def sized(content):
    return varint(len(content)) + content


def twice(content):
    return content, content


def joined(parts):
    return b"".join(part[0] for part in parts), b"".join(part[1] for part in parts)
