package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashMap;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

class SettingsTest {
    private static Settings from(String... pairs) {
        return new Settings(explicit(pairs));
    }

    private static Settings.Explicit explicit(String... pairs) {
        Settings.Explicit given = new Settings.Explicit();
        given.environment = new HashMap<>();
        for (int i = 0; i < pairs.length; i += 2) {
            given.environment.put(pairs[i], pairs[i + 1]);
        }
        return given;
    }

    @Test
    void theEndpointOrderIsCaseInsensitive() {
        assertEquals(EndpointOrder.LISTED, from("BATON_ENDPOINT_ORDER", "Listed").endpointOrder);
    }

    @ParameterizedTest
    @CsvSource({"ENDPIONT,ENDPOINTS", "UESR,USER", "ENDPOINT_ORDER,", "PORT,", "SERVICE_HOST,", "CERT_FILE,"})
    void onlyAMisspelledVariableGetsAWarningAndOnlyOnce(String typed, String meant) {
        String expected = "ignoring the unrecognized variable BATON_" + typed + ". Did you mean BATON_" + meant + "?";
        assertEquals(
                meant == null ? "" : expected,
                Variables.typoWarning("BATON_" + typed).orElse(""));
        assertTrue(Variables.typoWarning("BATON_" + typed).isEmpty());
    }

    @Test
    void theStopMarginIsAtMostHalfOfTheTtl() {
        assertEquals(Clock.millis(5000), from("BATON_STOP_MARGIN", "5s").stopMargin);
        assertThrows(InvalidException.class, () -> from("BATON_STOP_MARGIN", "5001ms"));
    }

    @Test
    void argumentsPrecedeBatonThenBatonctlThenEtcdctlVariables() {
        Settings.Explicit given =
                explicit("BATON_ENDPOINTS", "a:1", "BATONCTL_ENDPOINTS", "b:1", "ETCDCTL_ENDPOINTS", "c:1");
        assertEquals("a", new Settings(given).endpoints.get(0).host());
        given.environment.put("BATON_ENDPOINTS", "");
        assertEquals("b", new Settings(given).endpoints.get(0).host());
        given.environment.remove("BATONCTL_ENDPOINTS");
        assertEquals("c", new Settings(given).endpoints.get(0).host());
        given.endpoints = List.of("d:1");
        assertEquals("d", new Settings(given).endpoints.get(0).host());
    }

    @Test
    void endpointsWithoutASchemeUseTlsIfItIsConfigured() {
        Settings settings = from("BATON_ENDPOINTS", " a:1 , [::1]:2,http://c:3/,", "BATON_CACERT", "unread.pem");
        assertEquals("[https://a:1, https://[::1]:2, http://c:3]", settings.endpoints.toString());
    }

    @Test
    void theDefaultPortIsThatOfBatonctl() {
        Settings settings = from("BATONCTL_ENDPOINTS", "a,https://b/,[::1]");
        assertEquals("[http://a:2379, https://b:2379, http://[::1]:2379]", settings.endpoints.toString());
    }

    @Test
    void durationsHaveGoSyntax() {
        assertEquals(Clock.millis(90_500), from("BATON_TTL", "1m30.5s").ttl);
    }

    @Test
    void theCloseTimeoutMayBeZero() {
        assertEquals(0, from("BATON_CLOSE_TIMEOUT", "0").closeTimeout);
        assertEquals(0, from("BATON_CLOSE_TIMEOUT", "0s").closeTimeout);
    }

    @Test
    void aSeparatePasswordMakesTheWholeUserVariableTheName() {
        assertEquals("b:c", from("BATON_USER", "a:b:c").password);
        assertEquals("a:b", from("BATON_USER", "a:b", "BATON_PASSWORD", "c").user);
    }

    @ParameterizedTest
    @CsvSource({
        "BATON_ENDPOINT_ORDER, sorted, expected random or listed",
        "BATON_ENDPOINTS, h:abc, the port must be a number",
        "BATON_ENDPOINTS, h:, the port must be a number",
        "BATON_ENDPOINTS, h:70000, the port must be a number",
        "BATON_ENDPOINTS, ftp://h:1, expected host:port",
        "BATON_ENDPOINTS, ',', at least one",
        "BATON_TTL, 10, BATON_TTL",
        "ETCDCTL_COMMAND_TIMEOUT, -1s, ETCDCTL_COMMAND_TIMEOUT",
        "BATON_INSECURE_SKIP_TLS_VERIFY, yes, expected true or false",
        "BATON_CERT, a.pem, BATON_KEY",
        "BATON_USER, alice, has no password"
    })
    void aBadSettingNamesItsRule(String variable, String value, String expected) {
        String message = assertThrows(InvalidException.class, () -> from(variable, value))
                .getMessage();
        assertTrue(message.contains(expected), message);
    }

    @Test
    void errorsOmitSecrets() {
        for (String variable : List.of("BATON_ENDPOINTS", "BATON_AUTH_JWT_TOKEN")) {
            Exception error = assertThrows(InvalidException.class, () -> from(variable, "http://a:secret\n@h:1"));
            assertFalse(error.getMessage().contains("secret"), error.getMessage());
        }
    }
}
