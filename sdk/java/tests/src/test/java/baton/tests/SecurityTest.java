package baton.tests;

import static baton.tests.Support.post;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import baton.BatonException;
import baton.Client;
import baton.DeniedException;
import baton.Hold;
import baton.InvalidException;
import baton.UnavailableException;
import baton.junit.BatonServer;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Mutual TLS and authentication. The certificates come from openssl. */
class SecurityTest {
    @TempDir
    static Path directory;

    private static BatonServer server;

    @BeforeAll
    static void startServer() throws Exception {
        openssl("ecparam -name prime256v1 -genkey -out sec1.key");
        openssl("pkcs8 -topk8 -nocrypt -in sec1.key -out pkcs8.key");
        openssl("genrsa -traditional -out pkcs1.key 2048");
        openssl("genpkey -algorithm ed25519 -out ed25519.key");
        openssl("req -x509 -key pkcs1.key -subj /CN=ca -out ca.pem");
        openssl("req -x509 -key sec1.key -subj /CN=ca -out other-ca.pem");
        for (String name : List.of("sec1", "pkcs8", "pkcs1", "ed25519")) {
            openssl("req -x509 -CA ca.pem -CAkey pkcs1.key -subj /CN=leaf -addext subjectAltName=IP:127.0.0.1"
                    + " -addext basicConstraints=CA:FALSE -key " + name + ".key -out " + name + ".pem");
        }
        server = BatonServer.start(
                "--listen-client-urls=https://127.0.0.1:0",
                "--client-cert-auth",
                "--trusted-ca-file=" + file("ca.pem"),
                "--cert-file=" + file("pkcs8.pem"),
                "--key-file=" + file("pkcs8.key"));
    }

    @AfterAll
    static void stopServer() {
        server.close();
    }

    private static void openssl(String arguments) throws Exception {
        Process process = new ProcessBuilder(("openssl " + arguments).split(" "))
                .directory(directory.toFile())
                .redirectErrorStream(true)
                .start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, process.waitFor(), output);
    }

    private static Path file(String name) {
        return directory.resolve(name);
    }

    private static Client.Builder secure(String key) {
        return server.clientBuilder().caCert(file("ca.pem")).cert(file(key + ".pem"), file(key + ".key"));
    }

    private static void assertFails(Client.Builder builder, Class<? extends BatonException> type, String cause) {
        try (Client client = builder.timeout(Duration.ofSeconds(3)).build()) {
            String message = assertThrows(type, () -> client.kv().get("k")).getMessage();
            assertTrue(message.contains(cause), message);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"sec1", "pkcs8", "pkcs1", "ed25519"})
    void everyKeyFormatWorks(String key) {
        try (Client client = secure(key).build()) {
            assertTrue(client.lock(key).tryAcquire().isPresent());
        }
    }

    @Test
    void anUntrustedServerIsRefused() {
        assertFails(secure("sec1").caCert(file("other-ca.pem")), UnavailableException.class, "PKIX");
    }

    @Test
    void aCertificateForAnotherHostIsRefused() {
        String url = server.url().replace("127.0.0.1", "localhost");
        assertFails(secure("sec1").endpoints(url), UnavailableException.class, "matching localhost");
    }

    @Test
    void verificationCanBeSkipped() {
        try (Client client = secure("sec1")
                .caCert(file("other-ca.pem"))
                .insecureSkipTlsVerify(true)
                .build()) {
            assertEquals(Optional.empty(), client.kv().get("k"));
        }
    }

    @Test
    void aFileThatIsNotAKeyIsNamed() {
        assertFails(secure("sec1").cert(file("sec1.pem"), file("ca.pem")), InvalidException.class, "ca.pem");
    }

    @Test
    void aClientKeepsItsHoldWhenAuthenticationIsEnabledAndAWrongPasswordIsDenied() throws Exception {
        try (BatonServer plain = BatonServer.start("--bcrypt-cost=4");
                Client client = plain.clientBuilder().user("root", "secret").build();
                Hold hold = client.lock("a").acquire()) {
            post(plain, "/v3/auth/user/add", "{'name':'root','password':'secret'}");
            post(plain, "/v3/auth/role/add", "{'name':'root'}");
            post(plain, "/v3/auth/user/grant", "{'user':'root','role':'root'}");
            post(plain, "/v3/auth/enable", "{}");
            hold.put("k", "v");
            assertFails(plain.clientBuilder().user("root", "wrong"), DeniedException.class, "password");
            assertFails(plain.clientBuilder(), DeniedException.class, "");
        }
    }
}
