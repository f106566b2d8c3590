package shop;

import static org.junit.jupiter.api.Assertions.*;

import chronik.junit.*;
import java.util.*;
import org.junit.jupiter.api.*;
import org.junit.jupiter.api.extension.RegisterExtension;

/** A static extension has one cluster for its class and the nested ones, and an instance's has one for each test. */
class ScopesTest {
    @RegisterExtension static final ChronikExtension forClass = new ChronikExtension("--nodes=1");
    @RegisterExtension final ChronikExtension forTest = new ChronikExtension("--nodes=1");
    static final Set<ChronikCluster> shared = new HashSet<>();
    static final Set<ChronikCluster> own = new HashSet<>();

    @RepeatedTest(2)
    void usesBoth() {
        shared.add(forClass.cluster());
        own.add(forTest.cluster());
    }

    @Nested
    class Inner {
        @Test
        void usesBothToo() {
            usesBoth();
        }
    }

    @AfterAll
    static void onlyTheSharedOneStillRuns(ChronikCluster cluster) {
        assertEquals(Set.of(cluster), shared);
        cluster.inject("disconnect");
        assertEquals(3, own.size());
        for (ChronikCluster ended : own) {
            assertThrows(IllegalStateException.class, () -> ended.inject("disconnect"));
            ended.close();
        }
    }
}
