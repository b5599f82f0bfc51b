/**
 * Adapts the condition of a deletion to what is stored. The operator writes it in terms of spans as they were sent, but
 * redaction changes values before they are stored, and a complex pattern reads only the beginning of a long value.
 *
 * Each test is therefore true, false or unknown (Kleene logic). `query` resolves every unknown against a match, and
 * selects the traces to delete. `possibleTraces` resolves it in favor of one. A trace that meets only the latter is
 * unknown: it is never deleted, and must be reported (rule C10 in docs/protocol.md).
 */
import type { DeletionGap, DeletionGapReason } from '../../common/api-types.ts';
import { computeRedactionHash, type RedactionRules } from '../../otlp/redaction/redaction-rules.ts';
import { type Query, type SpanCondition, type TraceCondition, combineOperands } from '../../query/language/query.ts';
import { createGap } from './gaps.ts';
import { matchesStamp, type StampRules } from '../../otlp/redaction/redaction-stamp.ts';
import { TraceMatcher } from '../../query/filter/trace-matcher.ts';
import { includePlaceholderSpans } from '../../query/language/record-condition.ts';
import type { SpanSlice } from '../../query/spans/span-slice.ts';
import { ensureRanked } from '../../query/search/ranking.ts';
import { allTime, type TimeRangeNs } from '../../query/time/time-range.ts';
import {
  getExactValue,
  hashFormatTest,
  inferStamp,
  isHashLike,
  listFalseMatches,
  listHashFacts,
  listUnknownSpans,
  type StampedSpans,
  type UnknownCause,
  type ValueCondition,
  withTest,
} from './redacted-values.ts';

/** Represents all attributes in the names of a gap, as in the query `*=4711`. */
const anyAttribute = '*';
/**
 * Pattern matching cannot yield within a value. At this multiple of a search's budget, the slowest patterns take about
 * half a second.
 */
const patternBudgetFactor = 16;

const maxExampleTraces = 3;

/** The spans on which one test is unknown for one cause. */
interface UnknownTest {
  readonly cause: UnknownCause;
  readonly name: string;
  readonly stamp: SpanCondition;
  readonly spans: SpanCondition;
}

export class DeletionSearchPlan {
  readonly query: Query;
  readonly possibleTraces: TraceCondition;
  readonly #hashKey: Uint8Array | null;
  /** Describes this node's current flags. */
  readonly #localStamp: string;
  /** The stamps that spans without one are assumed to have. Empty if such spans were not redacted. */
  readonly #assumedStamps: readonly string[];
  readonly #unknownTests: UnknownTest[] = [];
  /** The affected attributes, and some of the affected traces. */
  readonly #findingsByCause = new Map<GapCause, { readonly names: Set<string>; readonly traceIds: Set<string> }>();
  /** Attributes that are compared with a plain value, and that this node does not hash. */
  readonly #plainKeys = new Set<string>();

  /**
   * `rules` is null if this node redacts nothing. `preUpgradeRules` is null if no span from before stamps is stored.
   * Otherwise, spans without a stamp are assumed to have been redacted by those rules, or by this node's. A
   * caller that has only the key passes an empty `localStamp`.
   */
  constructor(
    query: Query,
    rules: RedactionRules | null,
    preUpgradeRules: readonly StampRules[] | null = null,
    localStamp = rules === null ? '' : inferStamp(rules),
  ) {
    this.#hashKey = rules !== null && rules.hash.length > 0 ? rules.hashKey : null;
    this.#localStamp = localStamp;
    this.#assumedStamps = preUpgradeRules === null ? [] : [this.#localStamp, ...preUpgradeRules.map(inferStamp)];
    this.query = { ...query, traces: this.#planTraceCondition(query.traces, false) };
    this.possibleTraces = this.#planTraceCondition(query.traces, true);
  }

  /** Grows as values exceed the pattern limit, and as `createUnknownCheck` finds traces. */
  get gaps(): DeletionGap[] {
    return [...this.#findingsByCause].map(([cause, { names, traceIds }]) => {
      const list = Array.from(names, (name) => (name === anyAttribute ? 'any attribute' : name)).join(', ');
      const [reason, formatMessage] = gapsByCause[cause];
      const examples = traceIds.size === 0 ? '' : ` The traces that may match include ${[...traceIds].join(', ')}.`;
      return createGap(reason, [...names], formatMessage(list) + examples);
    });
  }

  /** Tests of the stamp alone, one of which holds on every span that makes a trace unknown. */
  get unknownStamps(): SpanCondition[] {
    return this.#unknownTests.map(({ stamp }) => stamp);
  }

