import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Base64;
import java.util.Iterator;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The server's calls over HTTP. As Java comes without JSON, requests and answers are texts. */
record Calls(String member) {
    private static final HttpClient CLIENT = HttpClient.newHttpClient();

    /** What is held, until this is closed. */
    record Held(Stream<String> answers, String answer) implements AutoCloseable {
        String token() {
            return field("fencing_token", answer);
        }

        /** The condition that it is still held. */
        String still() {
            return "{\"key\": \"%s\", \"target\": \"CREATE\", \"create_revision\": %s}".formatted(field("key", answer), token());
        }

        @Override
        public void close() {
            answers.close();
        }
    }

    /** A value, or null, and the condition that it is still the same. */
    record Found(String value, String unchanged) {
        long number() {
            return value == null ? 0 : Long.parseLong(value);
        }
    }

    Held hold(String wanted) throws Exception {
        Stream<String> answers = ask("/v1/hold", wanted);
        Iterator<String> each = answers.iterator();
        String answer = each.next();
        while (!answer.contains("\"held\"")) {
            answer = each.next();
        }
        return new Held(answers, answer);
    }

    Found read(String key) throws Exception {
        String get = "{\"success\": [{\"request_range\": {\"key\": \"%s\"}}]}".formatted(base64(key));
        String found = last("/v3/kv/txn", get);
        boolean isThere = found.contains("\"kvs\"");
        String unchanged = "{\"key\": \"%s\", \"target\": \"MOD\", \"mod_revision\": %s}"
            .formatted(base64(key), isThere ? field("mod_revision", found) : "0");
        return new Found(isThere ? new String(Base64.getDecoder().decode(field("value", found))) : null, unchanged);
    }

    /** Writes all values if the condition is true, and says whether it was. */
    boolean write(Map<String, ?> values, String condition) throws Exception {
        String puts = values.entrySet().stream()
            .map(it -> "{\"request_put\": {\"key\": \"%s\", \"value\": \"%s\"}}".formatted(base64(it.getKey()), base64(it.getValue())))
            .collect(Collectors.joining(", "));
        String done = last("/v3/kv/txn", "{\"compare\": [%s], \"success\": [%s]}".formatted(condition, puts));
        return done.contains("\"succeeded\":true");
    }

    /** The last answer. */
    String last(String call, String request) throws Exception {
        return ask(call, request).reduce("", (before, answer) -> answer.isBlank() ? before : answer);
    }

    /** All answers. */
    Stream<String> ask(String call, String request) throws Exception {
        URI url = URI.create("http://" + member + call);
        HttpRequest post = HttpRequest.newBuilder(url).POST(BodyPublishers.ofString(request)).build();
        HttpResponse<Stream<String>> response = CLIENT.send(post, BodyHandlers.ofLines());
        if (response.statusCode() != 200) {
            throw new IllegalStateException(response.body().findFirst().orElse(call));
        }
        return response.body();
    }

    /** The first field with this name. */
    static String field(String name, String answer) {
        Matcher matcher = Pattern.compile("\"" + name + "\":\"([^\"]*)\"").matcher(answer);
        if (!matcher.find()) {
            throw new IllegalStateException("no " + name + " in " + answer);
        }
        return matcher.group(1);
    }

    private static String base64(Object value) {
        return Base64.getEncoder().encodeToString(value.toString().getBytes());
    }
}
