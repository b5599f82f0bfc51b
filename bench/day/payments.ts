/** Generates the payments of the day benchmark, and totals them. Each is a trace through `till`, `billing` and `ledger`. */
import { hourMs, minuteMs, nsPerUs } from '../../src/common/units.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../test/support/protobuf-writer.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { encodeAttribute, spanKindCodes } from '../../test/support/shop-model.ts';

/** Keyed by a group's value, or by `formatStepKey` for a time series. */
export type Totals = Record<string, number>;

/** Revenue is in cents, and includes failed payments. */
export interface PaymentTotals {
  readonly spansByService: Totals;
  readonly revenueByCurrency: Totals;
  readonly revenueByMerchantAndHour: Totals;
  readonly revenueByCurrencyAndStep: Totals;
  readonly mobileRevenue: number;
  readonly customers: number;
  readonly topCustomerRevenue: number;
  readonly paymentsWithoutLedger: number;
  /** An order that has a billing span and a ledger span. */
  readonly sampleOrder: string;
}

/** What the variants of the questions need to know about a payment. */
export interface PaymentFacts {
  readonly billingStartUs: number;
  readonly billingDurationMs: number;
  readonly tillDurationMs: number;
  readonly cents: number;
  readonly currency: string;
  readonly merchant: string;
  readonly customer: string;
  readonly channel: 'mobile' | 'web';
  readonly isFailed: boolean;
  /** Only the payment's log record has this value. Null if there is no record. */
  readonly reviewOutcome: 'approved' | 'escalated' | null;
}

/** The fields are encoded spans, except for `logRecord`. */
export interface Payment {
  readonly till: Buffer;
  readonly billing: Buffer;
  readonly ledger: Buffer | null;
  readonly logRecord: Buffer | null;
}

interface SpanFields {
  readonly traceId: Buffer;
  readonly spanId: Buffer;
  readonly parentId?: Buffer;
  readonly name: string;
  readonly startMs: number;
  readonly durationMs: number;
  readonly isFailed?: boolean;
  readonly attributes?: Readonly<Record<string, string | number>>;
}

export const paymentsPerExport = 8;
export const paymentSpansPerExport = 3 * paymentsPerExport;
export const chartStepMs = 20 * minuteMs;

const currencies = ['USD', 'EUR', 'GBP', 'JPY', 'CHF'];
const maxPaymentMs = 3_000;
const paymentsPerMissingLedger = 5_000;
const paymentsPerLogRecord = 16;
const errorStatusCode = 2;
const maxApprovedCents = 50_000;

export const formatGroupKey = (values: readonly (string | null)[]): string => values.join(', ');

export const formatStepKey = (group: string, stepStartMs: number): string =>
  `${group} at ${new Date(stepStartMs).toISOString()}`;

export function addToTotal(totals: Totals, key: string, amount: number): void {
  totals[key] = (totals[key] ?? 0) + amount;
}

const roundToUs = (timeMs: number): number => Math.round(timeMs * 1_000);
const encodeTime = (fieldNumber: number, timeMs: number): Buffer =>
  fixed64Field(fieldNumber, BigInt(roundToUs(timeMs)) * nsPerUs);

export function encodeSpan(span: SpanFields): Buffer {
  return messageField(2, [
    bytesField(1, span.traceId),
    bytesField(2, span.spanId),
    ...(span.parentId === undefined ? [] : [bytesField(4, span.parentId)]),
    bytesField(5, span.name),
    varintField(6, spanKindCodes.server),
    encodeTime(7, span.startMs),
    encodeTime(8, span.startMs + span.durationMs),
    ...Object.entries(span.attributes ?? {}).map(([key, value]) => encodeAttribute(9, key, value)),
    messageField(15, span.isFailed === true ? [varintField(3, errorStatusCode)] : []),
  ]);
}

export class PaymentGenerator {
  readonly #random: SeededRandom;
  readonly #facts: PaymentFacts[] = [];
  readonly #revenueByCustomer = new Map<string, number>();
  readonly #revenueByCurrency: Totals = {};
  readonly #revenueByMerchantAndHour: Totals = {};
  readonly #revenueByCurrencyAndStep: Totals = {};
  #count = 0;
  #countWithoutLedger = 0;
  #mobileRevenue = 0;
  #sampleOrder = '';

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  /** The payments that have been generated so far, in that order. */
  get facts(): readonly PaymentFacts[] {
    return this.#facts;
  }

