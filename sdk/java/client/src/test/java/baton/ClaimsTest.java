package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Test;

class ClaimsTest {
    private final Claims claims = new Claims();

    private static Json report(long revision, long... tokens) {
        List<Json> jobs = Arrays.stream(tokens)
                .mapToObj(token -> Json.of("fencing_token", token))
                .toList();
        return Json.of("revision", revision).with("jobs", jobs);
    }

    @Test
    void anUnknownClaimIsAStrayOnceThePollsThatCouldExplainItHaveEnded() {
        long first = claims.beginPoll();
        assertEquals(0, claims.reconcile(report(9, 5, 6)).size());
        claims.add(5, loss -> {});
        claims.endPoll(first);
        claims.beginPoll();
        assertEquals(
                "[{\"fencing_token\":\"6\"}]", claims.reconcile(report(9, 5, 6)).toString());
    }

    @Test
    void aReportThatIsOlderThanAClaimDoesNotEndIt() {
        List<LostException> losses = new ArrayList<>();
        claims.add(5, losses::add);
        claims.reconcile(report(4));
        assertEquals(0, losses.size());
        claims.reconcile(report(5));
        assertEquals(1, losses.size());
    }
}
