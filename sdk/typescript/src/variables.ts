// The warning for a misspelled BATON_* variable. A port of cli-common/src/variables.rs.

const NAMES = `AUTH_JWT_TOKEN CACERT CERT CLOSE_TIMEOUT COMMAND_TIMEOUT DIAL_TIMEOUT ENDPOINTS ENDPOINT_ORDER
  INSECURE_SKIP_TLS_VERIFY INSECURE_TRANSPORT KEY LABEL PASSWORD SESSION_GRACE STOP_MARGIN TTL USER`.split(/\s+/);
const reported = new Set<string>();

/** Reports each misspelled variable, once in the life of the process. */
export function warnOfTypos(warn: (message: string) => void): void {
  for (const variable of Object.keys(process.env)) {
    const name = meant(variable);
    if (name === undefined || reported.has(variable)) continue;
    reported.add(variable);
    warn(`ignoring the unrecognized variable ${variable}. Did you mean BATON_${name}?`);
  }
}

/** Returns the name that `variable` misspells: by its case and one edit, or two in a long name. */
function meant(variable: string): string | undefined {
  const typed = variable.slice("BATON_".length);
  if (!variable.startsWith("BATON_") || NAMES.includes(typed)) return undefined;
  return NAMES.find((name) => isNear(typed.toUpperCase(), name, name.length < 8 ? 1 : 2));
}

function isNear(a: string, b: string, edits: number): boolean {
  if (!a || !b) return a.length + b.length <= edits;
  if (a[0] === b[0]) return isNear(a.slice(1), b.slice(1), edits);
  const skip = (i: number, j: number): boolean => isNear(a.slice(i), b.slice(j), edits - 1);
  const isSwap = a[1] === b[0] && b[1] === a[0];
  return edits > 0 && (skip(1, 0) || skip(0, 1) || skip(1, 1) || (isSwap && skip(2, 2)));
}
