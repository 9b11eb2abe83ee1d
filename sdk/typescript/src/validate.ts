// Run-time checks of arguments, for callers that the compiler does not check.

import { inspect, types } from "node:util";

import { Invalid } from "./errors.js";
import { isOrdinary, isRecord } from "./json.js";

/** Throws `Invalid` unless `value` is acceptable for the argument or option `field`. */
export type Rule = (value: unknown, field: string) => void;

/** Builds a rule from a predicate and the phrase that completes "must be". */
export function rule(expected: string, accepts: (value: unknown) => boolean): Rule {
  return (value, field) => {
    if (!accepts(value)) throw new Invalid(`invalid ${field} ${show(value)}: must be ${expected}`);
  };
}

export function show(value: unknown): string {
  return typeof value === "string" ? JSON.stringify(value) : inspect(value, { depth: 0, breakLength: Infinity });
}

export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** A lone surrogate has no UTF-8 encoding. Replacing it would make different names equal. */
function isText(value: unknown): value is string {
  return typeof value === "string" && value.isWellFormed();
}

export const UINT32_MAX = 2 ** 32 - 1;

export const text = rule("a string without lone surrogates", isText);
export const nonEmpty = rule("a non-empty string without lone surrogates", (value) => isText(value) && value !== "");
export const content = rule(
  "a Uint8Array, or a string without lone surrogates",
  (value) => isText(value) || types.isUint8Array(value),
);
export const flag = rule("true or false", (value) => typeof value === "boolean");
export const callable = rule("a function", (value) => typeof value === "function");
export const signal = rule("an AbortSignal", (value) => value instanceof AbortSignal);
export const timeout = rule("a number of milliseconds, at least 0", (value) => typeof value === "number" && value >= 0);
export const priority = integer(0, 65535);
export const duration = millis(0, Number.MAX_SAFE_INTEGER);
export const attributes = rule(
  "a plain object whose values are strings",
  (value) => isRecord(value) && Object.entries(value).flat().every(isText),
);

/** Never shows the value. */
export const secret: Rule = (value, field) => {
  if (!isText(value)) throw new Invalid(`invalid ${field}: must be a string`);
};

export function integer(min: number, max = UINT32_MAX, unit = "an integer"): Rule {
  const accepts = (value: unknown): boolean => Number.isInteger(value) && Number(value) >= min && Number(value) <= max;
  return rule(`${unit} from ${min} to ${max}`, accepts);
}

export function millis(min: number, max = UINT32_MAX): Rule {
  return integer(min, max, "a whole number of milliseconds");
}

export function oneOf(...values: string[]): Rule {
  return rule(`one of ${values.map(show).join(", ")}`, (value) => values.includes(value as string));
}

export function listOf(item: Rule): Rule {
  return (value, field) => {
    rule("an array", Array.isArray)(value, field);
    for (const [index, element] of (value as unknown[]).entries()) item(element, `${field}[${index}]`);
  };
}

export function nullable(inner: Rule): Rule {
  return (value, field) => {
    if (value !== null) inner(value, field);
  };
}

/** Checks every option, and rejects unknown ones. An option that is `undefined` is unset. */
export function options<T extends object>(given: T, rules: Record<keyof T, Rule>): void {
  if (!isOrdinary(given)) {
    throw new Invalid(`invalid options: must be an object with any of ${Object.keys(rules).join(", ")}`);
  }
  for (const [name, value] of Object.entries(given)) {
    if (!Object.hasOwn(rules, name)) {
      throw new Invalid(`unknown option ${show(name)}: the options are ${Object.keys(rules).join(", ")}`);
    }
    if (value !== undefined) rules[name as keyof T](value, name);
  }
}
