/**
 * Finds a span whose finished versions disagree on a measured amount (rule S7 in docs/protocol.md). Nothing shows which
 * one is right, so the result is incomplete. The index marks the suspects, and their traces are read to confirm them.
 */
import type { Gap } from '../../common/gaps.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { formatVersionId, isFinished } from '../../otlp/span-versions.ts';
import { hashAttributeName } from '../../store/index/disputed-attributes.ts';
import { computeContentKey } from '../../store/segments/span-keys.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import { getPrimarySpanCondition } from '../language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import { OpenBlockCache } from '../spans/block-cache.ts';
import { type AmountFormatter, type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import { readTraceSpans } from '../spans/trace-spans.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { AttributeNumberReader } from '../values/attribute-numbers.ts';
import { SpanScan } from './span-scan.ts';

export interface AmountSelection {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** Per amount: its attributes, in order of precedence. */
  readonly amounts: readonly (readonly string[])[];
}

/** Collects the evidence from the sources of one read. It names only one trace. */
export class DisputeFinder {
  gaps: readonly Gap[] = [];
  /** Undefined if no amount is measured. */
  readonly formatAmounts: AmountFormatter | undefined;
  readonly #selection: AmountSelection;
  #matcher: SpanMatcher | undefined;

  constructor(selection: AmountSelection) {
    const readers = selection.amounts.map((attributes) => new AttributeNumberReader(attributes));
    const formatAmounts: AmountFormatter = (...span) =>
      readers
        .map(({ read }) => read(...span).map(formatAmount))
        .map((texts) => texts.toSorted().join())
        .join(';');
    this.#selection = selection;
    this.formatAmounts = readers.length === 0 ? undefined : formatAmounts;
  }

  /** `traceId` is in hex. */
  report(traceId: string | undefined): void {
    if (traceId !== undefined) this.gaps = [{ kind: 'disputed', trace: traceId }];
  }

  /** Checks the spans of a matching trace of which at least one version is measured. */
  *checkTrace(spans: readonly SpanSlice[], traceId: Uint8Array): Generator<void, void, void> {
    const { formatAmounts } = this;
    if (formatAmounts === undefined || spans.every(({ isSuperseded }) => isSuperseded !== true)) return;
    const { traces, time } = this.#selection;
    const matcher = (this.#matcher ??= compileSpanCondition(getPrimarySpanCondition(traces)));
    const groups = new Map<string, { readonly amounts: Set<string>; isMatch: boolean }>();
    yield* visitEachSpan(spans, (scope, bytes, fields) => {
      if (isRecordScope(scope) || !isFinished(fields)) return;
      const group = groups.getOrInsert(formatVersionId(scope, bytes, fields), { amounts: new Set(), isMatch: false });
      const { startNs } = fields;
      group.amounts.add(formatAmounts(scope, bytes, fields));
      group.isMatch ||=
        startNs >= time.fromNs && startNs <= time.toNs && matcher.forScope(scope).matches(bytes, fields);
    });
    if (groups.values().some(({ amounts, isMatch }) => isMatch && amounts.size > 1)) this.report(traceId.toHex());
  }

  /** Checks the logs of a node. */
  async checkLogs(view: ReadView): Promise<void> {
    if (this.formatAmounts === undefined || this.gaps.length > 0) return;
    const cache = new OpenBlockCache(view.codec);
    let matcher: TraceMatcher | undefined;
    for await (const id of this.#listSuspects(view)) {
      if (view.clock.monotonicMs() >= view.deadlineMs) this.gaps = [{ kind: 'not-searched', reason: 'time' }];
      else {
        const traceId = Buffer.from(id, 'latin1');
        const stored = await view.executor.run(await readTraceSpans(view, traceId, cache));
        matcher ??= new TraceMatcher(this.#selection.traces, allTime);
        const spans = await view.executor.run(matcher.link(stored));
        await view.executor.run(matcher.evaluate(spans, view.onOmittedRecords));
        if (matcher.rank !== null) await view.executor.run(this.checkTrace(spans, traceId));
      }
      if (this.gaps.length > 0) return;
    }
  }

  /** Yields distinct trace IDs as latin1 strings. */
  async *#listSuspects(view: ReadView): AsyncGenerator<string, void, void> {
    const { traces, time, amounts } = this.#selection;
    const names = amounts.flat().flatMap((name) => [name, ...listMapNames(name)]);
    const hashes = new Set(names.map((name) => hashAttributeName(Buffer.from(name))));
    const listedIds = new Set<string>();
    let scan: SpanScan | undefined;
    for (const window of view.windows(time)) {
      const { counts, readMarks } = await window.readDuplicates();
      if (counts.every(({ hasDisputes }) => !hasDisputes)) continue;
      const marksByBlock = new Map(
        (await readMarks())
          ?.filter(({ disputedAttributes }) => disputedAttributes.some((hash) => hashes.has(hash)))
          .map(({ block, marks }) => [block, marks.filter(({ isDisputed }) => isDisputed)]),
      );
      if (marksByBlock.size === 0) continue;
      scan ??= new SpanScan(view, keepIdentityTests(getPrimarySpanCondition(traces)), time, { contents: 'spans' });
      for (const block of await scan.findCandidates(window, (index) => marksByBlock.has(index))) {
        const keys = new Set(marksByBlock.get(block.index)?.map(({ key }) => key));
        const ids = new Set<string>();
        await scan.visit([block], (scope, bytes, fields) => {
          if (keys.has(computeContentKey(scope, bytes, fields)))
            ids.add(bytes.toString('latin1', fields.traceIdOffset, fields.traceIdOffset + traceIdBytes));
        });
        for (const id of ids.difference(listedIds)) {
          listedIds.add(id);
          yield id;
        }
      }
    }
  }
}

const formatAmount = (amount: ReturnType<AttributeNumberReader['read']>[number]): string =>
  typeof amount === 'object' ? Object.values(amount).join('/') : String(amount);

/** Keeps only the tests on which all versions of a span agree. */
function keepIdentityTests(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(keepIdentityTests) };
  const isKept = ['service', 'span-kind', 'tenant', 'tenant-set', 'trace-id'].includes(condition.kind);
  return isKept ? condition : { kind: 'and', operands: [] };
}
