"""Chronik's Avro agrees with Apache Avro's Java library on random schemas and records. No broker runs.

Both get the same questions: `AvroJudge.java`, and the example `avro_answers` of the crate `chronik-schema`. The long
form asks until 10,000 pairs of valid schemas and 10,000 records are compared. The schemas that Java refuses on the
way must be refused too.
"""

import collections
import contextlib
import json

import pytest

from harness import install, proc
from harness.options import sized
from schemas.avro_schemas import Generator, TooDeep

pytestmark = pytest.mark.chronik_only

COUNT = sized(400, 10_000)


@pytest.fixture
def ask(tmp_path):
    """Returns a function that yields each question with Java's answer and ours."""
    libs = install.jars("avro")
    java = ["java", *install.LIGHT_JVM, "-cp", f"{install.java_classes('AvroJudge', libs)}:{libs}/*", "AvroJudge"]
    ours = [install.example("chronik-schema", "avro_answers")]

    def answers(command):
        proc.run([*command, tmp_path / "questions", tmp_path / "answers"])
        return [json.loads(line) for line in (tmp_path / "answers").read_bytes().splitlines()]

    def ask(questions):
        (tmp_path / "questions").write_text("".join(f"{json.dumps(question)}\n" for question in questions))
        return zip(questions, answers(java), answers(ours), strict=True)

    return ask


def assert_no_differences(differences):
    shortest = sorted(differences, key=lambda difference: len(str(difference[0])))[:3]
    shown = "\n".join(f"question: {question}\n  Java: {java}\n  ours: {ours}" for question, java, ours in shortest)
    if differences:
        pytest.fail(f"{len(differences)} answers differ:\n{shown}")


def test_texts_and_verdicts_are_javas(ask, rng):
    def question():
        generator = Generator(rng)
        schema = generator.schema()
        pair = rng.sample([schema, generator.changed(schema)], 2)
        return {role: json.dumps(one, indent=rng.choice([None, 1])) for role, one in zip(["reader", "writer"], pair)}

    def essence(answer):
        return answer.get("reader"), answer.get("writer"), set(answer.get("kinds", [])), "error" in answer

    seen, differences = collections.Counter(), []
    while seen["pairs"] < COUNT:
        for asked, java, ours in ask([question() for _ in range(2 * COUNT)]):
            seen.update(["pairs", *(set(java["kinds"]) or ["compatible"])] if "kinds" in java else ["refused"])
            if essence(java) != essence(ours):
                differences.append((asked, java, ours))
    print(dict(seen))
    assert_no_differences(differences)
    assert min(seen[what] for what in ("compatible", "refused", "TYPE_MISMATCH", "MISSING_UNION_BRANCH")) > COUNT / 20


def test_records_decode_as_in_java_and_encode_again(ask, rng):
    def questions(count):
        while count:
            generator = Generator(rng)
            schema = generator.schema()
            # For this schema alone, serializers do not use Avro's encoding.
            if (schema.get("type") if isinstance(schema, dict) else schema) == "bytes":
                continue
            with contextlib.suppress(TooDeep):
                varied, plain = generator.payload(schema)
                yield {"writer": json.dumps(schema), "payload": varied.hex(), "plain": plain.hex()}
                count -= 1

    def value(answer):
        # By value, because Java 17 prints some doubles with a digit too many. Its maps have no order, and it drops
        # the sign of a float's -0.0, which our encoded bytes show.
        decoded = json.loads(answer.get("decoded", '"refused"'), parse_float=lambda text: float(text) + 0.0)
        return json.dumps(decoded, sort_keys=True)

    compared, differences = 0, []
    while compared < COUNT:
        for asked, java, ours in ask(list(questions(COUNT * 3 // 2))):
            # Java prints nothing for a record that has only empty records in it.
            if java.get("decoded"):
                compared += 1
                if value(java) != value(ours) or ours.get("encoded") != asked["plain"]:
                    differences.append((asked, java, ours))
    print(f"{compared} records")
    assert_no_differences(differences)