  /** Returns a job that reports a trace as a gap if redaction makes it unknown, and returns whether it did. */
  createUnknownCheck(
    time: TimeRangeNs,
  ): (traceId: string, spans: readonly SpanSlice[]) => Generator<void, boolean, void> {
    const compile = (traces: TraceCondition, range: TimeRangeNs) => {
      const idleMatchers: TraceMatcher[] = [];
      return function* (spans: readonly SpanSlice[]): Generator<void, boolean, void> {
        // A matcher has state, and jobs can interleave.
        const matcher = idleMatchers.pop() ?? new TraceMatcher(ensureRanked(includePlaceholderSpans(traces)), range);
        yield* matcher.evaluate(spans);
        idleMatchers.push(matcher);
        return matcher.rank !== null;
      };
    };
    const [isCertain, isPossible] = [compile(this.query.traces, time), compile(this.possibleTraces, time)];
    const tests = this.#unknownTests.map(({ cause, name, spans }) => ({
      applies: compile({ kind: 'some', spans }, allTime),
      report: (traceId: string) => this.#reportGap(cause, name, traceId),
    }));
    return function* (traceId, spans) {
      if ((yield* isCertain(spans)) || !(yield* isPossible(spans))) return false;
      let isReported = false;
      for (const { applies, report } of tests) {
        if (!(yield* applies(spans))) continue;
        report(traceId);
        isReported = true;
      }
      return isReported;
    };
  }

  /**
   * A query for hashes that no stamp records, in an attribute that the condition compares with a plain value, and the gap
   * to report if it matches. They predate stamps, or were imported as JSON. Null if the condition has no such attribute.
   */
  get foreignHashProbe(): { readonly query: Query; readonly gap: DeletionGap } | null {
    const keys = [...this.#plainKeys];
    if (keys.length === 0) return null;
    const buildHashCondition = (key: string): SpanCondition => ({
      kind: 'and',
      operands: [
        { kind: 'attribute', key, test: hashFormatTest },
        {
          kind: 'not',
          operands: {
            kind: 'redaction',
            stamp: { facts: listHashFacts({ kind: 'attribute', key, test: hashFormatTest }) },
            includesRecordScopes: true,
          },
        },
        // Require a letter: a value of 16 decimal digits is far more likely to be a number than a hash.
        { kind: 'attribute', key, test: { kind: 'pattern', pattern: '[a-f]' } },
      ],
    });
    const message = `Some values of ${keys.join(', ')} look like --redact-hash output, but this node does not hash them. If they are hashes, repeat the deletion on a node with the flags and key that stored them, or delete by the hash.`;
    return {
      query: { traces: { kind: 'some', spans: { kind: 'or', operands: keys.map(buildHashCondition) } }, lastMs: null },
      gap: createGap('hashed-attribute', keys, message),
    };
  }

  /** `assumption` is the result to assume for an unknown test. Each negation inverts it. */
  #planTraceCondition(condition: TraceCondition, assumption: boolean): TraceCondition {
    switch (condition.kind) {
      case 'and':
      case 'or':
        return {
          ...condition,
          operands: condition.operands.map((operand) => this.#planTraceCondition(operand, assumption)),
        };
      case 'some':
      case 'none':
        return {
          ...condition,
          spans: this.#planSpanCondition(condition.spans, assumption !== (condition.kind === 'none')),
        };
      default:
        return condition;
    }
  }

  #planSpanCondition(condition: SpanCondition, assumption: boolean): SpanCondition {
    switch (condition.kind) {
      case 'and':
      case 'or':
        return {
          ...condition,
          operands: condition.operands.map((operand) => this.#planSpanCondition(operand, assumption)),
        };
      case 'not':
        return { ...condition, operands: this.#planSpanCondition(condition.operands, !assumption) };
      case 'predicate':
        return { ...condition, operands: this.#planSpanCondition(condition.operands, assumption) };
      case 'span-kind':
      case 'status':
      case 'trace-id':
      case 'span-id':
      case 'tenant-set':
      case 'redaction':
      case 'root':
      case 'duration':
        return condition;
      default:
        return this.#planValueCondition(condition, assumption);
    }
  }

  #planValueCondition(condition: ValueCondition, assumption: boolean): SpanCondition {
    const stored = this.#extendPatternBudget(condition, assumption);
    const hashed = this.#matchHashes(condition);
    if (assumption) return { kind: 'or', operands: [stored, ...hashed, ...this.#addUnknownTests(condition)] };
    const guards = listFalseMatches(condition).map((spans): SpanCondition => ({
      kind: 'not',
      operands: this.#selectSpans(condition, spans),
      isGuard: true,
    }));
    return combineOperands('or', [combineOperands<SpanCondition>('and', [stored, ...guards]), ...hashed]);
  }

  /** A stored value that equals the hash is proof of a match, whatever the span's stamp. */
  #matchHashes(condition: ValueCondition): SpanCondition[] {
    const value =
      condition.kind === 'text' && condition.speaker === undefined ? condition.text : getExactValue(condition);
    if (value === null || condition.kind === 'operation') return [];
    if (matchesStamp(this.#localStamp, { facts: listHashFacts(condition, []) }))
      this.#reportGap('hash-key', getConditionName(condition));
    else if (condition.kind === 'attribute' && condition.key !== null && !isHashLike(value))
      this.#plainKeys.add(condition.key);
    if (this.#hashKey === null) return [];
    const hash = computeRedactionHash(this.#hashKey, Buffer.from(value));
    // Spans that are imported without their stamp are hashed again.
    return [hash, computeRedactionHash(this.#hashKey, Buffer.from(hash))].map((text) =>
      withTest(condition, { kind: 'equals', text }),
    );
  }

  #addUnknownTests(condition: ValueCondition): SpanCondition[] {
    const name = getConditionName(condition);
    return listUnknownSpans(condition, this.#hashKey).map(({ cause, ...unknown }) => {
      const { stamp } = unknown;
      const spans = this.#selectSpans(condition, unknown);
      this.#unknownTests.push({ cause, name, spans, stamp: this.#selectSpans(condition, { stamp }) });
      // A gateway that joins unstamped spans across cells can learn only from this gap that they were redacted.
      if (this.#assumedStamps.length > 0 && matchesStamp(this.#localStamp, stamp)) this.#reportGap(cause, name);
      return spans;
    });
  }

  #selectSpans({ kind }: ValueCondition, { stamp, spans }: StampedSpans): SpanCondition {
    const hasStamp: SpanCondition = {
      kind: 'redaction',
      stamp,
      includesUnstamped: this.#assumedStamps.some((assumed) => matchesStamp(assumed, stamp)),
      ...((kind === 'attribute' || kind === 'text') && { includesRecordScopes: true }),
    };
    return spans === undefined ? hasStamp : { kind: 'and', operands: [hasStamp, spans] };
  }

  /** Lets a pattern read more of each value than it does in a search, and reports a gap if a value is longer still. */
  #extendPatternBudget(condition: ValueCondition, assumption: boolean): ValueCondition {
    if (condition.kind === 'text' || condition.test.kind !== 'pattern') return condition;
    const onUndecided = (): boolean => {
      this.#reportGap('pattern-limit', getConditionName(condition));
      return assumption;
    };
    return { ...condition, test: { ...condition.test, prefixLimit: { workFactor: patternBudgetFactor, onUndecided } } };
  }

  #reportGap(cause: GapCause, name: string, traceId?: string): void {
    const findings = this.#findingsByCause.getOrInsertComputed(cause, () => ({
      names: new Set(),
      traceIds: new Set(),
    }));
    findings.names.add(name);
    if (traceId !== undefined && findings.traceIds.size < maxExampleTraces) findings.traceIds.add(traceId);
  }
}

