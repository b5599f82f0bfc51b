/** Decides whether a whole trace matches a query, and sums it up: which services took part, how long, how many errors. */
import { statusCode } from '../../otlp/constants.ts';
import { readServiceName, SpanFields } from '../../otlp/span-fields.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import type { TraceCondition } from '../language/query.ts';
import type { FoundSpan } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from './span-matcher.ts';
import { textAt } from './text-check.ts';
import { holds } from './value-check.ts';

/** A trace as a search answers it. Times and durations in ns. */
export interface TraceSummary {
  /** 32 hex digits. */
  readonly traceId: string;
  readonly startNs: bigint;
  /** From the first start to the last end. */
  readonly durationNs: bigint;
  /** The earliest span without a parent; null if the trace has none. */
  readonly root: RootSummary | null;
  readonly spans: number;
  /** Spans with status error. */
  readonly errors: number;
  /** In the order of their first spans. The duration is from the first start to the last end of its spans. */
  readonly services: readonly ServiceSummary[];
}

export interface RootSummary {
  readonly service: string;
  readonly name: string;
  readonly durationNs: bigint;
}

export interface ServiceSummary {
  readonly name: string;
  readonly startNs: bigint;
  readonly durationNs: bigint;
  readonly spans: number;
  /** Spans with status error. */
  readonly errors: number;
}

/** A condition on single spans, and what the trace at hand comes to. */
interface Leaf {
  readonly matcher: SpanMatcher;
  /** Whether only spans count that started in the time of the search. */
  readonly isTimed: boolean;
  /** The highest start time of a span that meets it; null: none does. */
  newestNs: bigint | null;
}

interface KnownScope {
  readonly service: string;
  readonly matchers: readonly ScopeMatcher[];
}

interface Times {
  startNs: bigint;
  endNs: bigint;
}

interface Service extends Times {
  spans: number;
  errors: number;
}

/** Spans that are checked without a pause. */
const spansPerStep = 32;
/** The rank of what has none of its own: above every time. */
const unranked = 1n << 64n;

export class TraceChecker {
  readonly #condition: TraceCondition;
  readonly #time: TimeRangeNs;
  readonly #fields = new SpanFields();
  readonly #leaves = new Map<TraceCondition, Leaf>();
  readonly #scopes = new WeakMap<Scope, KnownScope>();
  #spans = 0;
  #errors = 0;
  #all: Times | null = null;
  #services = new Map<string, Service>();
  #root: (RootSummary & { readonly startNs: bigint }) | null = null;

  /** `condition` is ranked. Throws a PatternError if one of its patterns is wrong. */
  constructor(condition: TraceCondition, time: TimeRangeNs) {
    this.#condition = condition;
    this.#time = time;
    this.#addLeaves(condition);
  }

