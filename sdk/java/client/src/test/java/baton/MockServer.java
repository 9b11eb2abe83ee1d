package baton;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.stream.Stream;

/** An HTTP server that responds with raw bytes, to produce what a real server does not. */
final class MockServer implements AutoCloseable {
    static final String CAPABILITIES = response(200, "{'version':'0.2.0','feature_level':22}");

    /** The requests that the script has received, which are all but the {@link #checks}. */
    final List<Request> requests = new CopyOnWriteArrayList<>();
    /** The requests for the capabilities. */
    final List<Request> checks = new CopyOnWriteArrayList<>();
    /** Responds to the checks, as the script does to other requests. */
    volatile Supplier<String> capabilities = () -> CAPABILITIES;

    private final ServerSocket listener;
    private final Function<Request, String> script;

    /** The names of the headers are in lower case. */
    record Request(String path, Map<String, String> headers, Json body, Socket connection) {}

    /** The script returns a raw response, or null to close the connection. */
    MockServer(Function<Request, String> script) throws IOException {
        this("127.0.0.1", 0, script);
    }

    MockServer(String host, int port, Function<Request, String> script) throws IOException {
        this.script = script;
        listener = new ServerSocket(port, 50, InetAddress.getByName(host));
        spawn(() -> {
            while (true) {
                Socket socket = listener.accept();
                spawn(() -> serve(socket));
            }
        });
    }

    static String response(int status, String body) {
        return "HTTP/1.1 " + status + " X\r\nContent-Length: " + body.length() + "\r\n\r\n" + body.replace('\'', '"');
    }

    static String error(String reason) {
        return response(400, "{'code':2,'message':'refused','reason':'" + reason + "'}");
    }

    /** Returns the response that confirms all IDs of a release. */
    static String released(Request request) {
        List<Json> released = request.body().list("ids", String.class).stream()
                .map(id -> Json.of("id", id))
                .toList();
        return response(200, Json.of("released", released).toString());
    }

    /** Returns the hold IDs in the requests to a session's RPC. */
    List<Long> ids(String rpc) {
        return requestsTo("/v1/session/" + rpc).stream()
                .map(Request::body)
                .flatMap(body -> body.has("ids")
                        ? body.list("ids", String.class).stream().map(Long::valueOf)
                        : Stream.of(body.number("id")))
                .toList();
    }

    /** Returns the start of a stream that stays open. */
    static String stream(String... results) {
        StringBuilder out = new StringBuilder("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n");
        for (String result : results) {
            String line = "{\"result\":" + result.replace('\'', '"') + "}\n";
            out.append(Integer.toHexString(line.length()))
                    .append("\r\n")
                    .append(line)
                    .append("\r\n");
        }
        return out.toString();
    }

    static Client.Builder clientOf(MockServer... servers) {
        return Client.builder()
                .environment(Map.of())
                .endpointOrder(EndpointOrder.LISTED)
                .endpoints(Stream.of(servers).map(MockServer::address).toArray(String[]::new));
    }

    String address() {
        return listener.getInetAddress().getHostAddress() + ":" + port();
    }

    int port() {
        return listener.getLocalPort();
    }

    List<Request> requestsTo(String path) {
        return requests.stream().filter(request -> request.path().equals(path)).toList();
    }

    private Void serve(Socket socket) throws IOException {
        try (socket) {
            BufferedReader in =
                    new BufferedReader(new InputStreamReader(socket.getInputStream(), StandardCharsets.UTF_8));
            for (String first = in.readLine(); first != null; first = in.readLine()) {
                Map<String, String> headers = new HashMap<>();
                for (String line = in.readLine(); !line.isEmpty(); line = in.readLine()) {
                    String[] parts = line.split(": ", 2);
                    headers.put(parts[0].toLowerCase(Locale.ROOT), parts[1]);
                }
                char[] body = new char[Integer.parseInt(headers.get("content-length"))];
                int filled = 0;
                while (filled < body.length) {
                    int count = in.read(body, filled, body.length - filled);
                    if (count < 0) {
                        return null;
                    }
                    filled += count;
                }
                Json message = JsonParser.parse(new String(body));
                Request request = new Request(first.split("[ ?]")[1], headers, message, socket);
                boolean isCheck = request.path().equals(Floor.CAPABILITIES_PATH);
                (isCheck ? checks : requests).add(request);
                String response = isCheck ? capabilities.get() : script.apply(request);
                if (response == null) {
                    break;
                }
                socket.getOutputStream().write(response.getBytes(StandardCharsets.UTF_8));
            }
            return null;
        }
    }

    private static void spawn(Callable<Void> task) {
        Thread thread = new Thread(new FutureTask<>(task));
        thread.setDaemon(true);
        thread.start();
    }

    @Override
    public void close() throws IOException {
        listener.close();
    }
}
