package seedlog.junit;

import java.nio.CharBuffer;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Reads the compact JSON that {@code seedlog} prints, so that the jar needs no library. Only a string, number or boolean has a text. */
record Json(String text, List<Json> items, Map<String, Json> fields) {
    private static final Json NULL = scalar(null);

    static Json parse(String document) {
        try {
            return read(CharBuffer.wrap(document));
        } catch (RuntimeException error) {
            throw new SeedlogException("cannot parse " + document, error);
        }
    }

    Json get(String name) {
        return fields.getOrDefault(name, NULL);
    }

    String text(String name) {
        return get(name).text;
    }

    long number(String name) {
        return Long.parseLong(text(name));
    }

    boolean is(String name) {
        return Boolean.parseBoolean(text(name));
    }

    private static Json read(CharBuffer input) {
        if (skip(input, '[')) {
            List<Json> items = new ArrayList<>();
            while (!skip(input, ']')) {
                items.add(read(input));
                skip(input, ',');
            }
            return new Json(null, items, Map.of());
        }
        if (skip(input, '{')) {
            Map<String, Json> fields = new HashMap<>();
            while (!skip(input, '}')) {
                String name = read(input).text;
                skip(input, ':');
                fields.put(name, read(input));
                skip(input, ',');
            }
            return new Json(null, List.of(), fields);
        }
        StringBuilder text = new StringBuilder();
        if (skip(input, '"')) {
            while (!skip(input, '"')) {
                text.append(skip(input, '\\') ? unescape(input) : input.get());
            }
            return scalar(text.toString());
        }
        do {
            text.append(input.get());
        } while (",]}".indexOf(input.charAt(0)) < 0);
        return "null".contentEquals(text) ? NULL : scalar(text.toString());
    }

    private static char unescape(CharBuffer input) {
        if (!skip(input, 'u')) {
            return "\"\\/\b\f\n\r\t".charAt("\"\\/bfnrt".indexOf(input.get()));
        }
        char[] digits = new char[4];
        input.get(digits);
        return (char) Integer.parseInt(new String(digits), 16);
    }

    private static boolean skip(CharBuffer input, char expected) {
        boolean found = input.charAt(0) == expected;
        if (found) {
            input.get();
        }
        return found;
    }

    private static Json scalar(String text) {
        return new Json(text, List.of(), Map.of());
    }
}
