// The refusal of handlers that return before their work has run, which would acknowledge the job.

import { isReadable, isWritable, Stream, type Duplex } from "node:stream";
import { types } from "node:util";

import { Invalid } from "./errors.js";
import * as validate from "./validate.js";

/** @internal Builds the rule for a function that the worker calls with `arity` arguments. */
export function runsWhenCalled(arity: number): validate.Rule {
  return (value, field) => {
    validate.callable(value, field);
    const invalid = `invalid ${field} ${validate.show(value)}`;
    if (types.isGeneratorFunction(value)) {
      throw new Invalid(`${invalid}: a call does not run the body of a generator; use an async function`);
    }
    if ((value as () => unknown).length > arity) {
      throw new Invalid(`${invalid}: it gets no callback such as "done"; remove that parameter, and return a promise`);
    }
  };
}

/** @internal Throws `Invalid` if a handler's result stands for work that has not finished. */
export function checkResult<R>(result: R): R {
  if (typeof result !== "object" || result === null) return result;
  // Not every iterator: a database cursor is the result of finished work.
  if (types.isGeneratorObject(result) || (result instanceof Iterator && result[Symbol.toStringTag] === "Iterator Helper")) {
    throw new Invalid("the handler returned a lazy iterator: iterate over it in the handler");
  }
  if (isUnfinishedStream(result)) {
    throw new Invalid("the handler returned a stream that has not finished: await its pipeline in the handler");
  }
  return result;
}

function isUnfinishedStream(value: object): boolean {
  if (value instanceof ReadableStream) return isReadable(value) === true;
  if (value instanceof WritableStream) return isWritable(value) === true;
  if (!(value instanceof Stream)) return false;
  const { readable, writableFinished, errored } = value as Partial<Duplex>;
  return readable === true || writableFinished === false || Boolean(errored);
}
