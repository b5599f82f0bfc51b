/**
 * Measures how long one node takes to return the data of a chart, once its columns are cached.
 *
 *   node bench/charts.ts [SPANS]
 */
import { tmpdir } from 'node:os';
import { addCustomer } from '../cluster/sample/customers.ts';
import { sendSpans } from '../cluster/sample/sample-load.ts';
import { createSampleShop, type SampleSpans } from '../cluster/sample/sample-traces.ts';
import { SeededRandom } from '../cluster/sample/seeded-random.ts';
import type { AggregateResponse } from '../src/common/aggregate-response.ts';
import { hourMs, minuteMs } from '../src/common/units.ts';
import { packLog } from '../test/support/node-packing.ts';
import { eventually } from '../test/support/quorate-client.ts';
import { getPid, startCpuMeter } from './harness/measure.ts';
import { sumBy } from './harness/statistics.ts';
import { formatFigure, formatTable } from './harness/table.ts';
import { Testbed } from './harness/testbed.ts';

const minSpanCount = Number(process.argv[2] ?? 1_000_000);
const targetMs = 500;
const spansPerExport = 2_000;
const runCount = 5;
const toMs = Date.now();

/** None has a condition, so each measures every span. */
const charts = [
  'measure=count&by=service',
  'measure=p99&by=service&by=version',
  'measure=sum(payment.cents)&by=payment.merchant&by=payment.currency',
  'measure=errors&measure=error_rate&by=customer.id',
  'measure=avg&measure=p50&measure=p99&by=operation&heatmap=duration',
  'measure=traces&measure=distinct(user.id)',
  'measure=errors&by=user.id',
];

/** Spreads the sample shop's orders over an hour. Resolves with the number of spans. */
async function sendOrders(url: string): Promise<number> {
  const shop = createSampleShop(new SeededRandom(1));
  let sentCount = 0;
  while (sentCount < minSpanCount) {
    const spans: SampleSpans = new Map();
    let count = 0;
    for (; count < spansPerExport; count = sumBy([...spans.values()], ({ length }) => length)) {
      const ageMs = 59 * minuteMs * Math.max(0, 1 - (sentCount + count) / minSpanCount);
      shop.encodeTrace(addCustomer(shop.createCheckoutTrace()), toMs - ageMs, spans);
    }
    await sendSpans(url, spans);
    sentCount += count;
  }
  return sentCount;
}

await Testbed.run({ parentDirectory: tmpdir(), nodeCount: 1 }, async (testbed) => {
  const node = (await testbed.startCluster({ QUORATE_SCRUB_BYTES_PER_SECOND: '0' }, 'charts')).node('n1');
  const spanCount = await sendOrders(node.http);
  await packLog(node, hourMs);
  const rows: string[][] = [];
  for (const chart of charts) {
    const isChartComplete = async (): Promise<boolean> => {
      const response = await fetch(`${node.http}/api/v1/aggregate?from=${toMs - hourMs}&to=${toMs}&step=auto&${chart}`);
      const { isComplete, total } = (await response.json()) as Partial<AggregateResponse>;
      return isComplete === true && total?.spans === spanCount;
    };
    await eventually(`the columns of ${chart} to be cached`, isChartComplete);
    const readUsedUs = startCpuMeter([getPid(node)]);
    const timesMs: number[] = [];
    for (let run = 0; run < runCount; run += 1) {
      const startMs = performance.now();
      if (!(await isChartComplete())) throw new Error(`${chart} did not measure all ${spanCount} spans`);
      timesMs.push(performance.now() - startMs);
    }
    const medianMs = timesMs.toSorted((a, b) => a - b)[runCount >> 1] as number;
    const cpuMs = readUsedUs() / runCount / 1_000;
    rows.push([chart, formatFigure(medianMs), formatFigure(cpuMs), medianMs <= targetMs ? 'met' : 'missed']);
  }
  console.log(
    formatTable([`chart of ${spanCount} spans`, 'median ms', 'CPU ms', `${targetMs} ms target`], rows).join('\n'),
  );
});
