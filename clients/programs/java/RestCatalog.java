import java.net.InetSocketAddress;
import java.util.HashMap;
import java.util.Map;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.RESTCatalogAdapter;
import org.apache.iceberg.rest.RESTCatalogServlet;
import org.eclipse.jetty.ee10.servlet.ServletContextHandler;
import org.eclipse.jetty.ee10.servlet.ServletHolder;
import org.eclipse.jetty.server.Server;

/**
 * Serves the REST catalog of Iceberg's own tests on the loopback; Iceberg's launcher would listen on every address.
 * Arguments: the port, and the catalog's properties as KEY=VALUE.
 */
public final class RestCatalog {
    public static void main(String[] args) throws Exception {
        Map<String, String> properties = new HashMap<>();
        for (int at = 1; at < args.length; at++) properties.put(args[at].split("=", 2)[0], args[at].split("=", 2)[1]);
        JdbcCatalog catalog = new JdbcCatalog();
        catalog.initialize("test", properties);
        ServletContextHandler context = new ServletContextHandler();
        context.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(catalog))), "/*");
        Server server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])));
        server.setHandler(context);
        server.start();
        System.out.println("listening");
        server.join();
    }
}
