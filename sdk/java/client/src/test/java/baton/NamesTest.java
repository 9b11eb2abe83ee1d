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

    @Test
    void namesAreTheSameAsInTheOtherLanguages() {
        assertEquals("page:https%3A%2F%2Fexample.com%2Fdocs", Names.of("page", "https://example.com/docs"));
        assertEquals("%:%25:a%3Ab:%2Breaders", Names.of("", "%", "a:b", "+readers"));
        assertEquals("%00%uD800\u00e9\ud83d\ude00", Names.of("\0\ud800\u00e9\ud83d\ude00"));
        assertEquals("baton%2Erecipes", Names.of("baton.recipes"));
    }

    @Test
    void escapeKeepsColonsAndPlusSigns() {
        assertEquals("a:+%2F", Names.escape("a:+/"));
    }
}
