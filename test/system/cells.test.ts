/** Three cells behind two gateways. When an entire cell is killed, no export fails and no acknowledged span is lost. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { CountAccuracy } from '../../src/common/api-types.ts';
import type { HistogramCounts } from '../../src/query/statistics/span-histogram.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { type AddOperation, checkHistory, type History, type HistoryOperation } from '../support/history.ts';
import { GatewayFleet } from '../support/gateways.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';

useProductionDeadlines();

test('no export fails or is lost while an entire cell is killed and restarted under load', async () => {
  const cells = await Promise.all([3, 1, 1].map((nodes) => TestCluster.start({ nodes })));
  onTestFinished(async () => void (await Promise.all(cells.map((cell) => cell.stop()))));
  const [first] = cells as [TestCluster, ...TestCluster[]];
  const file = join(first.directory, 'cells.json');
  const cellEntries = cells.map(({ nodes }, index) => ({
    name: `c${index + 1}`,
    state: 'write',
    urls: [nodes[0]?.http],
  }));
  writeFileSync(file, JSON.stringify({ cells: cellEntries }));
  const gateways = await GatewayFleet.start(2, ['--cells', file]);
  onTestFinished(async () => gateways.stop());
  const traffic = new TrafficGenerator(gateways, 14);
  traffic.start();
  await traffic.waitForAcks(200);

  await Promise.all(first.nodes.map((node) => node.kill('SIGKILL')));
  await traffic.waitForAcks(200);
  const path = `${gateways.gateways[0]?.http}/api/v1/traces/${'a'.repeat(32)}`;
  const linearizable = await fetch(path);
  expect([linearizable.status, await linearizable.text()]).toEqual([
    503,
    expect.stringContaining('cell c1 is unavailable'),
  ]);
  const stale = await fetch(`${path}?consistency=stale`);
  expect([stale.status, stale.headers.get('quorate-gaps')]).toEqual([404, 'cell-unreachable; cell=c1']);

  await first.startAll();
  await traffic.waitForAcks(200);
  await traffic.readAll();
  const history = traffic.recorder.history();
  const verdict = checkHistory(await partitionByCell(history, cells));
  if (!verdict.ok) throw new Error(verdict.explanation);
  const adds = history.filter(({ kind }) => kind === 'add') as AddOperation[];
  expect(adds.filter(({ outcome }) => outcome !== 'ok')).toEqual([]);
  expect(verdict.linearizableReads).toBeGreaterThan(100);
  expect(verdict.acked).toBeGreaterThan(600);

  // Some exports are now stored in two cells. The true span count must lie within the bounds reported in `counted`.
  const time = 'from=1750000000000000000&to=1750000060000000000';
  const chart = await fetch(`${gateways.gateways[0]?.http}/api/v1/traces/histogram?${time}`);
  const { counts, counted } = (await chart.json()) as Pick<HistogramCounts, 'counts'> & {
    readonly counted: CountAccuracy;
  };
  const sum = counts.reduce((total, count) => total + count, 0);
  const { atLeast, atMost } =
    typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: sum, atMost: sum };
  const spans = new Set(adds.map(({ element }) => element)).size;
  expect([atLeast <= spans, spans <= atMost], `${atLeast} <= ${spans} <= ${atMost}`).toEqual([true, true]);
});

test('cluster/bootstrap --cells starts cells and a gateway, and Ctrl-C stops them', async () => {
  const data = mkdtempSync(join(tmpdir(), 'quorate-cells-'));
  const base = await findFreeBasePort();
  const bootstrap = new BootstrapProcess(['--cells', '2', '--nodes', '1', '--data', data, '--base-port', `${base}`]);
  onTestFinished(async () => {
    await bootstrap.stop();
    rmSync(data, { recursive: true });
  });
  await bootstrap.waitForOutput(/All cells are ready/);
  const gateway = new QuorateClient({ id: 'gateway', url: `http://localhost:${base + 1}` });
  const { body, spanIds } = createSmallExport(new SeededRandom(1), { spans: 2, traceId: 'c'.repeat(32) });
  expect((await gateway.export(body)).outcome).toBe('ok');
  expect((await gateway.fetchSpanIds('c'.repeat(32))).toSorted()).toEqual([...spanIds].toSorted());
  gateway.close();
  expect(await bootstrap.stop()).toBe(0);
});

/**
 * Splits the history of each trace by cell. Each cell has its own log, so only per-cell histories are linearizable:
 * concurrent lookups can observe spans of different cells in different orders. A span stored in two cells gets a
 * partition of its own.
 */
async function partitionByCell(history: History, cells: readonly TestCluster[]): Promise<History> {
  const partitionBySpan = new Map<string, string>();
  const partitionsByTrace = new Map<string, Set<string>>();
  for (const trace of new Set(history.map((operation) => operation.trace))) {
    const partitions = new Set<string>();
    partitionsByTrace.set(trace, partitions);
    for (const [index, cell] of cells.entries())
      for (const span of (await cell.clients[0]?.fetchSpanIds(trace)) ?? []) {
        const partition = partitionBySpan.has(span) ? span : `c${index + 1}`;
        partitionBySpan.set(span, partition);
        partitions.add(partition);
      }
  }
  // A span that no cell holds belongs to no partition, so the history check would not notice its loss.
  const lostAdds = history.filter(
    (operation) => operation.kind === 'add' && operation.outcome === 'ok' && !partitionBySpan.has(operation.element),
  );
  expect(lostAdds).toEqual([]);
  return history.flatMap((operation): HistoryOperation[] => {
    if (operation.kind === 'add')
      return [{ ...operation, trace: `${operation.trace} ${partitionBySpan.get(operation.element)}` }];
    return [...(partitionsByTrace.get(operation.trace) ?? [])].map((partition) => ({
      ...operation,
      trace: `${operation.trace} ${partition}`,
      elements: operation.elements.filter((span) => partitionBySpan.get(span) === partition),
    }));
  });
}