  #addLeaves(condition: TraceCondition): void {
    switch (condition.kind) {
      case 'and':
      case 'or':
        for (const operand of condition.of) this.#addLeaves(operand);
        break;
      case 'some':
      case 'none': {
        const matcher = compileSpanCondition(condition.spans);
        this.#leaves.set(condition, { matcher, isTimed: condition.kind === 'some', newestNs: null });
        break;
      }
      default:
    }
  }

  /** Begins another trace. */
  begin(): void {
    this.#spans = 0;
    this.#errors = 0;
    this.#all = null;
    this.#services = new Map();
    this.#root = null;
    for (const leaf of this.#leaves.values()) leaf.newestNs = null;
  }

  /** Begins another trace, and takes all its spans, each once. A job that can pause. */
  *check(spans: readonly FoundSpan[]): Generator<void, void, void> {
    this.begin();
    const fields = this.#fields;
    for (const [number, { scope, bytes, start, end }] of spans.entries()) {
      fields.read(bytes, start, end);
      this.add(scope, bytes, fields);
      if (number % spansPerStep === 0) yield;
    }
  }

  /** Takes a span of the trace, each once. `fields` has read it in `bytes`. */
  add(scope: Scope, bytes: Uint8Array, fields: SpanFields): void {
    const { service, matchers } = this.#known(scope);
    const { startNs, endNs } = fields;
    this.#spans += 1;
    const errors = fields.statusCode === statusCode.error ? 1 : 0;
    this.#errors += errors;
    this.#all = widened(this.#all, startNs, endNs);
    this.#addTo(service, startNs, endNs, errors);
    if (fields.isRoot(bytes) && (this.#root === null || startNs < this.#root.startNs))
      this.#root = {
        service,
        name: textAt(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength),
        durationNs: endNs > startNs && startNs !== 0n ? endNs - startNs : 0n,
        startNs,
      };
    const isInTime = startNs >= this.#time.fromNs && startNs <= this.#time.toNs;
    let at = 0;
    for (const leaf of this.#leaves.values()) {
      const matcher = matchers[at] as ScopeMatcher;
      at += 1;
      if ((leaf.isTimed && !isInTime) || (leaf.newestNs !== null && leaf.newestNs >= startNs)) continue;
      if (matcher.matches(bytes, fields)) leaf.newestNs = startNs;
    }
  }

  #addTo(name: string, startNs: bigint, endNs: bigint, errors: number): void {
    const known = this.#services.get(name);
    if (known === undefined) {
      this.#services.set(name, { ...widened(null, startNs, endNs), spans: 1, errors });
      return;
    }
    widened(known, startNs, endNs);
    known.spans += 1;
    known.errors += errors;
  }

  #known(scope: Scope): KnownScope {
    let known = this.#scopes.get(scope);
    if (known === undefined) {
      known = {
        service: Buffer.from(readServiceName(scope.resourceBytes)).toString(),
        matchers: [...this.#leaves.values()].map(({ matcher }) => matcher.forScope(scope)),
      };
      this.#scopes.set(scope, known);
    }
    return known;
  }

  /** The rank of the trace; null if it does not match, or has no span. */
  get rank(): bigint | null {
    return this.#all === null ? null : this.#rankOf(this.#condition, this.#all);
  }

  #rankOf(condition: TraceCondition, all: Times): bigint | null {
    switch (condition.kind) {
      case 'some':
        return (this.#leaves.get(condition) as Leaf).newestNs;
      case 'none':
        return (this.#leaves.get(condition) as Leaf).newestNs === null ? unranked : null;
      case 'duration':
        return holds(Number(all.endNs - all.startNs - condition.ns), condition.compare, 0) ? unranked : null;
      case 'and': {
        let lowest: bigint | null = unranked;
        for (const operand of condition.of) {
          const rank = this.#rankOf(operand, all);
          if (rank === null) return null;
          if (rank < lowest) lowest = rank;
        }
        return lowest;
      }
      default: {
        let highest: bigint | null = null;
        for (const operand of condition.of) {
          const rank = this.#rankOf(operand, all);
          if (rank !== null && (highest === null || rank > highest)) highest = rank;
        }
        return highest;
      }
    }
  }

  /** Sums up a trace that has spans. */
  summary(traceId: string): TraceSummary {
    const { startNs, endNs } = this.#all as Times;
    const root = this.#root;
    const services = [...this.#services].map(([name, service]) => ({
      name,
      startNs: service.startNs,
      durationNs: service.endNs - service.startNs,
      spans: service.spans,
      errors: service.errors,
    }));
    return {
      traceId,
      startNs,
      durationNs: endNs - startNs,
      root: root && { service: root.service, name: root.name, durationNs: root.durationNs },
      spans: this.#spans,
      errors: this.#errors,
      services: services.toSorted((a, b) => (a.startNs < b.startNs ? -1 : a.startNs > b.startNs ? 1 : 0)),
    };
  }
}

/** A span without a start time counts as an instant at its end. Without any time, it counts only if no other span has one. */
function widened(times: Times | null, givenStartNs: bigint, endNs: bigint): Times {
  const startNs = givenStartNs === 0n ? endNs : givenStartNs;
  // A span that ends before it starts has no duration.
  const lastNs = endNs > startNs ? endNs : startNs;
  if (times === null) return { startNs, endNs: lastNs };
  if (startNs !== 0n && (startNs < times.startNs || times.startNs === 0n)) times.startNs = startNs;
  if (lastNs > times.endNs) times.endNs = lastNs;
  return times;
}
