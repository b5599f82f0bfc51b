/** Three cells behind two gateways, and one cell is killed whole: no export fails, and nothing that was acknowledged is missing. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Counted } from '../../src/common/http-answers.ts';
import type { CountedOverTime } from '../../src/query/aggregate/spans-over-time.ts';
import { TestCluster } from '../support/cluster.ts';
import { type AddOperation, checkHistory, type History, type HistoryOperation } from '../support/history.ts';
import { TestGateways } from '../support/gateways.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { Traffic } from '../support/traffic.ts';
import { Bootstrap, freeBase } from './bootstrap-process.ts';

test('a cell is killed whole under load, and comes back', { timeout: 300_000 }, async () => {
  const cells = await Promise.all([3, 1, 1].map((nodes) => TestCluster.start({ nodes })));
  onTestFinished(async () => void (await Promise.all(cells.map((cell) => cell.stop()))));
  const [first] = cells as [TestCluster, ...TestCluster[]];
  const file = join(first.directory, 'cells.json');
  const named = cells.map(({ nodes }, at) => ({ name: `c${at + 1}`, state: 'write', urls: [nodes[0]?.http] }));
  writeFileSync(file, JSON.stringify({ cells: named }));
  const gateways = await TestGateways.start(2, ['--cells', file]);
  onTestFinished(async () => gateways.stop());
  const traffic = new Traffic(gateways, 14);
  traffic.start();
  await traffic.moreAcks(200);

  await Promise.all(first.nodes.map((node) => node.kill('SIGKILL')));
  await traffic.moreAcks(200);
  const path = `${gateways.gateways[0]?.http}/api/v1/traces/${'a'.repeat(32)}`;
  const whole = await fetch(path);
  expect([whole.status, await whole.text()]).toEqual([503, expect.stringContaining('cell c1 does not answer')]);
  const part = await fetch(`${path}?consistency=stale`);
  expect([part.status, part.headers.get('quorate-partial')]).toEqual([404, 'c1']);

  await first.startAll();
  await traffic.moreAcks(200);
  await traffic.readAll();
  const history = traffic.recorder.history();
  const verdict = checkHistory(await byCell(history, cells));
  if (!verdict.ok) throw new Error(verdict.explanation);
  const adds = history.filter(({ kind }) => kind === 'add') as AddOperation[];
  expect(adds.filter(({ outcome }) => outcome !== 'ok')).toEqual([]);
  expect(verdict.linearizableReads).toBeGreaterThan(100);
  expect(verdict.acked).toBeGreaterThan(600);

  // Some exports are in two cells now. Nobody knows how many of them, but the limits hold.
  const time = 'from=1750000000000000000&to=1750000060000000000';
  const chart = await fetch(`${gateways.gateways[0]?.http}/api/v1/traces/histogram?${time}`);
  const { counts, counted } = (await chart.json()) as Pick<CountedOverTime, 'counts'> & { readonly counted: Counted };
  const sum = counts.reduce((all, count) => all + count, 0);
  const { atLeast, atMost } =
    typeof counted === 'object' && 'atLeast' in counted ? counted : { atLeast: sum, atMost: sum };
  const spans = new Set(adds.map(({ element }) => element)).size;
  expect([atLeast <= spans, spans <= atMost], `${atLeast} <= ${spans} <= ${atMost}`).toEqual([true, true]);
});

test('cluster/bootstrap --cells starts cells and a gateway, and Ctrl-C stops them', async () => {
  const data = mkdtempSync(join(tmpdir(), 'quorate-cells-'));
  const base = await freeBase();
  const bootstrap = new Bootstrap(['--cells', '2', '--nodes', '1', '--data', data, '--base-port', `${base}`]);
  onTestFinished(async () => {
    await bootstrap.stop();
    rmSync(data, { recursive: true });
  });
  await bootstrap.printed(/All cells are ready/);
  const gateway = new QuorateClient({ id: 'gateway', url: `http://localhost:${base + 1}` });
  const { body, spanIds } = smallExport(new SeededRandom(1), { spans: 2, traceId: 'c'.repeat(32) });
  expect((await gateway.export(body)).outcome).toBe('ok');
  expect((await gateway.spanIds('c'.repeat(32))).toSorted()).toEqual([...spanIds].toSorted());
  gateway.close();
  expect(await bootstrap.stop()).toBe(0);
});

/**
 * Each cell has a log of its own. So two lookups at the same time can see spans of different cells in a different order, and the
 * history of each cell is linearizable. A span that two cells have stands alone.
 */
async function byCell(history: History, cells: readonly TestCluster[]): Promise<History> {
  const placeOf = new Map<string, string>();
  const places = new Map<string, Set<string>>();
  for (const trace of new Set(history.map((one) => one.trace))) {
    const own = new Set<string>();
    places.set(trace, own);
    for (const [at, cell] of cells.entries())
      for (const span of (await cell.clients[0]?.spanIds(trace)) ?? []) {
        const place = placeOf.has(span) ? span : `c${at + 1}`;
        placeOf.set(span, place);
        own.add(place);
      }
  }
  return history.flatMap((one): HistoryOperation[] => {
    if (one.kind === 'add') return [{ ...one, trace: `${one.trace} ${placeOf.get(one.element)}` }];
    return [...(places.get(one.trace) ?? [])].map((place) => ({
      ...one,
      trace: `${one.trace} ${place}`,
      elements: one.elements.filter((span) => placeOf.get(span) === place),
    }));
  });
}
