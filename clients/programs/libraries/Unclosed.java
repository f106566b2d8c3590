import chronik.junit.ChronikCluster;

/** Uses a cluster without JUnit, and never closes it. */
public class Unclosed {
    public static void main(String[] args) {
        System.out.println("answer: " + ChronikCluster.start("--nodes=1").inject("disconnect"));
    }
}
