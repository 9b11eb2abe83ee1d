// Names from arbitrary strings.

import * as validate from "./validate.js";

/** Matches the characters below U+0020, the separators and lone surrogates. */
const ESCAPED = /[^ -\u{10ffff}]|[%/:+]|\p{Surrogate}/gu;

/**
 * Builds a name from arbitrary strings, such as a URL. The name is the same in all of Baton's
 * clients. Different parts give independent names, whereas a holder of the lock `docs/intro` blocks
 * the lock `docs`.
 */
export function name(...parts: string[]): string {
  validate.listOf(validate.rule("a string", (part) => typeof part === "string"))(parts, "parts");
  const joined = parts.map((part) => part.replace(ESCAPED, percentEncode) || "%").join(":");
  return joined === "baton.recipes" ? "baton%2Erecipes" : joined.replace(/^-/, "%2D");
}

function percentEncode(character: string): string {
  const hex = character.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0");
  return hex.length > 2 ? `%u${hex}` : `%${hex}`;
}
