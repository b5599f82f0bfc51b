/**
 * Automatically selects the request attributes that identify the customer of a request, such as `customer.id`.
 * A key qualifies if its value is the same on all requests of a trace that have it, and its cardinality is low. Thread
 * names and client addresses do not qualify. Each value of a selected key gets a row. The application's other
 * attributes are watched for outliers (outlier-values.ts).
 */
import { hashText } from '../../query/accumulators/distinct-sketch.ts';
import { type CallAttribute, type HashedAttribute, isRequest, type WatchedSpan } from './watched-span.ts';

interface KeyStats {
  /** How often the key recurred on a later request of the same trace, and how often its value then differed. */
  repeatCount: number;
  mismatchCount: number;
  readonly values: Set<string>;
}

const minRepeats = 50;
const maxMismatchRate = 0.02;
const minCardinality = 2;
const maxCardinality = 100;
const maxKeys = 256;
/** Attributes are interned, because the rows of many operations share them. */
const maxInternedAttributes = 1_024;
/** Keys are selected once an hour, from this many traces. */
const tracesPerSelection = 2_000;
/** Until the first full sample is complete, the keys are selected again each time this many traces have been added. */
const tracesPerInitialSelection = 50;
/** These attributes record the outcome of a request, so they would trivially explain every failure. */
const outcomeKeyPattern =
  /^(?:http\.(?:response\.)?status_code|error(?:\..*)?|exception\..*|otel\.status.*|rpc\..*status_code)$/;
/**
 * The conventions for protocols and runtimes. Their values describe how a request was served, and not for whom, and
 * many of them depend on its outcome.
 */
const protocolKeyPattern =
  /^(?:https?|url|net|network|server|client|peer|user_agent|tls|rpc|grpc|messaging|db|thread|code|process|otel|sampler|sampling)\./;
const isApplicationKey = (key: string): boolean => !protocolKeyPattern.test(key) && !outcomeKeyPattern.test(key);
/** Limits the work for each call. */
const maxOutlierKeys = 16;

export class RequestKeySelector {
  /** Caches whether each key is one of the application's own. */
  readonly #isApplicationKey = new Map<string, boolean>();
  #selectedKeys: readonly string[] = [];
  /** Keyed by attribute key, then by value. */
  #internedAttributes = new Map<string, Map<string, CallAttribute>>();
  #internedCount = 0;
  #stats = new Map<string, KeyStats>();
  #traceCount = 0;
  #hour = 0;
  #isFirstSelection = true;

  add(trace: readonly WatchedSpan[], minute: number): void {
    const hour = Math.floor(minute / 60);
    if (hour === this.#hour && this.#traceCount === tracesPerSelection) return;
    if (hour !== this.#hour && this.#traceCount === tracesPerSelection) this.#traceCount = 0;
    this.#hour = hour;
    this.#traceCount += 1;
    const traceValues = new Map<string, string>();
    for (const span of trace)
      if (isRequest(span)) for (const [key, value] of span.attributes) this.#observe(key, value, traceValues);
    if (
      this.#traceCount === tracesPerSelection ||
      (this.#isFirstSelection && this.#traceCount % tracesPerInitialSelection === 0)
    )
      this.#selectKeys();
  }

  /** Returns the attributes of a request that have a selected key. */
  getAttributes(attributes: ReadonlyMap<string, string>): readonly CallAttribute[] {
    const selectedAttributes: CallAttribute[] = [];
    for (const key of this.#selectedKeys) {
      const value = attributes.get(key);
      if (value !== undefined)
        selectedAttributes.push(this.#internedAttributes.get(key)?.get(value) ?? this.#intern(key, value));
    }
    return selectedAttributes;
  }

  /** Returns the application's attributes of a request whose keys are not selected. */
  getOutlierCandidates(attributes: ReadonlyMap<string, string>): readonly HashedAttribute[] {
    if (this.#isApplicationKey.size > maxKeys) this.#isApplicationKey.clear();
    const candidates: HashedAttribute[] = [];
    for (const [key, value] of attributes) {
      if (!this.#isApplicationKey.getOrInsertComputed(key, isApplicationKey) || this.#selectedKeys.includes(key))
        continue;
      candidates.push({ id: `${key}=${value}`, key, value, source: 'outlier', hash: hashText(value) });
      if (candidates.length === maxOutlierKeys) break;
    }
    return candidates;
  }

  #intern(key: string, value: string): CallAttribute {
    // A selected key can start to carry unbounded values, such as IDs, at any time.
    if (this.#internedCount === maxInternedAttributes) {
      this.#internedAttributes = new Map();
      this.#internedCount = 0;
    }
    const attribute: CallAttribute = { id: `${key}=${value}`, key, value, source: 'request' };
    const byValue = this.#internedAttributes.get(key) ?? new Map<string, CallAttribute>();
    this.#internedAttributes.set(key, byValue.set(value, attribute));
    this.#internedCount += 1;
    return attribute;
  }

  #observe(key: string, value: string, traceValues: Map<string, string>): void {
    let stats = this.#stats.get(key);
    if (stats === undefined) {
      if (this.#stats.size === maxKeys || outcomeKeyPattern.test(key)) return;
      stats = { repeatCount: 0, mismatchCount: 0, values: new Set() };
      this.#stats.set(key, stats);
    }
    if (stats.values.size <= maxCardinality) stats.values.add(value);
    const previous = traceValues.get(key);
    if (previous === undefined) {
      traceValues.set(key, value);
      return;
    }
    stats.repeatCount += 1;
    if (previous !== value) stats.mismatchCount += 1;
  }

  #selectKeys(): void {
    this.#isFirstSelection &&= this.#traceCount < tracesPerSelection;
    this.#selectedKeys = [...this.#stats]
      .filter(
        ([, { repeatCount, mismatchCount, values }]) =>
          repeatCount > minRepeats &&
          mismatchCount <= maxMismatchRate * repeatCount &&
          values.size >= minCardinality &&
          values.size <= maxCardinality,
      )
      .map(([key]) => key);
    if (this.#traceCount === tracesPerSelection) this.#stats = new Map();
  }
}
