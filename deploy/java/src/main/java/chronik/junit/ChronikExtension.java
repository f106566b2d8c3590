package chronik.junit;

import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * Gives tests a {@link ChronikCluster}, as a parameter or through {@link #cluster}.
 *
 * <p>On a class or in a static field, the class's tests share one cluster. On a method or in an instance field, each
 * test has its own.
 */
public final class ChronikExtension implements BeforeAllCallback, BeforeEachCallback, ParameterResolver {
    private final String[] options;
    private ChronikCluster cluster;
    /** The number of classes and tests that are running with this extension. */
    private int users;

    /** Creates an extension for three nodes. */
    public ChronikExtension() {
        this(new String[0]);
    }

    /** Creates an extension with options of {@code chronik dev}, such as {@code --nodes=1} or {@code --chaos}. */
    public ChronikExtension(String... options) {
        this.options = options.clone();
    }

    /** Returns the cluster. It starts on first use, so other extensions can ask for it in any order. */
    public synchronized ChronikCluster cluster() {
        if (cluster == null) {
            cluster = ChronikCluster.start(options);
        }
        return cluster;
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        retain(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        retain(context);
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == ChronikCluster.class;
    }

    @Override
    public ChronikCluster resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return cluster();
    }

    /** JUnit closes a store after all callbacks, so the cluster outlasts the clients that other extensions close. */
    private synchronized void retain(ExtensionContext context) {
        users++;
        context.getStore(ExtensionContext.Namespace.create(this)).put(Use.class, new Use());
    }

    private synchronized void release() {
        if (--users == 0 && cluster != null) {
            ChronikCluster unused = cluster;
            cluster = null;
            unused.close();
        }
    }

    /** JUnit looks for the first interface before 5.13, and for the second one since. */
    private final class Use implements ExtensionContext.Store.CloseableResource, AutoCloseable {
        @Override
        public void close() {
            release();
        }
    }
}