  /** Covers the payments that have been generated so far. */
  get totals(): PaymentTotals {
    return {
      spansByService: { till: this.#count, billing: this.#count, ledger: this.#count - this.#countWithoutLedger },
      revenueByCurrency: this.#revenueByCurrency,
      revenueByMerchantAndHour: this.#revenueByMerchantAndHour,
      revenueByCurrencyAndStep: this.#revenueByCurrencyAndStep,
      mobileRevenue: this.#mobileRevenue,
      customers: this.#revenueByCustomer.size,
      topCustomerRevenue: this.#revenueByCustomer.values().reduce((top, revenue) => Math.max(top, revenue), 0),
      paymentsWithoutLedger: this.#countWithoutLedger,
      sampleOrder: this.#sampleOrder,
    };
  }

  /** Generates a payment at a random time in the `intervalMs` after `fromMs`. */
  generate(fromMs: number, intervalMs: number): Payment {
    const random = this.#random;
    const drawSkewed = (bound: number): number => Math.floor(random.fraction() ** 3 * bound);
    const drawnMs = fromMs + random.fraction() * intervalMs;
    const stepStartMs = chartStepMs * Math.floor(drawnMs / chartStepMs);
    // Quorate assigns a span to a step by its start, and VictoriaTraces by its end, so no payment may cross steps.
    const startMs = Math.min(drawnMs, stepStartMs + chartStepMs - maxPaymentMs);
    const [traceId, tillId, billingId, ledgerId] = [
      random.bytes(16),
      random.bytes(8),
      random.bytes(8),
      random.bytes(8),
    ];
    const [durationMs, cents, currency] = [
      20 + drawSkewed(2_000),
      100 + drawSkewed(90_000),
      random.pickSkewed(currencies),
    ];
    const [merchant, customer] = [`m${drawSkewed(2_000)}`, `c${drawSkewed(1_000_000)}`];
    const order = `o-${random.bytes(6).toString('hex')}`;
    const [isFailed, isMobile] = [random.fraction() < 0.02, random.fraction() < 0.4];
    // The second payment is the first without a ledger span, so that even a small day has one.
    const hasLedger = this.#count % paymentsPerMissingLedger !== 1;
    const hasLogRecord = this.#count % paymentsPerLogRecord === 0;
    const billingStartMs = startMs + 2;
    const tillDurationMs = durationMs + 9;
    const channel = isMobile ? 'mobile' : 'web';
    const reviewOutcome = cents > maxApprovedCents ? 'escalated' : 'approved';

    this.#facts.push({
      billingStartUs: roundToUs(billingStartMs),
      billingDurationMs: durationMs,
      tillDurationMs,
      cents,
      currency,
      merchant,
      customer,
      channel,
      isFailed,
      reviewOutcome: hasLogRecord ? reviewOutcome : null,
    });
    this.#count += 1;
    this.#sampleOrder ||= order;
    if (!hasLedger) this.#countWithoutLedger += 1;
    if (isMobile) this.#mobileRevenue += cents;
    this.#revenueByCustomer.set(customer, (this.#revenueByCustomer.get(customer) ?? 0) + cents);
    addToTotal(this.#revenueByCurrency, currency, cents);
    addToTotal(this.#revenueByCurrencyAndStep, formatStepKey(currency, stepStartMs), cents);
    addToTotal(this.#revenueByMerchantAndHour, formatStepKey(merchant, hourMs * Math.floor(startMs / hourMs)), cents);

    return {
      till: encodeSpan({
        traceId,
        spanId: tillId,
        name: 'POST /pay',
        startMs,
        durationMs: tillDurationMs,
        attributes: { 'client.channel': channel },
      }),
      billing: encodeSpan({
        traceId,
        spanId: billingId,
        parentId: tillId,
        name: 'charge',
        startMs: billingStartMs,
        durationMs,
        isFailed,
        attributes: {
          'payment.cents': cents,
          'payment.amount': (cents / 100).toFixed(2),
          'payment.currency': currency,
          'payment.merchant': merchant,
          'customer.id': customer,
          'order.id': order,
        },
      }),
      ledger: hasLedger
        ? encodeSpan({
            traceId,
            spanId: ledgerId,
            parentId: billingId,
            name: 'post',
            startMs: startMs + 5,
            durationMs: 8,
            attributes: { 'order.id': order },
          })
        : null,
      logRecord: hasLogRecord
        ? messageField(2, [
            encodeTime(1, startMs + 3),
            encodeAttribute(6, 'customer.id', customer),
            encodeAttribute(6, 'review.outcome', reviewOutcome),
            bytesField(9, traceId),
            bytesField(10, billingId),
            bytesField(12, 'payment.reviewed'),
          ])
        : null,
    };
  }
}
