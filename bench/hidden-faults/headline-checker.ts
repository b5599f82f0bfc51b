/**
 * Checks what a headline claims against the ground truth of a simulated bank, without using any of the node's counts.
 *
 * - Direction and numbers: they are parsed from the text, and recomputed from the generated spans.
 * - Cause: an injected fault must be able to produce this kind of change in this service.
 * - Times: that fault must have begun, and ended or not, when the change says so.
 */
import type { DetectedChange } from '../../src/common/api-types.ts';
import { formatChange, isApproximateTime } from '../../src/common/format-change.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import { isRequest, type WatchedSpan } from '../../src/service/changes/watched-span.ts';
import { roundStartMs } from '../../test/service/changes/bank-round.ts';
import type { HiddenFault } from '../../test/service/changes/hidden-faults.ts';

/** A change may be reported as ongoing for this long after its fault ended, because a recovery takes time to prove. */
const maxRecoveryLagMinutes = 5;
/** How far a time that is shown without "about" may be from the truth. */
const maxExactErrorMinutes = 3;
/** Rates and ratios are printed with two significant digits. */
const maxRoundingError = 0.05;
/** A percentile is the upper bound of a histogram bucket, printed with three significant digits. */
const maxPercentileError = 0.07;
/** The attributes that all requests of a trace share. */
const traceKeys = ['tenant.id', 'user.tier', 'app.platform', 'feature.new_ledger_ui'];

interface Call extends Pick<WatchedSpan, 'name' | 'resource' | 'durationMs' | 'hasFailed'> {
  readonly minute: number;
  readonly to: string | null;
  readonly isRequest: boolean;
  /** In the order of `traceKeys`. */
  readonly traceValues: readonly (string | undefined)[];
}

export class HeadlineChecker {
  readonly #callsByService = new Map<string, Call[]>();

  readonly record = (trace: readonly WatchedSpan[]): void => {
    const traceValues = traceKeys.map((key) => trace[0]?.attributes.get(key));
    for (const span of trace) {
      const { name, resource, durationMs, hasFailed, startMs, peer } = span;
      const calls = this.#callsByService.get(resource.service) ?? [];
      this.#callsByService.set(resource.service, calls);
      const minute = (startMs - roundStartMs) / minuteMs;
      const to = peer?.value ?? null;
      calls.push({ name, resource, durationMs, hasFailed, minute, to, isRequest: isRequest(span), traceValues });
    }
  };

