/** Runs the evaluation of a rule over past data, without writing anything. */
import type { AlertBacktest, AlertTransition } from '../../common/alert-types.ts';
import { formatCount, formatLongDuration, pluralize } from '../../common/format.ts';
import { describeGaps, type Gap, mergeGaps } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { sleep } from '../../platform/timers.ts';
import { compareStrings } from '../../query/merge.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../../query/time/time-range.ts';
import { measureSpans } from '../measure-spans.ts';
import { AlertLog } from './alert-log.ts';
import { describeFailure, type ThresholdSource } from './alert-round.ts';
import {
  type AlertRule,
  findWindowEndMs,
  getEvaluationIntervalMs,
  type ThresholdRule,
  type TraceRule,
} from './alert-rule.ts';
import { createThresholdState, isOpen, type RuleState, type TriggerCursor } from './alert-state.ts';
import { evaluateLateTriggers } from './late-triggers.ts';
import { findPendingSpans, type PendingSpans } from './long-spans.ts';
import { formatLateCount, MissedSpans } from './missed-spans.ts';
import { listCoverageWarnings } from './rule-status.ts';
import { applyMeasurement } from './threshold-evaluation.ts';
import { type JoinedSlice, TriggerJoin } from './trigger-join.ts';
import { hasBatchThrough, TriggerReader, type TriggerVisit } from './trigger-reader.ts';
import { checkNames } from './unseen-names.ts';
import { measureWindow } from './window-measurement.ts';

export interface BacktestOptions extends ThresholdSource, TimeRangeMs {
  readonly nowMs: number;
  readonly getRemainingMs: () => number;
  /** Called for each message in `skipped`. */
  readonly onGap?: (gap: Gap) => void;
  readonly onProgress: (fraction: number) => void;
}

interface Findings {
  readonly transitions: AlertTransition[];
  readonly values: AlertBacktest['values'][number][];
  readonly skipped: [Gap, message: string][];
  readonly coverage: RuleState['coverage'];
  /** Whether no window with spans has reached `min_count`. */
  hasTooFew?: boolean;
  /** For a threshold rule: the matching spans that started in any of its windows. */
  spanCount?: number;
}

const timeoutGap: Gap = { kind: 'not-searched', reason: 'time' };
const omissionGap: Gap = { kind: 'not-searched', reason: 'limit' };

/** A month of evaluations, one per minute. */
const maxEvaluations = 45_000;
const evaluationsPerYield = 8;

export async function backtestRule(rule: AlertRule, options: BacktestOptions): Promise<AlertBacktest> {
  const { alert, tenant, kind } = rule;
  const coverage = { examined: 0, lastSeenAtMs: null, unreadable: 0, late: 0 };
  const findings: Findings = { transitions: [], values: [], skipped: [], coverage };
  const isVisible = options.views.visibility.allowsTenant(tenant);
  if (!isVisible)
    findings.skipped.push([
      omissionGap,
      `the request does not cover tenant ${tenant}: select it with --tenant or X-Scope-OrgID`,
    ]);
  else if (rule.kind === 'threshold') await backtestThreshold(rule, options, findings);
  else await AlertLog.use(options.views, (log) => backtestTraces(rule, log, options, findings));
  const range = { fromMs: options.fromMs, toMs: options.toMs };
  const hasTime = isVisible && options.getRemainingMs() > 0;
  const nameWarnings = hasTime ? await checkNames(rule, options.views, range, 'the time range') : [];
  const transitions = findings.transitions.toSorted(
    (a, b) => a.timeMs - b.timeMs || compareStrings(a.traceId ?? '', b.traceId ?? ''),
  );
  const fired = transitions.filter(({ state }) => state === 'firing').length;
  for (const [gap] of findings.skipped) options.onGap?.(gap);
  const skipped = findings.skipped.map(([, message]) => message);
  return {
    alert,
    tenant,
    kind,
    fired,
    ...coverage,
    summary: isVisible ? summarize(rule, findings) : 'Examined nothing.',
    warnings: isVisible ? [...listCoverageWarnings(rule, coverage, findings.hasTooFew), ...nameWarnings] : [],
    values: findings.values,
    skipped,
    transitions: transitions.slice(0, limits.alertTransitionsMax),
  };
}

