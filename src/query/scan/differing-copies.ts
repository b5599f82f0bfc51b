/**
 * Finds spans that were sent again with other contents, for example first while in progress (rule S7 in
 * docs/protocol.md). Nothing shows which version is right, so all are counted, and the result must say so. The index
 * marks the suspects, and their traces are read to confirm them.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { isDifferingCopy } from '../../store/index/duplicate-marks.ts';
import { computeContentKey } from '../../store/segments/span-keys.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { decodeServiceName } from '../filter/string-predicates.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ReadView } from '../read-view.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { OpenBlockCache } from '../spans/block-cache.ts';
import { computeSpanKey } from '../spans/block-spans.ts';
import { SpanScan } from './span-scan.ts';
import { type SpanSlice, visitEachSpan } from '../spans/span-slice.ts';
import { readTraceSpans } from '../spans/trace-spans.ts';

/** Beyond this many traces, the suspects are assumed to matter. */
const maxConfirmedTraces = 64;

/** Whether a trace has a span with several versions, of which at least one matches. Its spans must be deduplicated. */
export function* hasDifferingCopies(
  spans: readonly SpanSlice[],
  matcher: SpanMatcher,
  { fromNs, toNs }: TimeRangeNs,
): Generator<void, boolean, void> {
  const matchesById = new Map<string, boolean>();
  const state = { isFound: false };
  yield* visitEachSpan(spans, (scope, bytes, fields) => {
    const { startNs, kind, traceIdOffset, spanIdOffset } = fields;
    if (isRecordScope(scope) || startNs < fromNs || startNs > toNs) return;
    const key = computeSpanKey(bytes, traceIdOffset, spanIdOffset);
    const id = `${key} ${startNs} ${kind} ${readTenant(scope)} ${decodeServiceName(scope)}`;
    const isMatch = matchesById.get(id) === true || matcher.forScope(scope).matches(bytes, fields);
    state.isFound ||= isMatch && matchesById.has(id);
    matchesById.set(id, isMatch);
  });
  return state.isFound;
}

/** Keeps only the tests on which all versions of a span agree. */
function keepIdentityTests(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(keepIdentityTests) };
  const isKept = ['service', 'span-kind', 'tenant', 'tenant-set', 'trace-id'].includes(condition.kind);
  return isKept ? condition : { kind: 'and', operands: [] };
}

/** Whether the spans of a node that meet a condition may include such a span. */
export async function mayMatchDifferingCopies(
  view: ReadView,
  condition: SpanCondition,
  time: TimeRangeNs,
): Promise<boolean> {
  const [checkedIds, cache] = [new Set<string>(), new OpenBlockCache(view.codec)];
  let search: { readonly scan: SpanScan; readonly matcher: SpanMatcher } | undefined;
  for (const window of view.windows(time)) {
    const { counts, readMarks } = await window.readDuplicates();
    if (counts.every(({ differingCount }) => differingCount === 0)) continue;
    const { scan, matcher } = (search ??= {
      scan: new SpanScan(view, keepIdentityTests(condition), time, { contents: 'spans' }),
      matcher: compileSpanCondition(condition),
    });
    const marksByBlock = new Map((await readMarks())?.map(({ block, marks }) => [block, marks]));
    for (const block of await scan.findCandidates(window)) {
      const keys = new Set(
        marksByBlock
          .get(block.index)
          ?.filter(isDifferingCopy)
          .map(({ key }) => key),
      );
      if (keys.size === 0) continue;
      if (view.clock.monotonicMs() >= view.deadlineMs) return true;
      const traceIds = new Set<string>();
      await scan.visit([block], (scope, bytes, fields) => {
        if (keys.has(computeContentKey(scope, bytes, fields)))
          traceIds.add(decodeLatin1(bytes.subarray(fields.traceIdOffset, fields.traceIdOffset + traceIdBytes)));
      });
      for (const id of traceIds.difference(checkedIds)) {
        if (checkedIds.add(id).size > maxConfirmedTraces) return true;
        const spans = await view.executor.run(await readTraceSpans(view, Buffer.from(id, 'latin1'), cache));
        if (await view.executor.run(hasDifferingCopies(spans, matcher, time))) return true;
      }
    }
  }
  return false;
}