  /** Returns the false claims of a change. `lastMinute` is the end of the data that the node analyzed. */
  check(change: DetectedChange, scenario: Scenario, lastMinute: number): string[] {
    return [...this.#checkNumbers(change, scenario), ...checkTimes(change, scenario, lastMinute)];
  }

  *#checkNumbers(change: DetectedChange, { toScenarioMinute }: Scenario): Generator<string, void, void> {
    const claim = parseClaim(formatChange(change));
    const { kind, service, operation, to, attribute, time, baseline } = change;
    if (claim === null || baseline === undefined) {
      yield 'the headline reports no increase';
      return;
    }
    const selectPeriod = (range: DetectedChange['time']): readonly Call[] => {
      const [from, until] = [BigInt(range.from), BigInt(range.to) + 1n].map((ns) =>
        toScenarioMinute(Number(ns / nsPerMs)),
      ) as [number, number];
      return (this.#callsByService.get(service) ?? []).filter(({ minute }) => minute >= from && minute < until);
    };
    const isOperation = (call: Call): boolean =>
      operation === null ? call.isRequest : call.name === operation && call.to === to;
    const isDescribed = (call: Call): boolean =>
      isOperation(call) &&
      (attribute === null ||
        (call.resource.attributes.get(attribute.key) ?? call.traceValues[traceKeys.indexOf(attribute.key)]) ===
          attribute.value);
    const measure = (period: readonly Call[], isSelected: (call: Call) => boolean): number => {
      const calls = period.filter(isSelected);
      if (kind === 'calls') return calls.length / period.filter((call) => call.isRequest).length;
      if (kind === 'failed') return calls.filter(({ hasFailed }) => hasFailed).length / calls.length;
      const durations = calls.map(({ durationMs }) => durationMs).toSorted((a, b) => a - b);
      return durations[Math.ceil((claim.percentile * durations.length) / 100) - 1] ?? Number.NaN;
    };
    const [during, before] = [selectPeriod(time), selectPeriod(baseline.time)];
    const actual = measure(during, isDescribed);
    // `qOf` selects the spans that a rate is relative to. It differs if the attribute value is new or rare, in which
    // case the baseline is the whole operation.
    const actualBaseline = measure(before, baseline.qOf === change.qOf ? isDescribed : isOperation);
    const tolerance = kind === 'slow' ? maxPercentileError : maxRoundingError;
    const isClose = (stated: number, truth: number): boolean => Math.abs(stated - truth) <= tolerance * truth + 1e-4;
    if (BigInt(baseline.time.to) >= BigInt(time.from)) yield 'the baseline does not precede the change';
    if (!(claim.after > claim.before && actual > actualBaseline)) yield 'the value did not increase';
    if (!isClose(claim.after, actual)) yield `the value was ${actual}`;
    if (!isClose(claim.before, actualBaseline)) yield `the baseline was ${actualBaseline}`;
    const calls = during.filter(isDescribed);
    const counts = `${calls.filter(({ hasFailed }) => hasFailed).length} of ${calls.length}`;
    if (claim.counts !== null && claim.counts !== counts) yield `${counts} calls failed`;
  }
}

interface Scenario {
  readonly faults: readonly HiddenFault[];
  readonly toScenarioMinute: (ms: number) => number;
}

function* checkTimes(
  change: DetectedChange,
  { faults, toScenarioMinute }: Scenario,
  lastMinute: number,
): Generator<string, void, void> {
  const { kind, service, time, sinceMs, untilMs, untilRangeMs } = change;
  const isStatedTime = (minute: number, estimateMs: number, rangeMs: readonly [number, number]): boolean =>
    isApproximateTime(estimateMs, rangeMs)
      ? minute >= toScenarioMinute(rangeMs[0]) && minute <= toScenarioMinute(rangeMs[1])
      : Math.abs(minute - toScenarioMinute(estimateMs)) <= maxExactErrorMinutes;
  const causes = faults.filter((fault) => fault.minute < lastMinute && fault.canCause(kind, service));
  if (causes.length === 0) {
    yield 'no injected fault explains the change';
    return;
  }
  const startMs = Number(BigInt(time.from) / nsPerMs);
  if (!causes.some(({ minute }) => isStatedTime(minute, startMs, sinceMs)))
    yield `the fault began in minute ${causes.map(({ minute }) => minute).join(' or ')}`;
  if (untilMs === null) {
    if (causes.every(({ endMinute }) => lastMinute > endMinute + maxRecoveryLagMinutes))
      yield 'the fault has already ended';
  } else if (!causes.some(({ endMinute }) => isStatedTime(endMinute, untilMs, untilRangeMs ?? [untilMs, untilMs])))
    yield `the fault ended in minute ${causes.map(({ endMinute }) => endMinute).join(' or ')}`;
}

/** Rates are fractions, and durations are in ms. */
interface Claim {
  readonly before: number;
  readonly after: number;
  readonly percentile: number;
  /** Example: `107 of 2130` */
  readonly counts: string | null;
}

const unitFactors: Readonly<Record<string, number>> = { '%': 0.01, ' s': 1_000, ' ms': 1, ' µs': 0.001 };

function parseClaim(headline: string): Claim | null {
  const text = headline.replaceAll(',', '');
  const match = / rose from <?([\d.]+)(%| [mµ]?s)? to (?:about )?([\d.]+)(%| [mµ]?s)?/.exec(text);
  if (match === null) return null;
  const [, before, beforeUnit = '', after, afterUnit = ''] = match;
  return {
    before: Number(before) * (unitFactors[beforeUnit] ?? 1),
    after: Number(after) * (unitFactors[afterUnit] ?? 1),
    percentile: Number(/: p(\d+) latency/.exec(text)?.[1]),
    counts: /\((\d+ of \d+) calls\)/.exec(text)?.[1] ?? null,
  };
}
