/** The plain questions of the day benchmark, for Quorate's aggregation API and in LogsQL, with their true answers. */
import { hourMs, minuteMs } from '../../src/common/units.ts';
import { sum } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import { chartStepMs, formatStepKey, type Totals } from './payments.ts';
import { type DayTruth, urlWord } from './traffic.ts';

export interface Question {
  readonly range: TimeRange;
  /** By default, the request has no tenant header. */
  readonly tenants?: readonly string[];
  /** The parameter `q` of `/api/v1/aggregate`. */
  readonly query: string;
  /** The other parameters, before URL encoding. */
  readonly parameters: string;
  /** Must name its first function `n`, and its percentile `p99`. A variant has none. */
  readonly logsql?: string;
  /** Whether the answer is the value of the first group, rather than the total. */
  readonly isTopGroup?: true;
  readonly expected: {
    readonly total: number;
    readonly groups?: Totals;
    readonly p99Ns?: DayTruth['p99NsByMethod'];
  };
}

export type PlainLabel = keyof ReturnType<typeof listPlainQuestions>;

const chartRangeMs = 20 * hourMs;

const toStream = (service: string): string => `{"resource_attr:service.name"="${service}"}`;
const toField = (key: string): string => `"span_attr:${key}"`;
export const expectGroups = (groups: Totals): Question['expected'] => ({ total: sum(Object.values(groups)), groups });

const billing = toStream('billing');
export const billingQuery = 'service:billing';
export const revenueMeasure = 'measure=sum(payment.cents)';
const revenueFunction = `sum(${toField('payment.cents')}) n`;

export function listPlainQuestions(truth: DayTruth) {
  const { method, url } = truth.keys;
  return {
    'revenue by currency': {
      query: billingQuery,
      parameters: `${revenueMeasure}&by=payment.currency`,
      logsql: `${billing} | stats by (${toField('payment.currency')}) ${revenueFunction}`,
      expected: expectGroups(truth.revenueByCurrency),
    },
    'revenue by merchant and hour': {
      query: billingQuery,
      parameters: `${revenueMeasure}&by=payment.merchant&step=1h`,
      logsql: `${billing} | stats by (_time:1h, ${toField('payment.merchant')}) ${revenueFunction}`,
      expected: expectGroups(truth.revenueByMerchantAndHour),
    },
    'paying customers': {
      query: billingQuery,
      parameters: 'measure=distinct(customer.id)',
      logsql: `${billing} | stats count_uniq(${toField('customer.id')}) n`,
      expected: { total: truth.customers },
    },
    'top customer': {
      query: billingQuery,
      parameters: `${revenueMeasure}&by=customer.id`,
      logsql: `${billing} | stats by (${toField('customer.id')}) ${revenueFunction} | sort by (n desc) limit 1`,
      isTopGroup: true,
      expected: { total: truth.topCustomerRevenue },
    },
    'payments without a ledger span': {
      query: '{service:billing} !{service:ledger}',
      parameters: 'measure=count',
      logsql: `${billing} !trace_id:in(${toStream('ledger')} | fields trace_id) | stats count() n`,
      expected: { total: truth.paymentsWithoutLedger },
    },
    'revenue from mobile clients': {
      query: '{service:billing} {client.channel=mobile}',
      parameters: 'measure=sum(payment.cents)',
      logsql: `${billing} trace_id:in(${toField('client.channel')}:=mobile | fields trace_id) | stats ${revenueFunction}`,
      expected: { total: truth.mobileRevenue },
    },
    'spans of one order': {
      query: `order.id=${truth.sampleOrder}`,
      parameters: 'measure=count',
      logsql: `${toField('order.id')}:="${truth.sampleOrder}" | stats count() n`,
      expected: { total: 2 },
    },
    'spans by service': {
      query: '',
      parameters: 'measure=count&by=service',
      logsql: 'span_id:* | stats by ("resource_attr:service.name") count() n',
      expected: expectGroups(truth.spansByService),
    },
    'spans by HTTP method': {
      query: '',
      parameters: `measure=count&by=${method}`,
      logsql: `span_id:* | stats by (${toField(method)}) count() n`,
      expected: expectGroups(truth.spansByMethod),
    },
    'p99 by HTTP method': {
      query: '',
      parameters: `measure=count&measure=p99&by=${method}`,
      logsql: `span_id:* | stats by (${toField(method)}) count() n, quantile(0.99, duration) p99`,
      expected: { ...expectGroups(truth.spansByMethod), p99Ns: truth.p99NsByMethod },
    },
    'URLs that contain a word': {
      query: `${url}=/${urlWord}/`,
      parameters: 'measure=count',
      logsql: `${toField(url)}:~"${urlWord}" | stats count() n`,
      expected: { total: truth.urlsWithWord },
    },
  } satisfies Record<string, Omit<Question, 'range'>>;
}

/** Returns the revenue chart that starts `moves` steps after the start of the day. */
export function createChart({ range, revenueByCurrency, revenueByCurrencyAndStep }: DayTruth, moves: number): Question {
  const fromMs = range.fromMs + moves * chartStepMs;
  const stepStartsMs = Array.from({ length: chartRangeMs / chartStepMs }, (_, step) => fromMs + step * chartStepMs);
  const keys = Object.keys(revenueByCurrency).flatMap((currency) =>
    stepStartsMs.map((startMs) => formatStepKey(currency, startMs)),
  );
  const step = `${chartStepMs / minuteMs}m`;
  return {
    range: { fromMs, toMs: fromMs + chartRangeMs },
    query: billingQuery,
    parameters: `${revenueMeasure}&by=payment.currency&step=${step}`,
    logsql: `${billing} | stats by (_time:${step}, ${toField('payment.currency')}) ${revenueFunction}`,
    expected: expectGroups(Object.fromEntries(keys.map((key) => [key, revenueByCurrencyAndStep[key] ?? 0]))),
  };
}
