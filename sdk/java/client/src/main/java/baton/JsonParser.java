package baton;

import java.math.BigDecimal;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** Parses responses. The client has its own parser so that it cannot clash with an application's JSON library. */
final class JsonParser {
    static final int MAX_DEPTH = 64;

    private static final Pattern NUMBER = Pattern.compile("-?(0|[1-9]\\d*)(\\.\\d+)?([eE][+-]?\\d{1,4})?");

    private final String text;
    private int position;

    private JsonParser(String text) {
        this.text = text;
    }

    static Json parse(String text) throws ProtocolException {
        if (parseValue(text) instanceof Json object) {
            return object;
        }
        throw new JsonParser(text).error();
    }

    /** Returns a Json, a List, a String, a BigDecimal, a Boolean or null. */
    static Object parseValue(String text) throws ProtocolException {
        JsonParser parser = new JsonParser(text);
        Object value = parser.value(0);
        parser.skipSpace();
        if (parser.position != text.length()) {
            throw parser.error();
        }
        return value;
    }

    private Object value(int depth) throws ProtocolException {
        if (depth > MAX_DEPTH) {
            throw error();
        } else if (accept("{")) {
            return object(depth + 1);
        } else if (accept("[")) {
            return array(depth + 1);
        } else if (accept("\"")) {
            return string();
        } else if (accept("true")) {
            return true;
        } else if (accept("false")) {
            return false;
        } else if (accept("null")) {
            return null;
        }
        Matcher number = NUMBER.matcher(text).region(position, text.length());
        if (!number.lookingAt()) {
            throw error();
        }
        position = number.end();
        return new BigDecimal(number.group());
    }

    private Json object(int depth) throws ProtocolException {
        Json object = new Json();
        if (!accept("}")) {
            do {
                expect("\"");
                String name = string();
                expect(":");
                object.put(name, value(depth));
            } while (accept(","));
            expect("}");
        }
        return object;
    }

    private List<Object> array(int depth) throws ProtocolException {
        List<Object> items = new ArrayList<>();
        if (!accept("]")) {
            do {
                items.add(value(depth));
            } while (accept(","));
            expect("]");
        }
        return items;
    }

    private String string() throws ProtocolException {
        StringBuilder out = new StringBuilder();
        for (char c = next(); c != '"'; c = next()) {
            out.append(c == '\\' ? escaped() : c);
        }
        return out.toString();
    }

    private char escaped() throws ProtocolException {
        char c = next();
        int simple = "\"\\/bfnrt".indexOf(c);
        if (simple >= 0) {
            return "\"\\/\b\f\n\r\t".charAt(simple);
        } else if (c != 'u') {
            throw error();
        }
        int code = 0;
        for (int i = 0; i < 4; i++) {
            char digit = next();
            if (!HexFormat.isHexDigit(digit)) {
                throw error();
            }
            code = code * 16 + HexFormat.fromHexDigit(digit);
        }
        return (char) code;
    }

    private char next() throws ProtocolException {
        if (position == text.length()) {
            throw error();
        }
        return text.charAt(position++);
    }

    private void skipSpace() {
        while (position < text.length() && " \t\r\n".indexOf(text.charAt(position)) >= 0) {
            position++;
        }
    }

    private boolean accept(String token) {
        skipSpace();
        boolean found = text.startsWith(token, position);
        if (found) {
            position += token.length();
        }
        return found;
    }

    private void expect(String token) throws ProtocolException {
        if (!accept(token)) {
            throw error();
        }
    }

    private ProtocolException error() {
        return new ProtocolException("the response is not a JSON object (offset " + position + ")");
    }
}
