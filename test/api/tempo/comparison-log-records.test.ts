/** `compare()` counts the events that come from log records, whether it reads whole traces or samples spans. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { sendLogs } from '../../support/json-logs.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

const startMs = Date.now() - 120_000;
const times = { startNs: toNs(startMs), endNs: toNs(startMs + 1) };

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start({ logs: 'all' });
  await sendSpans(node.url, [
    { trace: 'a', id: 'pay', ...times, values: { outcome: 'declined' } },
    { trace: 'b', id: 'pay', ...times, values: { outcome: 'paid' } },
  ]);
  await sendLogs(node.url, [
    { trace: 'a', span: 'pay', timeNs: times.startNs, values: { bank: 'east' } },
    { trace: 'b', span: 'pay', timeNs: times.startNs, values: { bank: 'north' } },
    { trace: 'b', span: 'missing', timeNs: times.startNs, values: { bank: 'west' } },
  ]);
});
afterAll(async () => node.stop());

interface Series {
  readonly labels: readonly { readonly key: string; readonly value: { readonly stringValue?: string } }[];
  readonly samples: readonly { readonly value?: number }[];
}

/** Returns the span counts by label set. */
async function compare(selection: string): Promise<Record<string, number>> {
  const start = Math.floor(startMs / 1_000) - 60;
  const { series } = await getJson<{ series: Series[] }>(`${node.url}/tempo/api/metrics/query_range`, {
    q: `{ name = "pay" } | compare({ ${selection} })`,
    start: String(start),
    end: String(start + 180),
    step: '60s',
  });
  return Object.fromEntries(
    series.map(({ labels, samples }) => [
      labels.map(({ key, value }) => `${key}=${value.stringValue}`).join(' '),
      samples.reduce((sum, { value = 0 }) => sum + value, 0),
    ]),
  );
}

test('a sample of spans has the same event attributes as whole traces', async () => {
  const expectBanks = async (selection: string, hasWholeTraces: boolean): Promise<void> => {
    const counts = await compare(selection);
    expect('__meta_type=selection rootName=pay' in counts).toBe(hasWholeTraces);
    expect(Object.fromEntries(Object.entries(counts).filter(([name]) => name.includes('event.bank')))).toEqual({
      '__meta_type=selection_total event.bank=nil': 1,
      '__meta_type=selection event.bank=east': 1,
      '__meta_type=baseline_total event.bank=nil': 1,
      '__meta_type=baseline event.bank=north': 1,
    });
  };
  await expectBanks('span.outcome = "declined"', true);
  // Incompressible padding makes the time range too large to be read as whole traces.
  const padding = Array.from({ length: 200 }, (_, span) => ({
    trace: 'padding',
    id: `padding ${span}`,
    ...times,
    values: { padding: Array.from({ length: 250 }, (_part, part) => deriveTraceId(`${span} ${part}`)).join('') },
  }));
  await sendSpans(node.url, padding);
  await expectBanks('span.outcome = "declined"', false);
  await expectBanks('event.bank = "east"', false);
});
