/**
 * A day of traffic, and the true answers to the questions about it. Each export has background spans and payments.
 * The same options produce the same bytes. A messy day has the same answers as a clean one, unless a question
 * reads its second tenant or the values that only its log records have.
 */
import { dayMs } from '../../src/common/units.ts';
import { messageField } from '../../test/support/protobuf-writer.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { encodeAttribute } from '../../test/support/shop-model.ts';
import { percentile, sum } from '../harness/statistics.ts';
import type { OtlpExport } from '../peers/stores.ts';
import type { AttributeKeys, TimeRange } from '../peers/workload.ts';
import { type Background, type BackgroundSpan, dayMarginMs, fillTemplate } from './background.ts';
import {
  addToTotal,
  encodeSpan,
  PaymentGenerator,
  paymentsPerExport,
  type PaymentTotals,
  type Totals,
} from './payments.ts';
import { computeVariantTruth, type VariantTruth } from './variant-truth.ts';

/** Must survive a round trip through JSON. Spans without a method have the empty key. */
export interface DayTruth extends PaymentTotals {
  readonly range: TimeRange;
  readonly keys: AttributeKeys;
  readonly spans: number;
  readonly spansByMethod: Totals;
  /** The acceptable estimates. Omits the spans without a method. */
  readonly p99NsByMethod: Readonly<Record<string, readonly [min: number, max: number]>>;
  readonly urlsWithWord: number;
  readonly spansWithException: number;
  /** The checkout service if there is one, and its longest span. */
  readonly slowService: { readonly name: string; readonly longestNs: number };
  readonly variants: VariantTruth;
  /** In cents. All other fields cover only the default tenant. */
  readonly secondTenantRevenue: number;
}

export const urlWord = 'cart';
export const secondTenant = 'outlet';

/** Quorate estimates a percentile from a histogram, and VictoriaTraces from a random sample. */
const p99Tolerance = { minRank: 0.98, maxRank: 0.999, factor: 1.1 };

/** The irregularities of a messy day. Each is a number of exports. */
const messiness = {
  resendInterval: 500,
  ledgerDelay: 40,
  wrongClockInterval: 8,
  logInterval: 16,
  secondTenantInterval: 8,
};

/** Encodes a ResourceSpans or a ResourceLogs message, which have the same layout. */
const encodeResource = (service: string, items: readonly Buffer[]): Buffer =>
  messageField(1, [messageField(1, [encodeAttribute(1, 'service.name', service)]), messageField(2, items)]);

/** An instance generates its day once. */
export class DayTraffic {
  readonly #background: Background;
  readonly #range: TimeRange;
  readonly #isMessy: boolean;
  readonly #payments = new PaymentGenerator(2);
  readonly #secondTenantPayments = new PaymentGenerator(4);

  /** `toMs` is the end of the day, and must be a whole hour. */
  constructor(background: Background, { toMs, isMessy }: { readonly toMs: number; readonly isMessy: boolean }) {
    this.#background = background;
    this.#range = { fromMs: toMs - dayMs, toMs };
    this.#isMessy = isMessy;
  }