/** `examined` describes a single window of a threshold rule, and `late` has a cap. This names what was covered. */
function summarize(rule: AlertRule, { coverage: { examined, late }, values, spanCount }: Findings): string {
  if (rule.kind === 'trace') {
    const arrivals = `Examined ${pluralize(examined - late, 'trigger')} that arrived in the time range`;
    return late === 0
      ? `${arrivals}.`
      : `${arrivals}, and ${formatCount(late)} that started in it but arrived later, whose traces were judged as they are now.`;
  }
  const windows = pluralize(values.length, 'window');
  const spans = spanCount === undefined ? windows : `${pluralize(spanCount, 'span')} in ${windows}`;
  const lateText = late === 0 ? '' : `, including ${formatLateCount(late)} that arrived late`;
  return `Examined ${spans}${lateText}.`;
}

const formatLength = (durationMs: number): string => formatLongDuration(Math.max(60, Math.ceil(durationMs / 1_000)));

const describeTimeout = (remainingMs: number): string =>
  `the test timed out before the last ${formatLength(remainingMs)} of the time range: narrow the range`;

/** Covers the triggers that arrived in the time range and whose deadlines have passed, and those imported into it. */
async function backtestTraces(
  rule: TraceRule,
  log: AlertLog,
  { fromMs, toMs, nowMs, getRemainingMs, onProgress }: BacktestOptions,
  { transitions, skipped, coverage }: Findings,
): Promise<void> {
  const { alert, tenant } = rule;
  const range = { fromMs, toMs: Math.min(toMs, nowMs - rule.afterMs) };
  const startIndex = await log.findIndexBefore(fromMs);
  const lastIndex = await log.findIndexBefore(range.toMs);
  const expiredMs = Math.min(toMs, await log.readTimeMs(log.baseIndex)) - fromMs;
  if (log.baseIndex > 0 && expiredMs >= 0)
    skipped.push([
      { kind: 'expired' },
      `the first ${formatLength(expiredMs)} of the time range has expired from the log`,
    ]);
  const incompleteIds = new Set<string>();
  const visit: TriggerVisit['visit'] = (traceId, verdict) => {
    if (verdict === 'incomplete') coverage.unreadable = incompleteIds.add(traceId).size;
    else transitions.push({ alert, tenant, state: 'firing', timeMs: verdict.deadlineMs, traceId });
    return true;
  };
  const reader = new TriggerReader(log, rule);
  const cursor: TriggerCursor = { index: startIndex, batch: null };
  const reportProgress = (): void => onProgress((cursor.index - startIndex) / (lastIndex - startIndex));
  const visitSlice = async (slice: JoinedSlice): Promise<boolean> => {
    const entries = { startIndex, afterIndex: cursor.index, lastIndex: slice.lastIndex };
    for (const traceId of slice.traceIds) {
      if (getRemainingMs() <= 0) return false;
      const verdict = await reader.verdicts.findFiring(traceId, entries);
      if (verdict !== null) await visit(traceId, verdict);
    }
    return true;
  };
  // Only a long backtest has the time to join large slices. The reader takes whatever the join leaves.
  const join = log.view.progress === undefined ? null : new TriggerJoin(log, rule, range);
  while (join !== null && cursor.index < lastIndex && getRemainingMs() > 0) {
    reportProgress();
    const slice = await join.joinNext(cursor.index, lastIndex, log.view.clock.monotonicMs() + getRemainingMs());
    if (slice === null || !(await visitSlice(slice))) break;
    coverage.examined += slice.triggerCount;
    if (slice.triggerCount > 0) coverage.lastSeenAtMs = slice.lastArrivalMs;
    cursor.index = slice.lastIndex;
  }
  while (hasBatchThrough(cursor, lastIndex) && getRemainingMs() > 0) {
    reportProgress();
    await reader.visitBatch(cursor, { startIndex, lastIndex, budgetMs: getRemainingMs(), coverage, visit });
  }
  if (cursor.index < lastIndex)
    skipped.push([timeoutGap, describeTimeout(toMs - (await log.readTimeMs(cursor.index + 1)))]);
  const late = await evaluateLateTriggers(rule, log, { starts: range, afterIndex: lastIndex, getRemainingMs });
  const firedIds = new Set(transitions.map(({ traceId }) => traceId));
  for (const [traceId, startMs] of late.firings)
    if (!firedIds.has(traceId))
      transitions.push({ alert, tenant, state: 'firing', timeMs: startMs + rule.afterMs, traceId });
  coverage.examined += late.count;
  coverage.late = late.count;
  if (late.count > 0) coverage.lastSeenAtMs = Math.max(coverage.lastSeenAtMs ?? 0, late.lastStartMs);
  for (const gap of mergeGaps(late.gaps))
    skipped.push([
      gap,
      `some triggers that arrived later were not evaluated. ${describeGaps([gap], 'time range').join(' ')}`,
    ]);
  if (incompleteIds.size > 0)
    skipped.push([omissionGap, `${pluralize(incompleteIds.size, 'trace')} could not be read in full`]);
}

