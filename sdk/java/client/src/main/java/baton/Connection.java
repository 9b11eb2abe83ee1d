package baton;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.lang.System.Logger.Level;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProtocolException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;

/**
 * An HTTP/1.1 connection.
 *
 * <p>The JDK's HttpClient cannot choose among the addresses of a name, and its request timeout does not cover the
 * response body. This class uses a blocking channel, so {@link #close} or an interrupt ends any operation at once.
 */
final class Connection {
    private static final int MAX_HEADER_BYTES = 64 << 10;
    private static final int MAX_MESSAGE_BYTES = 256 << 20;
    private static final Pattern STATUS_LINE = Pattern.compile("HTTP/1\\.([01]) (\\d{3})( .*)?");

    /** The Baton-Leader header of the latest response, or null. */
    String leader;

    private final Endpoint endpoint;
    private final SocketChannel channel;
    private InputStream in;
    private OutputStream out;

    private boolean keepAlive;
    private boolean chunked;
    private boolean inChunk;
    /** Unread bytes of the body or the chunk, or -1 if the body ends with the connection. */
    private long remaining;

    private boolean complete;

    Connection(Endpoint endpoint) throws IOException {
        this.endpoint = endpoint;
        channel = SocketChannel.open();
    }

    boolean isConnected() {
        return out != null;
    }

    /** Connects to one of the host's addresses. */
    void connect(InetAddress address, Tls tls) throws IOException {
        Socket socket = channel.socket();
        socket.setTcpNoDelay(true);
        SSLContext context = endpoint.tls() ? tls.context() : null;
        socket.connect(new InetSocketAddress(address, endpoint.port()));
        if (context != null) {
            socket = tls.handshake(context, socket, endpoint);
        }
        in = new BufferedInputStream(socket.getInputStream());
        out = socket.getOutputStream();
    }

    /** Sends a request and returns the status of the response. Each of {@code headers} ends with CRLF. */
    int post(String path, String headers, byte[] body) throws IOException {
        complete = false;
        String head = "POST " + path + " HTTP/1.1\r\nHost: " + endpoint.authority()
                + "\r\nContent-Type: application/json\r\nContent-Length: " + body.length + "\r\n" + headers + "\r\n";
        byte[] request = Arrays.copyOf(head.getBytes(StandardCharsets.US_ASCII), head.length() + body.length);
        System.arraycopy(body, 0, request, head.length(), body.length);
        try {
            out.write(request);
        } catch (IOException e) {
            // A server that refuses a large body responds and closes the connection without reading the rest.
            int refusal = readHead();
            keepAlive = false;
            return refusal;
        }
        int status = readHead();
        while (status < 200) {
            status = readHead();
        }
        return status;
    }

    private int readHead() throws IOException {
        Matcher status = STATUS_LINE.matcher(headerLine());
        if (!status.matches()) {
            throw new ProtocolException("the response is not HTTP/1.1; check the port, and http:// or https://");
        }
        keepAlive = status.group(1).equals("1");
        chunked = false;
        inChunk = false;
        remaining = -1;
        leader = null;
        for (String line = headerLine(); !line.isEmpty(); line = headerLine()) {
            int colon = line.indexOf(':');
            String value = line.substring(colon + 1).strip().toLowerCase(Locale.ROOT);
            switch (line.substring(0, Math.max(colon, 0)).toLowerCase(Locale.ROOT)) {
                case "content-length" -> remaining = length(value, 10);
                case "transfer-encoding" -> chunked = value.endsWith("chunked");
                case "connection" -> keepAlive &= !value.contains("close");
                case "baton-leader" -> leader = value;
                default -> {}
            }
        }
        if (chunked) {
            remaining = 0;
        }
        keepAlive &= remaining >= 0;
        return Integer.parseInt(status.group(2));
    }

    /** Returns the rest of the body. */
    String readBody() throws IOException {
        if (chunked || remaining < 0 || remaining > MAX_MESSAGE_BYTES) {
            return readUntil(-1);
        }
        byte[] body = in.readNBytes((int) remaining);
        remaining -= body.length;
        // Completes the response, or throws if the body is truncated.
        bodyByte();
        return new String(body, StandardCharsets.UTF_8);
    }

    /** Returns the next line of the body that is not blank. */
    String readLine() throws IOException {
        String line = "";
        while (line.isBlank()) {
            if (complete) {
                throw new EOFException("the stream has ended");
            }
            line = readUntil('\n');
        }
        return line;
    }

    private String readUntil(int delimiter) throws IOException {
        ByteArrayOutputStream message = new ByteArrayOutputStream();
        for (int b = bodyByte(); b >= 0 && b != delimiter; b = bodyByte()) {
            if (message.size() == MAX_MESSAGE_BYTES) {
                throw new ProtocolException("the response is larger than 256 MiB");
            }
            message.write(b);
        }
        return message.toString(StandardCharsets.UTF_8);
    }

    private int bodyByte() throws IOException {
        if (remaining == 0 && chunked) {
            nextChunk();
        }
        int b = remaining == 0 ? -1 : in.read();
        if (remaining > 0) {
            if (b < 0) {
                throw new EOFException("the connection closed in the middle of the response");
            }
            remaining--;
        }
        complete = b < 0;
        return b;
    }

    private void nextChunk() throws IOException {
        if (inChunk && !headerLine().isEmpty()) {
            throw new ProtocolException("a chunk of the response is longer than its size");
        }
        inChunk = true;
        remaining = length(headerLine().split(";", 2)[0].strip(), 16);
        if (remaining == 0) {
            String trailer;
            do {
                trailer = headerLine();
            } while (!trailer.isEmpty());
        }
    }

    private String headerLine() throws IOException {
        StringBuilder line = new StringBuilder();
        for (int b = in.read(); b != '\n'; b = in.read()) {
            if (b < 0) {
                throw new EOFException("the connection closed before the response was complete");
            } else if (line.length() == MAX_HEADER_BYTES) {
                throw new ProtocolException("a header of the response is longer than 64 KiB");
            }
            line.append((char) b);
        }
        return line.toString().stripTrailing();
    }

    private static long length(String digits, int radix) throws ProtocolException {
        try {
            return Integer.toUnsignedLong(Integer.parseUnsignedInt(digits, radix));
        } catch (NumberFormatException e) {
            throw new ProtocolException("the response has an invalid length");
        }
    }

    boolean isReusable() {
        return complete && keepAlive && channel.isOpen();
    }

    /** Returns whether the peer has closed this idle connection. Unexpected data, such as a TLS alert, counts too. */
    boolean isStale() {
        try {
            channel.configureBlocking(false);
            int read = channel.read(ByteBuffer.allocate(1));
            channel.configureBlocking(true);
            return read != 0;
        } catch (IOException e) {
            return true;
        }
    }

    /** Closes the channel without a TLS goodbye, which could block. */
    void close() {
        try {
            channel.close();
        } catch (IOException e) {
            Threads.LOG.log(Level.DEBUG, "cannot close the connection to " + endpoint, e);
        }
    }
}