  *generateExports(): Generator<OtlpExport, void, void> {
    const { exportIntervalMs } = this.#background;
    const delayedLedgers: Buffer[][] = [];
    const logRecords: Buffer[] = [];
    for (const { index, startMs, backgroundBody } of this.#replayBackground()) {
      const payments = Array.from({ length: paymentsPerExport }, () =>
        this.#payments.generate(startMs, exportIntervalMs),
      );
      const encodeService = (service: 'till' | 'billing'): Buffer =>
        encodeResource(
          service,
          payments.map((payment) => payment[service]),
        );
      const resources = [backgroundBody, encodeService('till'), encodeService('billing')];
      delayedLedgers.push(payments.flatMap(({ ledger }) => ledger ?? []));
      if (delayedLedgers.length > (this.#isMessy ? messiness.ledgerDelay : 0))
        resources.push(encodeResource('ledger', delayedLedgers.shift() ?? []));
      if (this.#isMessy && index % messiness.wrongClockInterval === 0)
        resources.push(encodeWrongClockSpan(index / messiness.wrongClockInterval, startMs));
      const body = Buffer.concat(resources);
      yield { signal: 'traces', body };
      if (!this.#isMessy) continue;
      if (index % messiness.resendInterval === 0) yield { signal: 'traces', body };
      logRecords.push(...payments.flatMap(({ logRecord }) => logRecord ?? []));
      if (index % messiness.logInterval === 0)
        yield { signal: 'logs', body: encodeResource('billing', logRecords.splice(0)) };
      if (index % messiness.secondTenantInterval === 0) yield this.#generateSecondTenantExport(startMs);
    }
    if (logRecords.length > 0) yield { signal: 'logs', body: encodeResource('billing', logRecords) };
    if (delayedLedgers.length > 0) yield { signal: 'traces', body: encodeResource('ledger', delayedLedgers.flat()) };
  }

  /** Call this after all exports have been generated. */
  computeTruth(): DayTruth {
    const { keys, spans, passCount } = this.#background;
    const payments = this.#payments.totals;
    const spansByService = { ...payments.spansByService };
    const spansByMethod = { '': sum(Object.values(payments.spansByService)) };
    for (const { service, method } of spans) {
      addToTotal(spansByService, service, passCount);
      addToTotal(spansByMethod, method, passCount);
    }
    return {
      ...payments,
      range: this.#range,
      keys,
      spans: sum(Object.values(spansByService)),
      spansByService,
      spansByMethod,
      p99NsByMethod: boundP99ByMethod(spans),
      urlsWithWord: passCount * spans.filter(({ url }) => url.includes(urlWord)).length,
      spansWithException: passCount * spans.filter(({ hasException }) => hasException).length,
      slowService: describeSlowService(spans),
      variants: computeVariantTruth(this.#payments.facts, this.#background),
      secondTenantRevenue: sum(Object.values(this.#secondTenantPayments.totals.revenueByCurrency)),
    };
  }

  /** Both tenants have a service named `billing`, so a store that mixes them up gives wrong answers. */
  #generateSecondTenantExport(startMs: number): OtlpExport {
    const spans = Array.from(
      { length: paymentsPerExport },
      () => this.#secondTenantPayments.generate(startMs, this.#background.exportIntervalMs).billing,
    );
    return { signal: 'traces', tenant: secondTenant, body: encodeResource('billing', spans) };
  }

  *#replayBackground(): Generator<{ index: number; startMs: number; backgroundBody: Buffer }, void, void> {
    const { templates, passCount, exportIntervalMs } = this.#background;
    const random = new SeededRandom(3);
    const getStartMs = (index: number): number =>
      Math.round(this.#range.fromMs + dayMarginMs + index * exportIntervalMs);
    for (let pass = 0; pass < passCount; pass += 1) {
      const [mask, firstIndex] = [random.bytes(16), pass * templates.length];
      for (const [position, template] of templates.entries()) {
        const index = firstIndex + position;
        yield {
          index,
          startMs: getStartMs(index),
          backgroundBody: fillTemplate(template, getStartMs(firstIndex), mask),
        };
      }
    }
  }
}

/** The clock is alternately two days ahead and behind, so the span is outside the day but widens its pack's range. */
function encodeWrongClockSpan(sequence: number, nowMs: number): Buffer {
  const traceId = Buffer.from(String(sequence).padStart(16, '0'));
  const startMs = nowMs + (sequence % 2 === 0 ? 2 : -2) * dayMs;
  return encodeResource('kiosk', [
    encodeSpan({ traceId, spanId: traceId.subarray(8), name: 'ping', startMs, durationMs: 1 }),
  ]);
}

function describeSlowService(spans: readonly BackgroundSpan[]): DayTruth['slowService'] {
  const name = (spans.find(({ service }) => service.includes('checkout')) ?? spans[0])?.service ?? '';
  const longestNs = spans.reduce(
    (max, { service, durationNs }) => (service === name ? Math.max(max, durationNs) : max),
    0,
  );
  return { name, longestNs };
}

function boundP99ByMethod(spans: readonly BackgroundSpan[]): DayTruth['p99NsByMethod'] {
  const { minRank, maxRank, factor } = p99Tolerance;
  const groups = Map.groupBy(
    spans.filter(({ method }) => method !== ''),
    ({ method }) => method,
  );
  return Object.fromEntries(
    Array.from(groups, ([method, group]) => {
      const durationsNs = group.map(({ durationNs }) => durationNs);
      // Definitions of a percentile differ by one rank, which matters in a small group.
      const minNs = percentile(durationsNs, minRank - 1 / group.length) / factor;
      return [method, [minNs, percentile(durationsNs, maxRank) * factor] as const];
    }),
  );
}
