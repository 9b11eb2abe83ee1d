package baton

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// Name builds a name from arbitrary strings, such as a URL. The name is valid for every recipe, and
// is the same in all of Baton's clients. Different parts give independent names, whereas a holder
// of the lock "docs/intro" blocks the lock "docs".
func Name(parts ...string) string {
	escaped := make([]string, len(parts))
	for i, part := range parts {
		escaped[i] = escapePart(part)
	}
	name := strings.Join(escaped, ":")
	switch {
	case name == "baton.recipes":
		return "baton%2Erecipes"
	case strings.HasPrefix(name, "-"):
		return "%2D" + name[1:]
	}
	return name
}

func escapePart(part string) string {
	if part == "" {
		return "%"
	}
	var escaped strings.Builder
	for part != "" {
		r, size := utf8.DecodeRuneInString(part)
		if r < ' ' || strings.ContainsRune("%/:+", r) || r == utf8.RuneError && size == 1 {
			fmt.Fprintf(&escaped, "%%%02X", part[0])
		} else {
			escaped.WriteString(part[:size])
		}
		part = part[size:]
	}
	return escaped.String()
}
