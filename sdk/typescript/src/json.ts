// JSON that changes no value silently.

import { randomUUID } from "node:crypto";
import { types } from "node:util";

/** Wraps the literal of a large integer in a string, because `JSON` can neither read nor write one exactly. */
const PLACEHOLDER = randomUUID();
const PLACEHOLDERS = new RegExp(`"${PLACEHOLDER}([^"]*)"`, "g");
/** Follows a large integer that was a `number`, so that it is one again for a JavaScript worker. Other parsers skip it. */
const NUMBER_MARK = "\t";
const MAY_BE_UNSAFE = /\d{16}/;

/** A part of a value that JSON would lose or change. */
export class Unrepresentable extends Error {
  /** Accessors that lead to the part, such as `.users[3]`. Empty for the value itself. */
  readonly path: string;

  constructor(path: string, problem: string) {
    super(problem);
    this.path = path;
  }
}

/** An object that `stringify` is writing, and its key in its parent. */
interface Ancestor {
  value: object;
  key: string;
  parent: Ancestor | undefined;
}

/**
 * Like `JSON.stringify`, but writes a `bigint` as a number, and throws `Unrepresentable` for a part
 * that would be lost. Only a property that is `undefined` is omitted.
 */
export function stringify(value: unknown): string {
  let literals = 0;
  let latest: Ancestor | undefined;

  /** The traversal is depth-first, so the holder is the latest object or one of its ancestors. */
  const ancestorFor = (holder: object): Ancestor | undefined => {
    while (latest && latest.value !== holder) latest = latest.parent;
    return latest;
  };

  function replace(this: Record<string, unknown>, key: string, item: unknown): unknown {
    let problem: string;
    switch (typeof item) {
      case "string":
      case "boolean":
        return item;
      case "number":
        if (Number.isFinite(item)) {
          if (Number.isSafeInteger(item) || !Number.isInteger(item)) return item;
          literals++;
          return `${PLACEHOLDER}${item}n`;
        }
        problem = `${item}; use null or a string`;
        break;
      case "bigint":
        literals++;
        return `${PLACEHOLDER}${item}`;
      case "undefined":
        if (ancestorFor(this) && !Array.isArray(this)) return item;
        problem = "undefined; use null";
        break;
      case "function":
      case "symbol":
        problem = `a ${typeof item}; omit it, or use a string that names it`;
        break;
      case "object":
        if (item === null) {
          // The `toJSON` of an invalid date returns null.
          const original = this[key];
          if (!(original && types.isDate(original) && Number.isNaN(original.getTime()))) return item;
          problem = "an invalid Date; use a valid Date or null";
        } else if (Array.isArray(item) || isRecord(item)) {
          latest = { value: item, key, parent: ancestorFor(this) };
          return item;
        } else if (types.isBoxedPrimitive(item)) {
          return replace.call(this, key, item.valueOf());
        } else {
          problem = `an object of type ${typeName(item)}; ${remedyFor(item)}`;
        }
    }
    throw new Unrepresentable(pathTo(ancestorFor(this), key), `JSON cannot represent ${problem}`);
  }

  const text = JSON.stringify(value, replace);
  return literals > 0 ? text.replace(PLACEHOLDERS, (_, literal: string) => literal.replace("n", NUMBER_MARK)) : text;
}

/**
 * Whether a value is a plain object, a module or an instance of a class without a built-in base.
 * Unlike `instanceof`, the tag identifies objects from another realm, which are common under Jest.
 */
export function isOrdinary(value: unknown): value is object {
  const tag = Object.prototype.toString.call(value);
  return tag === "[object Object]" || tag === "[object Module]";
}

/** Whether the content of a value is its enumerable properties, which are all that JSON keeps. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  if (!isOrdinary(value) || Symbol.asyncIterator in value || hasMethod(value, "then")) return false;
  if (Symbol.iterator in value) return !hasMethod(value, "next") && Object.keys(value).length > 0;
  return Object.getPrototypeOf(value) === Object.prototype || Object.keys(value).length > 0 || !inheritsData(value);
}

function hasMethod(value: object, name: string): boolean {
  return typeof (value as Record<string, unknown>)[name] === "function";
}

/** Whether a prototype has a getter or a value. Such a getter usually reads a private field. */
function inheritsData(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (!prototype) return false;
  const members = Object.entries(Object.getOwnPropertyDescriptors(prototype));
  return members.some(([name, member]) => name !== "__proto__" && typeof member.value !== "function") || inheritsData(prototype);
}

function typeName(value: object): string {
  const tag = Object.prototype.toString.call(value).slice("[object ".length, -1);
  return (value as { constructor?: { name?: string } }).constructor?.name || tag;
}

function remedyFor(value: object): string {
  if (hasMethod(value, "then")) return "await it";
  if (Symbol.asyncIterator in value) return "convert it with Array.fromAsync";
  if (types.isMap(value)) return "convert it with Object.fromEntries";
  if (ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value)) return "convert it to base64 or an array";
  if (Symbol.iterator in value) return "convert it with Array.from";
  return "convert it to a plain object or a string, or give it a toJSON method";
}

function pathTo(holder: Ancestor | undefined, key: string): string {
  if (!holder) return "";
  const path = pathTo(holder.parent, holder.key);
  if (Array.isArray(holder.value)) return `${path}[${key}]`;
  return /^[a-z_$][\w$]*$/i.test(key) ? `${path}.${key}` : `${path}[${JSON.stringify(key)}]`;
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
