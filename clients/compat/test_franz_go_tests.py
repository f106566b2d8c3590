"""franz-go's own tests, except those that need SCRAM.

In `TestGroupETL` and `TestTxnEtl`, chains of consumers join, leave and fail while no record may be lost, duplicated
or reordered. `TestShareGroupETL` does the same with share consumers that also release and reject. A test that
franz-go skips because an API is missing counts as a failure.
"""

import re

import pytest

from harness import install, proc, shares

pytestmark = pytest.mark.long
TESTS = {
    "groups": """GroupETL GroupSimple ConsumeRegex 848RegexBrokerResolves UnknownGroupOffsetFetchPinned Issue523
        Issue648 Issue810 Issue865 HookPollStart Pooling""",
    "transactions": "TxnEtl",
    "shares": "ShareGroupETL ShareGroupAckOnClose ShareGroupOffsetsAdmin",
    "others": """Ping Issue1034 Issue325 Issue337 DirectPartitionPurge Issue434 ConsumeTopicRetrieval
        ConsumeTopicRetrieval_Many AddRemovePartitions PauseIssue489 PauseIssueOct2023 LookbackMilli Issue769
        Client_Produce Client_ProduceLargeMessages PollWaitStateNoUnderflow ConsumeMaxDecompressBatchBytes""",
}
PROPERTIES = {"group.min.session.timeout.ms": 6000, "group.consumer.heartbeat.interval.ms": 1000,
              "group.consumer.min.heartbeat.interval.ms": 1000, **shares.PROPERTIES}


@pytest.mark.parametrize("area", TESTS)
def test_upstream(servers, area):
    names = [f"Test{name}" for name in TESTS[area].split()]
    env = {"KGO_SEEDS": servers.shared_broker(PROPERTIES).bootstrap, "KGO_TEST_RF": 1, "KGO_TEST_RECORDS": 50_000,
           "KGO_LOG_LEVEL": "none"}
    out = proc.run([install.franz_go_tests(), "-test.v", "-test.timeout=900s", f"-test.run=^({'|'.join(names)})$"],
                   timeout=930, env=env, expect=None)
    verdicts = {name: verdict for verdict, name in re.findall(r"^\s*--- (\w+): (\S+)", out, re.M)}
    problems = "\n".join(re.findall(r".*(?:_test\.go:|sendErr|panic|SKIP|FAIL).*", out)[-40:]) or out[-2000:]
    assert set(verdicts.values()) == {"PASS"} and verdicts.keys() >= set(names), problems
    assert out.rstrip().endswith("PASS"), problems
