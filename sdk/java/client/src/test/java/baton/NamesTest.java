package baton;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import java.util.Set;
import java.util.stream.Collectors;
import org.junit.jupiter.api.Test;

class NamesTest {
    @Test
    void distinctStringsBecomeDistinctValidSegments() {
        List<String> inputs = List.of("", "%", "/", "%2F", "a/b", "a/", "\0", "?", "\ud800", "\ud801", "%uD800");
        Set<String> names = inputs.stream().map(Names::escape).collect(Collectors.toSet());
        assertEquals(inputs.size(), names.size());
        names.forEach(name -> assertTrue(name.matches("[!-.0-~]+"), name));
    }
}
