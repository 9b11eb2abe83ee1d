package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Test;

class ClaimsTest {
    private final Claims claims = new Claims();

    private static Claims.Key key(long token) {
        return new Claims.Key("q", "job", token);
    }

    private static Json report(long revision, long... tokens) {
        List<Json> jobs =
                Arrays.stream(tokens).mapToObj(token -> key(token).toRequest()).toList();
        return Json.of("revision", revision).with("jobs", jobs);
    }

    @Test
    void anUnknownClaimIsAStrayOnceThePollsThatCouldExplainItHaveEnded() {
        long first = claims.beginPoll();
        assertEquals(0, claims.reconcile(report(9, 5, 6)).size());
        claims.add(key(5), loss -> {});
        claims.endPoll(first);
        claims.beginPoll();
        assertEquals(List.of(key(6)), claims.reconcile(report(9, 5, 6)));
    }

    @Test
    void aReportThatIsOlderThanAClaimDoesNotEndIt() {
        List<LostException> losses = new ArrayList<>();
        claims.add(key(5), losses::add);
        claims.reconcile(report(4));
        assertEquals(0, losses.size());
        claims.reconcile(report(5));
        assertEquals(1, losses.size());
    }
}
