/** A lookup that starts after an acknowledgement returns the spans, on any node. */
import { expect, test } from 'vitest';
import { startTestCluster } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const exportsPerNode = 20;

test('every node immediately returns spans that any node has acknowledged', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(2);
  const { traceId } = createSmallExport(random, { spans: 1 });
  const acked: string[] = [];
  for (let round = 0; round < exportsPerNode; round += 1) {
    for (const writer of cluster.clients) {
      const { body, spanIds } = createSmallExport(random, { spans: 1, traceId });
      expect(await writer.export(body)).toMatchObject({ outcome: 'ok' });
      acked.push(...spanIds);
      const results = await Promise.all(cluster.clients.map(async (reader) => reader.fetchSpanIds(traceId)));
      for (const spans of results) expect(spans.toSorted()).toEqual(acked.toSorted());
    }
  }
});
