package baton

import (
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
)

// This file is a port of cli-common/src/variables.rs.

var (
	variableNames = strings.Fields(`AUTH_JWT_TOKEN CACERT CERT CLOSE_TIMEOUT COMMAND_TIMEOUT DIAL_TIMEOUT
		ENDPOINTS ENDPOINT_ORDER INSECURE_SKIP_TLS_VERIFY INSECURE_TRANSPORT KEY LABEL PASSWORD
		SESSION_GRACE STOP_MARGIN TTL USER`)
	reportedVariables sync.Map
)

// warnOfTypos logs each misspelled BATON_* variable, once in the life of the process.
func warnOfTypos(log *slog.Logger) {
	for _, assignment := range os.Environ() {
		variable, _, _ := strings.Cut(assignment, "=")
		if name := meantVariable(variable); name != "" {
			if _, isReported := reportedVariables.LoadOrStore(variable, true); !isReported {
				log.Warn("baton: ignoring the unrecognized variable " + variable + ". Did you mean BATON_" + name + "?")
			}
		}
	}
}

// meantVariable returns the name that variable misspells, if any: by its case and one edit, or two
// in a long name.
func meantVariable(variable string) string {
	typed, hasPrefix := strings.CutPrefix(variable, "BATON_")
	if !hasPrefix || slices.Contains(variableNames, typed) {
		return ""
	}
	for _, name := range variableNames {
		edits := 2
		if len(name) < 8 {
			edits = 1
		}
		if isNear(strings.ToUpper(typed), name, edits) {
			return name
		}
	}
	return ""
}

func isNear(a, b string, edits int) bool {
	if a == "" || b == "" {
		return len(a)+len(b) <= edits
	}
	if a[0] == b[0] {
		return isNear(a[1:], b[1:], edits)
	}
	skip := func(i, j int) bool { return isNear(a[i:], b[j:], edits-1) }
	isSwap := strings.HasPrefix(a[1:], b[:1]) && strings.HasPrefix(b[1:], a[:1])
	return edits > 0 && (skip(1, 0) || skip(0, 1) || skip(1, 1) || isSwap && skip(2, 2))
}
