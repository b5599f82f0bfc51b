/**
 * Backtests a trace rule on imported spans. They arrive long after they started, so the triggers of a past range are not
 * among its arrivals. An import also has an order of its own, which makes deadlines meaningless, so each of those traces
 * is judged as it is now.
 */
import type { Gap } from '../../common/gaps.ts';
import { minuteMs, nsPerMs } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { joinTraces } from '../../query/join/trace-join.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { ReadView } from '../../query/read-view.ts';
import { SpanScan } from '../../query/scan/span-scan.ts';
import { type TimeRangeMs, type TimeRangeNs, toTimeRangeNs } from '../../query/time-range.ts';
import type { AlertLog } from './alert-log.ts';
import type { TraceRule } from './alert-rule.ts';

export interface LateTriggerRequest {
  /** The start times of the triggers. */
  readonly starts: TimeRangeMs;
  /** The arrivals up to this entry have been evaluated. */
  readonly afterIndex: number;
  readonly getRemainingMs: () => number;
}

export interface LateTriggers {
  count: number;
  lastStartMs: number;
  /** For each trace that matches: the start of its first late trigger. */
  readonly firings: Map<string, number>;
  readonly gaps: Gap[];
}

/** An exporter that batches or retries takes this long, so a span that arrives sooner has not been imported. */
const minDelayMs = minuteMs;
const blocksPerVisit = 16;

export async function evaluateLateTriggers(
  rule: TraceRule,
  log: AlertLog,
  request: LateTriggerRequest,
): Promise<LateTriggers> {
  const { starts, afterIndex, getRemainingMs } = request;
  const result: LateTriggers = { count: 0, lastStartMs: 0, firings: new Map(), gaps: [] };
  if (starts.toMs <= starts.fromMs) return result;
  const time = toTimeRangeNs(starts);
  const deadlineMs = log.view.clock.monotonicMs() + getRemainingMs();
  const view = { ...log.view, deadlineMs, visibility: log.view.visibility.narrowToTenant(rule.tenant) };
  const scan = new SpanScan(view, getPrimarySpanCondition(rule.traces), time, { isDistinct: true });
  let matches: ReadonlySet<string> | null = null;
  const delayMs = Math.max(rule.afterMs, minDelayMs);
  for (const window of log.listWindows('spans', afterIndex, log.lastIndex)) {
    if (Math.min(window.times.near.min, window.times.far.min) + delayMs > window.timeMs) continue;
    const blocks = (await scan.findCandidates(window)).filter(({ index }) => index > afterIndex);
    for (let start = 0; start < blocks.length; start += blocksPerVisit) {
      if (getRemainingMs() <= 0) return { ...result, gaps: [...result.gaps, { kind: 'not-searched', reason: 'time' }] };
      const triggers: (readonly [traceId: string, startMs: number])[] = [];
      await scan.visit(blocks.slice(start, start + blocksPerVisit), (_, bytes, fields, arrivalMs = Infinity) => {
        if (arrivalMs > Number(fields.endNs / nsPerMs) + delayMs)
          triggers.push([
            bytes.toString('hex', fields.traceIdOffset, fields.traceIdOffset + traceIdBytes),
            Number(fields.startNs / nsPerMs),
          ]);
      });
      if (triggers.length > 0) matches ??= await findMatches(rule, view, time, result.gaps);
      result.count += triggers.length;
      for (const [traceId, startMs] of triggers) {
        result.lastStartMs = Math.max(result.lastStartMs, startMs);
        if (matches?.has(traceId) === true)
          result.firings.set(traceId, Math.min(startMs, result.firings.get(traceId) ?? Infinity));
      }
    }
  }
  return result;
}

async function findMatches(
  { traces }: TraceRule,
  view: ReadView,
  time: TimeRangeNs,
  gaps: Gap[],
): Promise<Set<string>> {
  const traceIds = new Set<string>();
  const add = (traceId: Uint8Array): void => void traceIds.add(Buffer.from(traceId).toString('hex'));
  const end = await joinTraces({ traces, time }, view, {
    visitTrace: (_, traceId) => {
      add(traceId);
      return [];
    },
    visitRows: async (table, rows) => {
      for (const row of rows) add(table.ids.getId(row));
    },
  });
  gaps.push(...end.gaps);
  if (end.searchedToNs !== null) gaps.push({ kind: 'not-searched', reason: 'time' });
  return traceIds;
}
