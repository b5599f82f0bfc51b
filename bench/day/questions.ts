/** The questions of the day benchmark, for Quorate's aggregation API and in LogsQL, with their true answers. */
import { hourMs, minuteMs } from '../../src/common/units.ts';
import { sum } from '../harness/statistics.ts';
import type { TimeRange } from '../peers/workload.ts';
import { chartStepMs, formatStepKey, type Totals } from './payments.ts';
import { type DayTruth, urlWord } from './traffic.ts';

export interface Question {
  readonly range: TimeRange;
  /** The query string of `/api/v1/aggregate`, before URL encoding. */
  readonly parameters: string;
  /** Must name its first function `n`, and its percentile `p99`. */
  readonly logsql: string;
  /** Whether the answer is the value of the first group, rather than the total. */
  readonly isTopGroup?: true;
  readonly expected: {
    readonly total: number;
    readonly groups?: Totals;
    readonly p99Ns?: DayTruth['p99NsByMethod'];
  };
}

export interface QuestionCase {
  readonly label: string;
  /** The first run, followed by the repeats. */
  readonly runs: readonly Question[];
}

const chartRangeMs = 20 * hourMs;

const toStream = (service: string): string => `{"resource_attr:service.name"="${service}"}`;
const toField = (key: string): string => `"span_attr:${key}"`;
const expectGroups = (groups: Totals): Question['expected'] => ({ total: sum(Object.values(groups)), groups });

const billing = toStream('billing');
const revenueParameters = 'q=service:billing&measure=sum(payment.cents)';
const revenueFunction = `sum(${toField('payment.cents')}) n`;

export function createQuestionCases(truth: DayTruth, repeats: number): QuestionCase[] {
  const repeated = Object.entries(listQuestions(truth)).map(([label, question]) => ({
    label,
    runs: Array.from({ length: 1 + repeats }, () => ({ ...question, range: truth.range })),
  }));
  const maxMoves = (truth.range.toMs - truth.range.fromMs - chartRangeMs) / chartStepMs;
  const charts = Array.from({ length: 1 + Math.min(repeats, maxMoves) }, (_, moves) => createChart(truth, moves));
  return [...repeated, { label: 'refreshed 20-hour chart', runs: charts }];
}

function listQuestions(truth: DayTruth): Record<string, Omit<Question, 'range'>> {
  const { method, url } = truth.keys;
  return {
    'revenue by currency': {
      parameters: `${revenueParameters}&by=payment.currency`,
      logsql: `${billing} | stats by (${toField('payment.currency')}) ${revenueFunction}`,
      expected: expectGroups(truth.revenueByCurrency),
    },
    'revenue by merchant and hour': {
      parameters: `${revenueParameters}&by=payment.merchant&step=1h`,
      logsql: `${billing} | stats by (_time:1h, ${toField('payment.merchant')}) ${revenueFunction}`,
      expected: expectGroups(truth.revenueByMerchantAndHour),
    },
    'paying customers': {
      parameters: 'q=service:billing&measure=distinct(customer.id)',
      logsql: `${billing} | stats count_uniq(${toField('customer.id')}) n`,
      expected: { total: truth.customers },
    },
    'top customer': {
      parameters: `${revenueParameters}&by=customer.id`,
      logsql: `${billing} | stats by (${toField('customer.id')}) ${revenueFunction} | sort by (n desc) limit 1`,
      isTopGroup: true,
      expected: { total: truth.topCustomerRevenue },
    },
    'payments without a ledger span': {
      parameters: 'q={service:billing} !{service:ledger}&measure=count',
      logsql: `${billing} !trace_id:in(${toStream('ledger')} | fields trace_id) | stats count() n`,
      expected: { total: truth.paymentsWithoutLedger },
    },
    'revenue from mobile clients': {
      parameters: 'q={service:billing} {client.channel=mobile}&measure=sum(payment.cents)',
      logsql: `${billing} trace_id:in(${toField('client.channel')}:=mobile | fields trace_id) | stats ${revenueFunction}`,
      expected: { total: truth.mobileRevenue },
    },
    'spans of one order': {
      parameters: `q=order.id=${truth.sampleOrder}&measure=count`,
      logsql: `${toField('order.id')}:="${truth.sampleOrder}" | stats count() n`,
      expected: { total: 2 },
    },
    'spans by service': {
      parameters: 'measure=count&by=service',
      logsql: 'span_id:* | stats by ("resource_attr:service.name") count() n',
      expected: expectGroups(truth.spansByService),
    },
    'spans by HTTP method': {
      parameters: `measure=count&by=${method}`,
      logsql: `span_id:* | stats by (${toField(method)}) count() n`,
      expected: expectGroups(truth.spansByMethod),
    },
    'p99 by HTTP method': {
      parameters: `measure=count&measure=p99&by=${method}`,
      logsql: `span_id:* | stats by (${toField(method)}) count() n, quantile(0.99, duration) p99`,
      expected: { ...expectGroups(truth.spansByMethod), p99Ns: truth.p99NsByMethod },
    },
    'URLs that contain a word': {
      parameters: `q=${url}=/${urlWord}/&measure=count`,
      logsql: `${toField(url)}:~"${urlWord}" | stats count() n`,
      expected: { total: truth.urlsWithWord },
    },
  };
}

/** Returns the revenue chart that starts `moves` steps after the start of the day. */
function createChart({ range, revenueByCurrency, revenueByCurrencyAndStep }: DayTruth, moves: number): Question {
  const fromMs = range.fromMs + moves * chartStepMs;
  const stepStartsMs = Array.from({ length: chartRangeMs / chartStepMs }, (_, step) => fromMs + step * chartStepMs);
  const keys = Object.keys(revenueByCurrency).flatMap((currency) =>
    stepStartsMs.map((startMs) => formatStepKey(currency, startMs)),
  );
  const step = `${chartStepMs / minuteMs}m`;
  return {
    range: { fromMs, toMs: fromMs + chartRangeMs },
    parameters: `${revenueParameters}&by=payment.currency&step=${step}`,
    logsql: `${billing} | stats by (_time:${step}, ${toField('payment.currency')}) ${revenueFunction}`,
    expected: expectGroups(Object.fromEntries(keys.map((key) => [key, revenueByCurrencyAndStep[key] ?? 0]))),
  };
}
