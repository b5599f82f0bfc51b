/** The true answers to the variants of the day benchmark's questions, from a naive evaluation of every payment. */
import { dayMs, hourMs, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { sumBy } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import type { Background } from './background.ts';
import { addToTotal, formatGroupKey, formatStepKey, type PaymentFacts, type Totals } from './payments.ts';

/** Revenue is in cents. Spans without a value have the empty key. */
export interface VariantTruth {
  /** Like a range that ends now, it has a fraction of a second at each end. */
  readonly recentRange: TimeRange;
  readonly recentRevenueByCurrency: Totals;
  readonly revenueByMerchantAndCurrency: Totals;
  readonly revenueByMerchantCurrencyAndError: Totals;
  readonly errorRate: number;
  readonly errorRateByCurrency: Totals;
  readonly slowRevenueByCurrency: Totals;
  readonly slowSpansByMethod: Totals;
  readonly customersByCurrency: Totals;
  readonly revenueByCurrencyAndLocalDay: Totals;
  readonly revenueByChannel: Totals;
  /** Only a messy day has the log records with the outcomes. */
  readonly revenueByReviewOutcome: Totals;
}

/** Payments last whole milliseconds, so rounding cannot move one across this threshold. */
export const slowThresholdMs = 100.5;

/** Its midnight is not a whole hour in UTC, and it has no daylight saving time. */
export const calendarZone = { name: 'Asia/Kolkata', offsetMs: 5 * hourMs + 30 * minuteMs };

const recentRangeMs = 23 * hourMs;

const sumCents = (payments: readonly PaymentFacts[]): number => sumBy(payments, ({ cents }) => cents);
const countCustomers = (payments: readonly PaymentFacts[]): number =>
  new Set(payments.map(({ customer }) => customer)).size;
const computeErrorRate = (payments: readonly PaymentFacts[]): number =>
  payments.filter(({ isFailed }) => isFailed).length / payments.length;
const getCurrency = ({ currency }: PaymentFacts): string => currency;

function totalBy(
  payments: readonly PaymentFacts[],
  getKey: (payment: PaymentFacts) => string,
  reduce = sumCents,
): Totals {
  return Object.fromEntries(Array.from(Map.groupBy(payments, getKey), ([key, group]) => [key, reduce(group)]));
}

export function computeVariantTruth(payments: readonly PaymentFacts[], background: Background): VariantTruth {
  const recentRange = selectRecentRange(payments);
  const recent = payments.filter(
    ({ billingStartUs }) => billingStartUs >= recentRange.fromMs * 1_000 && billingStartUs < recentRange.toMs * 1_000,
  );
  const slow = payments.filter(({ billingDurationMs }) => billingDurationMs > slowThresholdMs);
  return {
    recentRange,
    recentRevenueByCurrency: totalBy(recent, getCurrency),
    revenueByMerchantAndCurrency: totalBy(payments, ({ merchant, currency }) => formatGroupKey([merchant, currency])),
    revenueByMerchantCurrencyAndError: totalBy(payments, ({ merchant, currency, isFailed }) =>
      formatGroupKey([merchant, currency, String(isFailed)]),
    ),
    errorRate: computeErrorRate(payments),
    errorRateByCurrency: totalBy(payments, getCurrency, computeErrorRate),
    slowRevenueByCurrency: totalBy(slow, getCurrency),
    slowSpansByMethod: countSlowSpansByMethod(payments, background),
    customersByCurrency: totalBy(payments, getCurrency, countCustomers),
    revenueByCurrencyAndLocalDay: totalBy(payments, ({ currency, billingStartUs }) =>
      formatStepKey(currency, getLocalMidnightMs(billingStartUs / 1_000)),
    ),
    revenueByChannel: totalBy(payments, ({ channel }) => channel),
    revenueByReviewOutcome: totalBy(payments, ({ reviewOutcome }) => reviewOutcome ?? ''),
  };
}

/** The range ends just after one of the last payments, so a store that rounds the end down to a second omits it. */
function selectRecentRange(payments: readonly PaymentFacts[]): TimeRange {
  const toMs = payments
    .slice(0, Math.floor(0.99 * payments.length))
    .map(({ billingStartUs }) => Math.floor(billingStartUs / 1_000) + 1)
    .findLast((endMs) => endMs % 1_000 !== 0);
  if (toMs === undefined) throw new Error('the day has too few payments');
  return { fromMs: toMs - recentRangeMs, toMs };
}

const getLocalMidnightMs = (timeMs: number): number =>
  dayMs * Math.floor((timeMs + calendarZone.offsetMs) / dayMs) - calendarZone.offsetMs;

/** Ledger spans are never slow. */
function countSlowSpansByMethod(payments: readonly PaymentFacts[], { spans, passCount }: Background): Totals {
  const paymentDurationsMs = payments.flatMap(({ tillDurationMs, billingDurationMs }) => [
    tillDurationMs,
    billingDurationMs,
  ]);
  const totals = { '': paymentDurationsMs.filter((durationMs) => durationMs > slowThresholdMs).length };
  for (const { method, durationNs } of spans)
    if (durationNs > slowThresholdMs * Number(nsPerMs)) addToTotal(totals, method, passCount);
  return totals;
}
