package baton;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.lang.System.Logger.Level;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateParsingException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLPeerUnverifiedException;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;

/** The TLS settings. Each new connection reads the files again, so certificates can be rotated. */
final class Tls {
    /** The type of a DNS name among the subject alternative names of a certificate. */
    private static final int DNS_NAME = 2;

    private final Path caCert;
    private final Path cert;
    private final Path key;
    private final boolean skipVerify;
    private final SSLContext custom;

    private volatile boolean hasLoaded;

    Tls(Path caCert, Path cert, Path key, boolean skipVerify, SSLContext custom) {
        if ((cert == null) != (key == null)) {
            throw new InvalidException("a client certificate needs its key: set both BATON_CERT and BATON_KEY");
        }
        this.caCert = caCert;
        this.cert = cert;
        this.key = key;
        this.skipVerify = skipVerify;
        this.custom = custom;
    }

    /** Returns whether endpoints without a scheme use TLS. */
    boolean isConfigured() {
        return caCert != null || cert != null || skipVerify || custom != null;
    }

    /**
     * Loads the settings and begins a handshake in memory. In a new JVM that takes about half a second of CPU time,
     * which a first acquisition would otherwise spend from its allowance.
     */
    void warmUp() {
        try {
            SSLEngine engine = context().createSSLEngine();
            engine.setUseClientMode(true);
            engine.wrap(
                    ByteBuffer.allocate(0),
                    ByteBuffer.allocate(engine.getSession().getPacketBufferSize()));
            if (!skipVerify) {
                // The first check of a host name parses all of the JDK's CA certificates, even
                // if they are not trusted. This puts them into the JDK's cache.
                TrustManagerFactory.getInstance("PKIX").init((KeyStore) null);
            }
        } catch (GeneralSecurityException | IOException | RuntimeException e) {
            Threads.LOG.log(Level.DEBUG, "cannot prepare TLS, so the first call tries again: " + e.getMessage());
        }
    }

    /** Reads the files. Once they have been valid, a failure is an IOException, because a file may be half-written. */
    SSLContext context() throws IOException {
        if (custom != null) {
            return custom;
        }
        try {
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(cert == null ? null : keyManagers(), trustManagers(), null);
            hasLoaded = true;
            return context;
        } catch (GeneralSecurityException | IOException e) {
            if (hasLoaded) {
                throw new SSLException(e.getMessage());
            }
            throw new InvalidException(e.getMessage());
        }
    }

    /** Begins TLS on a connected socket, and verifies the endpoint's name. */
    Socket handshake(SSLContext context, Socket plain, Endpoint endpoint) throws IOException {
        String host = endpoint.host();
        // The JDK's check rejects any name with an underscore, which container runtimes hand out.
        boolean checksName = host.contains("_");
        SSLSocket secure = (SSLSocket) context.getSocketFactory().createSocket(plain, host, endpoint.port(), true);
        SSLParameters parameters = secure.getSSLParameters();
        parameters.setEndpointIdentificationAlgorithm(checksName ? null : "HTTPS");
        parameters.setApplicationProtocols(new String[] {"http/1.1"});
        secure.setSSLParameters(parameters);
        secure.startHandshake();
        if (checksName && (custom != null || !skipVerify)) {
            checkName((X509Certificate) secure.getSession().getPeerCertificates()[0], host);
        }
        return secure;
    }

    private static void checkName(X509Certificate certificate, String host) throws SSLException {
        try {
            Collection<List<?>> names = certificate.getSubjectAlternativeNames();
            if (names == null
                    || names.stream()
                            .noneMatch(name -> name.get(0).equals(DNS_NAME) && covers((String) name.get(1), host))) {
                throw new SSLPeerUnverifiedException("no subject alternative DNS name matches " + host);
            }
        } catch (CertificateParsingException e) {
            throw new SSLException(e);
        }
    }

    /** Returns whether a DNS name of a certificate is valid for a host. A wildcard stands for the first label. */
    static boolean covers(String name, String host) {
        String relative = host.replaceFirst("\\.$", "");
        return name.equalsIgnoreCase(relative) || name.equalsIgnoreCase(relative.replaceFirst("^[^.]+\\.", "*."));
    }

    private KeyManager[] keyManagers() throws GeneralSecurityException, IOException {
        Certificate[] chain = read("cert", cert, Pem::certificates);
        String algorithm = chain[0].getPublicKey().getAlgorithm();
        char[] password = {};
        KeyStore store = emptyStore();
        store.setKeyEntry("client", read("key", key, pem -> Pem.privateKey(pem, algorithm)), password, chain);
        KeyManagerFactory factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, password);
        return factory.getKeyManagers();
    }

    private TrustManager[] trustManagers() throws GeneralSecurityException, IOException {
        if (skipVerify) {
            return new TrustManager[] {new TrustAll()};
        }
        KeyStore store = null;
        if (caCert != null) {
            store = emptyStore();
            for (Certificate authority : read("cacert", caCert, Pem::certificates)) {
                store.setCertificateEntry("ca" + store.size(), authority);
            }
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
        // The store is never written, and PKCS12 would spend time on key derivation.
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        return store;
    }

    private interface Parser<T> {
        T parse(byte[] pem) throws GeneralSecurityException;
    }

    private static <T> T read(String setting, Path file, Parser<T> parser) throws IOException {
        try (InputStream in = new FileInputStream(file.toFile())) {
            byte[] pem = in.readNBytes(64 << 20);
            if (in.read() != -1) {
                throw new IOException("the content exceeds the limit of 64 MiB: check that this is the intended file");
            }
            return parser.parse(pem);
        } catch (GeneralSecurityException | IOException e) {
            throw new IOException("invalid " + setting + " \"" + file + "\": " + e.getMessage());
        }
    }

    /** Accepts every certificate and host name. */
    private static final class TrustAll extends X509ExtendedTrustManager {
        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType, Socket socket) {}

        @Override
        public void checkServerTrusted(X509Certificate[] chain, String authType, SSLEngine engine) {}

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType) {}

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType, Socket socket) {}

        @Override
        public void checkClientTrusted(X509Certificate[] chain, String authType, SSLEngine engine) {}

        @Override
        public X509Certificate[] getAcceptedIssuers() {
            return new X509Certificate[0];
        }
    }
}
