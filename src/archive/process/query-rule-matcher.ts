/**
 * Tests the spans and log records of a range against the rules of `--archive-rules`. Records are not joined with their
 * spans, so a rule can match more traces than the same search, but never fewer.
 */
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { compileSpanCondition, type ScopeMatcher, type SpanMatcher } from '../../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../../query/filter/stored-record-condition.ts';
import { parseRecordedRule } from '../../query/language/level-16-rules.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import type { QueryRule } from '../../raft/types.ts';
import { type Fingerprint, fingerprintBytes } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { appliesToTenant } from '../../store/log/query-rules.ts';

const fingerprintsPerPpm = 2 ** (8 * fingerprintBytes) / 1_000_000;

export class QueryRuleMatcher {
  readonly rule: QueryRule;
  readonly #spans: SpanMatcher;
  readonly #records: SpanMatcher | null;

  constructor(rule: QueryRule) {
    const spans = parseRecordedRule(rule.query);
    const records = toRecordCondition(spans);
    this.rule = rule;
    this.#spans = compileSpanCondition(spans);
    this.#records = records && compileSpanCondition(toStoredRecordCondition(records));
  }

  /** The sample depends only on the trace ID, so all files and cells agree on it. */
  isSampled(trace: Fingerprint): boolean {
    return trace < this.rule.samplePpm * fingerprintsPerPpm;
  }

  /** Returns null if no row of the scope can match. */
  forScope(scope: BlockScope, tenant: string): Pick<ScopeMatcher, 'matches'> | null {
    if (!appliesToTenant(this.rule, tenant)) return null;
    if (this.rule.query === '') return { matches: () => true };
    const matcher = (isRecordScope(scope) ? this.#records : this.#spans)?.forScope(scope) ?? null;
    return matcher?.verdict === 'none' ? null : matcher;
  }
}