/**
 * Counts long spans as the live evaluation does. It also counts the late spans that had ended when their window was due,
 * so that a rule can be tried on imported spans. The warnings give their number.
 */
async function backtestThreshold(rule: ThresholdRule, options: BacktestOptions, findings: Findings): Promise<void> {
  const { transitions, values, skipped, coverage } = findings;
  const { fromMs, toMs, nowMs, getRemainingMs, estimateCost } = options;
  const views = options.views.narrowToTenant(rule.tenant);
  const [state, missed, reads] = [createThresholdState(rule, fromMs), new MissedSpans(rule), options.toReads(views)];
  const intervalMs = getEvaluationIntervalMs(rule);
  const failures: string[] = [];
  const lastEndMs = findWindowEndMs(rule, toMs);
  const firstEndMs = Math.max(intervalMs, Math.min(lastEndMs, findWindowEndMs(rule, fromMs - 1) + intervalMs));
  if (firstEndMs > lastEndMs) return;
  const starts = { fromMs: Math.max(0, firstEndMs - rule.windowMs), toMs: lastEndMs };
  const arrivals = { fromMs: starts.fromMs, toMs: nowMs + 1 };
  let pending: PendingSpans = { windowEnds: new Set(), arrivals: new Map() };
  try {
    coverage.late = await AlertLog.use(views, (log) => missed.advance(log, arrivals, 0, starts));
    pending = await findPendingSpans(rule, views, starts);
  } catch (error) {
    skipped.push([omissionGap, `long and late spans could not be read: ${describeFailure(error)}`]);
  }
  const sink = { transitions, caveats: {}, isFull: () => false };
  for (let endMs = firstEndMs; endMs <= lastEndMs; endMs += intervalMs) {
    const timeMs = endMs + rule.afterMs;
    options.onProgress((endMs - firstEndMs) / (lastEndMs + intervalMs - firstEndMs));
    if (getRemainingMs() <= 0 || values.length + failures.length >= maxEvaluations) {
      skipped.push([timeoutGap, describeTimeout(toMs - timeMs)]);
      break;
    }
    // An empty window is measured without I/O, so a long run of them would block the event loop.
    if ((values.length + failures.length) % evaluationsPerYield === 0)
      await sleep(views.node.context.platform.clock, 0);
    try {
      const window = { fromMs: Math.max(0, endMs - rule.windowMs), toMs: endMs };
      const measurement = await measureWindow(rule, {
        ...window,
        reads,
        estimateCost,
        moved: missed.moved,
        arrivals: pending.windowEnds.has(endMs) ? pending.arrivals : undefined,
      });
      const result = applyMeasurement(rule, state, endMs, measurement, sink);
      for (const series of Object.values(state.groups)) if (!isOpen(series.alert)) series.alert = null;
      // Windows overlap, so one stands for the range: that with the most unreadable values, or else the fullest.
      const { examined, unreadable } = measurement;
      if ((unreadable - coverage.unreadable || examined - coverage.examined) > 0)
        Object.assign(coverage, { examined, unreadable });
      if (examined > unreadable) findings.hasTooFew = (findings.hasTooFew ?? true) && measurement.hasTooFew;
      coverage.lastSeenAtMs = state.coverage.lastSeenAtMs;
      if (result !== 'full' && result.error !== null) failures.push(result.error);
      else values.push({ timeMs, value: state.details.value ?? null });
    } catch (error) {
      failures.push(describeFailure(error));
    }
  }
  if (getRemainingMs() > 0) {
    const request = { traces: rule.traces, time: toTimeRangeNs(starts), measures: [{ kind: 'count' }] } as const;
    // The count is only a description, so its failure must not end the test.
    const { result } = (await measureSpans(reads, 'stale', request).catch(() => null)) ?? {};
    if (result?.notSearched.every(({ reason }) => reason !== 'timeout') === true)
      findings.spanCount = result.total.spans;
  }
  if (failures.length > 0)
    skipped.push([omissionGap, `${pluralize(failures.length, 'evaluation')} failed: ${failures.at(-1)}`]);
}
