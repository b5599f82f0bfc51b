/** The day benchmark checks stores against the answers of its generator, so those must describe what it sends. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdCompressSync } from 'node:zlib';
import { expect, onTestFinished, test } from 'vitest';
import { createBackground } from '../../bench/day/background.ts';
import { encodeSpan } from '../../bench/day/payments.ts';
import { DayTraffic, secondTenant } from '../../bench/day/traffic.ts';
import { slowThresholdMs } from '../../bench/day/variant-truth.ts';
import { sumBy } from '../../bench/harness/statistics.ts';
import { hourMs, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { type DecodedSpan, iterateSpans } from '../../src/otlp/read-trace.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { messageField } from '../../test/support/protobuf-writer.ts';

const toMs = Date.UTC(2026, 0, 2);

const getStartMs = (span: DecodedSpan): number => Number(span.startTimeUnixNano / nsPerMs);
const getText = (span: DecodedSpan, key: string): string => {
  const value = new Map(span.attributes).get(key);
  return typeof value === 'string' ? value : '';
};
const sumCents = (spans: readonly DecodedSpan[]): number =>
  sumBy(spans, (span) => Number(new Map(span.attributes).get('payment.cents')));
const countSpans = (spans: readonly DecodedSpan[]): number => spans.length;
const totalBy = (spans: readonly DecodedSpan[], getKey: (span: DecodedSpan) => string, reduce: typeof countSpans) =>
  Object.fromEntries(Array.from(Map.groupBy(spans, getKey), ([key, group]) => [key, reduce(group)]));
const getCurrency = (span: DecodedSpan): string => getText(span, 'payment.currency');
const isSlow = (span: DecodedSpan): boolean =>
  Number(span.endTimeUnixNano - span.startTimeUnixNano) > slowThresholdMs * Number(nsPerMs);
const byStep = (key: string, stepMs: number) => (span: DecodedSpan) =>
  `${getText(span, key)} at ${new Date(getStartMs(span) - (getStartMs(span) % stepMs)).toISOString()}`;

/** The recording is small, so that a day replays it several times. Returns its path. */
function writeRecording(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-day-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const ids = { traceId: Buffer.alloc(16, 1), spanId: Buffer.alloc(8, 1) };
  const cartSpan = encodeSpan({
    ...ids,
    name: 'GET',
    startMs: toMs,
    durationMs: 1,
    attributes: { 'http.url': '/cart' },
  });
  const request = Buffer.concat([
    new OtlpWorkload({ seed: 1, batches: 1, spansPerBatch: 600, startMs: toMs }).body(0),
    messageField(1, [messageField(2, [cartSpan])]),
  ]);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(request.length);
  const path = join(directory, 'recording.otlp.zst');
  writeFileSync(path, zstdCompressSync(Buffer.concat([length, request])));
  return path;
}

test.each([false, true])('the true answers equal a count over the decoded exports (messy: %s)', (isMessy) => {
  const traffic = new DayTraffic(createBackground(writeRecording(), 2_000), { toMs, isMessy });
  const exports = [...traffic.generateExports()];
  const decodeSpans = (selectedTenant: string): DecodedSpan[] =>
    exports.flatMap(({ signal, body, tenant = 'default' }) =>
      signal === 'traces' && tenant === selectedTenant ? [...iterateSpans(body)] : [],
    );
  const sent = decodeSpans('default');
  const distinct = [...new Map(sent.map((span) => [span.traceId + span.spanId, span])).values()];
  const spans = distinct.filter((span) => getStartMs(span) >= toMs - 24 * hourMs && getStartMs(span) < toMs);
  const billing = spans.filter(({ resource }) => resource.serviceName === 'billing');
  const selectTraces = (matches: (span: DecodedSpan) => boolean) =>
    new Set(spans.filter(matches).map(({ traceId }) => traceId));
  const ledgerTraces = selectTraces(({ resource }) => resource.serviceName === 'ledger');
  const mobileTraces = selectTraces((span) => getText(span, 'client.channel') === 'mobile');
  const customerRevenues = Object.values(totalBy(billing, (span) => getText(span, 'customer.id'), sumCents));

  const truth = traffic.computeTruth();
  expect(truth).toEqual({
    ...truth,
    spans: spans.length,
    spansByService: totalBy(spans, ({ resource }) => resource.serviceName, countSpans),
    spansByMethod: totalBy(spans, (span) => getText(span, 'http.method'), countSpans),
    urlsWithWord: spans.filter((span) => getText(span, 'http.url').includes('cart')).length,
    revenueByCurrency: totalBy(billing, getCurrency, sumCents),
    revenueByMerchantAndHour: totalBy(billing, byStep('payment.merchant', hourMs), sumCents),
    revenueByCurrencyAndStep: totalBy(billing, byStep('payment.currency', 20 * minuteMs), sumCents),
    mobileRevenue: sumCents(billing.filter(({ traceId }) => mobileTraces.has(traceId))),
    customers: customerRevenues.length,
    topCustomerRevenue: Math.max(...customerRevenues),
    paymentsWithoutLedger: billing.filter(({ traceId }) => !ledgerTraces.has(traceId)).length,
    secondTenantRevenue: sumCents(decodeSpans(secondTenant)),
  });
  const { recentRange } = truth.variants;
  const recent = billing.filter(
    (span) => getStartMs(span) >= recentRange.fromMs && getStartMs(span) < recentRange.toMs,
  );
  expect(recentRange.toMs % 1_000).not.toBe(0);
  expect(recent.length).toBeLessThan(billing.length);
  expect(truth.variants).toEqual({
    ...truth.variants,
    recentRevenueByCurrency: totalBy(recent, getCurrency, sumCents),
    slowRevenueByCurrency: totalBy(billing.filter(isSlow), getCurrency, sumCents),
    slowSpansByMethod: totalBy(spans.filter(isSlow), (span) => getText(span, 'http.method'), countSpans),
    revenueByChannel: totalBy(billing, ({ traceId }) => (mobileTraces.has(traceId) ? 'mobile' : 'web'), sumCents),
  });
  expect(spans.filter((span) => getText(span, 'order.id') === truth.sampleOrder)).toHaveLength(2);
  expect([sent.length > distinct.length, distinct.length > spans.length]).toEqual([isMessy, isMessy]);
});
