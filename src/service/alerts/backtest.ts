/** Runs the evaluation of a rule over past data, without writing anything. */
import type { AlertBacktest, AlertTransition } from '../../common/alert-types.ts';
import { formatLongDuration, pluralize } from '../../common/format.ts';
import type { Gap } from '../../common/gaps.ts';
import { limits } from '../../common/limits.ts';
import { sleep } from '../../platform/timers.ts';
import type { TimeRangeMs } from '../../query/time-range.ts';
import { AlertLog } from './alert-log.ts';
import { describeFailure } from './alert-round.ts';
import type { AlertRule, ThresholdRule, TraceRule } from './alert-rule.ts';
import { createThresholdState, type TriggerCursor } from './alert-state.ts';
import {
  evaluateThreshold,
  findWindowEndMs,
  getEvaluationIntervalMs,
  type ThresholdSource,
} from './threshold-evaluation.ts';
import { hasBatchThrough, TriggerReader, type TriggerVisit } from './trigger-reader.ts';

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
}

const timeoutGap: Gap = { kind: 'not-searched', reason: 'time' };
const omissionGap: Gap = { kind: 'not-searched', reason: 'limit' };

/** A month of evaluations, one per minute. */
const maxEvaluations = 45_000;
const evaluationsPerYield = 8;

export async function backtestRule(rule: AlertRule, options: BacktestOptions): Promise<AlertBacktest> {
  const { alert, tenant, kind } = rule;
  const findings: Findings = { transitions: [], values: [], skipped: [] };
  if (!options.views.visibility.allowsTenant(tenant))
    findings.skipped.push([
      omissionGap,
      `the request does not cover tenant ${tenant}: select it with --tenant or X-Scope-OrgID`,
    ]);
  else if (rule.kind === 'threshold') await backtestThreshold(rule, options, findings);
  else await AlertLog.use(options.views, (log) => backtestTraces(rule, log, options, findings));
  const transitions = findings.transitions.toSorted((a, b) => a.timeMs - b.timeMs);
  const fired = transitions.filter(({ state }) => state === 'firing').length;
  for (const [gap] of findings.skipped) options.onGap?.(gap);
  const skipped = findings.skipped.map(([, message]) => message);
  return {
    alert,
    tenant,
    kind,
    fired,
    examined: 0,
    lastSeenAtMs: null,
    unreadable: 0,
    late: 0,
    warnings: [],
    ...findings,
    skipped,
    transitions: transitions.slice(0, limits.alertTransitionsMax),
  };
}

const formatLength = (durationMs: number): string => formatLongDuration(Math.max(60, Math.ceil(durationMs / 1_000)));

const describeTimeout = (remainingMs: number): string =>
  `the test timed out before the last ${formatLength(remainingMs)} of the time range: narrow the range`;

/** Covers the triggers that arrived in the time range and whose deadlines have passed. */
async function backtestTraces(
  rule: TraceRule,
  log: AlertLog,
  { fromMs, toMs, nowMs, getRemainingMs, onProgress }: BacktestOptions,
  { transitions, skipped }: Findings,
): Promise<void> {
  const { alert, tenant } = rule;
  const startIndex = await log.findIndexBefore(fromMs);
  const lastIndex = await log.findIndexBefore(Math.min(toMs, nowMs - rule.afterMs));
  const expiredMs = Math.min(toMs, await log.readTimeMs(log.baseIndex)) - fromMs;
  if (log.baseIndex > 0 && expiredMs >= 0)
    skipped.push([
      { kind: 'expired' },
      `the first ${formatLength(expiredMs)} of the time range has expired from the log`,
    ]);
  let incompleteCount = 0;
  const visit: TriggerVisit['visit'] = (traceId, verdict) => {
    if (verdict === 'incomplete') incompleteCount += 1;
    else transitions.push({ alert, tenant, state: 'firing', timeMs: verdict.deadlineMs, traceId });
    return true;
  };
  const reader = new TriggerReader(log, rule);
  const cursor: TriggerCursor = { index: startIndex, batch: null };
  while (hasBatchThrough(cursor, lastIndex) && getRemainingMs() > 0) {
    onProgress((cursor.index - startIndex) / (lastIndex - startIndex));
    await reader.visitBatch(cursor, { startIndex, lastIndex, budgetMs: getRemainingMs(), visit });
  }
  if (cursor.index < lastIndex)
    skipped.push([timeoutGap, describeTimeout(toMs - (await log.readTimeMs(cursor.index + 1)))]);
  if (incompleteCount > 0)
    skipped.push([omissionGap, `${pluralize(incompleteCount, 'trace')} could not be read in full`]);
}

async function backtestThreshold(
  rule: ThresholdRule,
  options: BacktestOptions,
  { transitions, values, skipped }: Findings,
): Promise<void> {
  const { fromMs, toMs, getRemainingMs, views } = options;
  const state = createThresholdState(fromMs);
  const intervalMs = getEvaluationIntervalMs(rule);
  const failures: string[] = [];
  const lastEndMs = findWindowEndMs(rule, toMs);
  const firstEndMs = Math.max(intervalMs, Math.min(lastEndMs, findWindowEndMs(rule, fromMs - 1) + intervalMs));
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
      const transition = await evaluateThreshold(rule, state, endMs, options);
      if (transition !== null) transitions.push(transition);
      values.push({ timeMs, value: state.details.value ?? null });
    } catch (error) {
      failures.push(describeFailure(error));
    }
  }
  if (failures.length > 0)
    skipped.push([omissionGap, `${pluralize(failures.length, 'evaluation')} failed: ${failures.at(-1)}`]);
}