type GapCause = UnknownCause | 'hash-key' | 'pattern-limit';

const gapsByCause: Readonly<Record<GapCause, readonly [DeletionGapReason, (names: string) => string]>> = {
  'foreign-hash': [
    'hashed-attribute',
    (names) =>
      `Some values of ${names} were hashed with a key that this node does not have, or more than once. Repeat the deletion on a node with the --redact-key-file that stored them, or select the traces by another attribute.`,
  ],
  hashed: [
    'hashed-attribute',
    (names) =>
      `The condition on ${names} cannot be checked against values that --redact-hash stores as a hash. Use key="exact value", without a pattern, prefix or comparison. The entries of a hashed map cannot be matched at all.`,
  ],
  'hash-key': ['hash-key', (names) => `The condition on ${names} was also checked against the hash of its value.`],
  removed: [
    'removed-attribute',
    (names) =>
      `The condition on ${names} tests data that --redact or --redact-prompts may have removed before it was stored. The rest of such a trace remains: select it by another attribute or by its ID.`,
  ],
  masked: [
    'masked-value',
    (names) =>
      `The condition on ${names} may match digits that --redact-cards has masked. The rest of such a trace remains: select it by another attribute or by its ID.`,
  ],
  'pattern-limit': [
    'pattern-limit',
    (names) =>
      `The pattern for ${names} is too complex to be matched against the full length of some long values. Simplify it: a short pattern without {n} is always matched against the whole value.`,
  ],
};

const getConditionName = (condition: ValueCondition): string =>
  condition.kind === 'attribute' ? (condition.key ?? anyAttribute) : `${condition.kind.replace('-', '_')}:`;
