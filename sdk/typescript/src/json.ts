// JSON that changes no value silently.

import { randomUUID } from "node:crypto";

/** Wraps the literal of a large integer in a string, because `JSON` can neither read nor write one exactly. */
const PLACEHOLDER = randomUUID();
const PLACEHOLDERS = new RegExp(`"${PLACEHOLDER}([^"]*)"`, "g");
/** Follows a large integer that was a `number`, so that it is one again for a JavaScript worker. Other parsers skip it. */
const NUMBER_MARK = "\t";
const MAY_BE_UNSAFE = /\d{16}/;

/** Like `JSON.stringify`, but writes a `bigint` as a number, and throws for a value that would become `null` or `{}`. */
export function stringify(value: unknown): string | undefined {
  let literals = 0;
  const text = JSON.stringify(value, (_, item: unknown) => {
    if (typeof item === "number" && !Number.isFinite(item)) throw new Error(`JSON has no ${item}`);
    if (item instanceof Map || item instanceof Set) throw new Error("convert a Map to an object, and a Set to an array");
    if (typeof item !== "bigint" && (!Number.isInteger(item) || Number.isSafeInteger(item))) return item;
    literals++;
    return `${PLACEHOLDER}${String(item)}${typeof item === "number" ? "n" : ""}`;
  }) as string | undefined;
  return literals > 0 ? text?.replace(PLACEHOLDERS, (_, literal: string) => literal.replace("n", NUMBER_MARK)) : text;
}

/** Like `JSON.parse`, but returns a `bigint` for an integer beyond `Number.MAX_SAFE_INTEGER`. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!MAY_BE_UNSAFE.test(text)) return value;
  let isInString = false;
  // Matching a whole string could overflow the stack of the regular expression engine.
  const wrapped = text.replace(/\\.|"|-?\d[\d.eE+-]*\t?/g, (token) => {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}\t?$/.test(token)) return token;
    const number = Number(token);
    return Number.isSafeInteger(number) || token === `${number}${NUMBER_MARK}` ? token : `"${PLACEHOLDER}${token.trimEnd()}"`;
  });
  if (wrapped.length === text.length) return value;
  return JSON.parse(wrapped, (_, item: unknown) =>
    typeof item === "string" && item.startsWith(PLACEHOLDER) ? BigInt(item.slice(PLACEHOLDER.length)) : item,
  );
}
