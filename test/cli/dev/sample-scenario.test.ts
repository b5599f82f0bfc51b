/** `quorate dev --sample` starts with generated history: an hour of traces, one incident, and agent conversations. */
import { expect, test } from 'vitest';
import { SampleScenario } from '../../../src/cli/dev/sample/sample-scenario.ts';
import { encodeSampleExport } from '../../../src/cli/dev/sample/sample-traces.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { createStepsBetween } from '../../../src/query/time/time-steps.ts';
import { StoreCluster } from '../../service/store-cluster.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';

test('the history covers an hour, includes agent turns and customers, and contains exactly one detectable change', async () => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const { scheduler } = cluster;
  const [node] = cluster.nodes;
  node.members = new Map([[node.id, node.address]]);
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  const store = node.runningStore;
  for (const spansByService of new SampleScenario(epochMs).generateHistory(0))
    await scheduler.complete(store.write(encodeSampleExport(spansByService)));

  const steps = createStepsBetween(epochMs - 60 * minuteMs, epochMs, 5 * minuteMs);
  const agentTurns = parseQuery('service:support root').traces;
  const { result } = await scheduler.complete(store.statistics.computeHistogram(null, steps, agentTurns));
  expect(result.counts.map((count) => count > 0)).toEqual(Array.from({ length: 12 }, () => true));

  const findTopGroup = async (measure: string, key: string): Promise<unknown> => {
    const { traces } = parseQuery('service:payment');
    const request = { traces, time: steps.time, measures: [parseMeasure(measure)], by: [key] };
    return (await scheduler.complete(measureSpans(store, null, request))).result.groups[0]?.key[0];
  };
  expect(await findTopGroup('sum(payment.cents)', 'payment.currency')).toBe('USD');
  expect(await findTopGroup('p99', 'version')).toBe('2.5.0');
  expect(await findTopGroup('errors', 'customer.id')).toBe('alder');

  // The first read starts the scan for changes.
  await scheduler.complete(store.changes.read(null));
  await cluster.runFor(20_000);
  const { changes } = await scheduler.complete(store.changes.read(null));
  expect(changes).toMatchObject([{ kind: 'failed', service: 'payment', attribute: { value: '2.5.0' }, untilMs: null }]);
});

test('a restart generates only the missing part of the history', () => {
  expect([...new SampleScenario(epochMs).generateHistory(epochMs - minuteMs)]).toHaveLength(1);
  expect([...new SampleScenario(epochMs).generateHistory(epochMs)]).toEqual([]);
});
