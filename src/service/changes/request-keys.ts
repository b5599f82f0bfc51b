/**
 * Which attributes say whom a request is for, such as `tenant.id`. They are found, and not configured: all requests of a trace that
 * have the attribute agree on its value, and it has some values, but not many. Names of threads and clients do not pass.
 */
import { type CallAttribute, isRequest, type WatchedSpan } from './watched-span.ts';

interface SeenKey {
  /** A request had the same key as an earlier one of its trace, and how often its value was another one. */
  repeated: number;
  different: number;
  readonly values: Set<string>;
}

const repeatedMin = 50;
const differentMax = 0.02;
const valuesMin = 2;
const valuesMax = 100;
const keysMax = 256;
/** Rows of many operations share an attribute. */
const sharedMax = 1_024;
/** A choice is made from so many traces, once in an hour. */
const tracesMax = 2_000;
/** The first choice is looked at again after so many. */
const tracesPerLook = 50;
/** They say how a request ended, and so they would explain each failure. */
const outcomes =
  /^(?:http\.(?:response\.)?status_code|error(?:\..*)?|exception\..*|otel\.status.*|rpc\..*status_code)$/;

export class RequestKeys {
  #chosen: readonly string[] = [];
  /** By key and value. */
  #shared = new Map<string, Map<string, CallAttribute>>();
  #sharedCount = 0;
  #seen = new Map<string, SeenKey>();
  #traces = 0;
  #hour = 0;
  #isFirst = true;

  add(trace: readonly WatchedSpan[], minute: number): void {
    const hour = Math.floor(minute / 60);
    if (hour === this.#hour && this.#traces === tracesMax) return;
    if (hour !== this.#hour && this.#traces === tracesMax) this.#traces = 0;
    this.#hour = hour;
    this.#traces += 1;
    const inTrace = new Map<string, string>();
    for (const span of trace)
      if (isRequest(span)) for (const [key, value] of span.attributes) this.#note(key, value, inTrace);
    if (this.#traces === tracesMax || (this.#isFirst && this.#traces % tracesPerLook === 0)) this.#choose();
  }

  /** What the attributes of a request say about whom it is for. */
  valuesOf(attributes: ReadonlyMap<string, string>): readonly CallAttribute[] {
    const values: CallAttribute[] = [];
    for (const key of this.#chosen) {
      const value = attributes.get(key);
      if (value !== undefined) values.push(this.#shared.get(key)?.get(value) ?? this.#share(key, value));
    }
    return values;
  }

  #share(key: string, value: string): CallAttribute {
    // Ids may come as values at any time.
    if (this.#sharedCount === sharedMax) {
      this.#shared = new Map();
      this.#sharedCount = 0;
    }
    const attribute = { id: `${key}=${value}`, key, value, isOfPlace: false };
    const ofKey = this.#shared.get(key) ?? new Map<string, CallAttribute>();
    this.#shared.set(key, ofKey.set(value, attribute));
    this.#sharedCount += 1;
    return attribute;
  }

  #note(key: string, value: string, inTrace: Map<string, string>): void {
    let seen = this.#seen.get(key);
    if (seen === undefined) {
      if (this.#seen.size === keysMax || outcomes.test(key)) return;
      seen = { repeated: 0, different: 0, values: new Set() };
      this.#seen.set(key, seen);
    }
    if (seen.values.size <= valuesMax) seen.values.add(value);
    const before = inTrace.get(key);
    if (before === undefined) {
      inTrace.set(key, value);
      return;
    }
    seen.repeated += 1;
    if (before !== value) seen.different += 1;
  }

  #choose(): void {
    this.#isFirst &&= this.#traces < tracesMax;
    this.#chosen = [...this.#seen]
      .filter(
        ([, { repeated, different, values }]) =>
          repeated > repeatedMin &&
          different <= differentMax * repeated &&
          values.size >= valuesMin &&
          values.size <= valuesMax,
      )
      .map(([key]) => key);
    if (this.#traces === tracesMax) this.#seen = new Map();
  }
}
