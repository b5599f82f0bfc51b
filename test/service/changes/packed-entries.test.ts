/** Change detection reads packed blocks without rebuilding them, and skips those of an old backfill. */
import { expect, onTestFinished, test, vi } from 'vitest';
import type { DetectedChange } from '../../../src/common/api-types.ts';
import { nsPerMinute } from '../../../src/common/units.ts';
import { TraceAssembler } from '../../../src/service/changes/trace-assembler.ts';
import { PackedBlock } from '../../../src/store/packs/packed-block.ts';
import { FilteredLog } from '../../../src/replication/filtered-log.ts';
import { EngineCluster, packingNode } from '../engine/engine-cluster.ts';
import { createSpan, lastHour, listNumbers } from '../engine/plain-spans.ts';

const atMs = Number(lastHour.fromNs / nsPerMinute) * 60_000;
const change: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null },
  ...{ sinceMs: [atMs, atMs], untilMs: null, q: 'service:cards error', qOf: 'service:cards' },
  ...{ time: { from: '1', to: '2' }, spans: 107, of: 2_130, counted: 'all', usual: 0.002, tookMs: 3, usualMs: 3 },
};

test('counts the recent spans, and finds a change that was published during the backfill', async () => {
  const cluster = await EngineCluster.launch([packingNode]);
  const [node] = cluster.nodes;
  const catchUp = async (): Promise<void> => {
    for (
      let attempt = 0;
      (await cluster.scheduler.complete(node.runningStore.changes.read(null))).isReading;
      attempt += 1
    ) {
      expect(attempt).toBeLessThan(100);
      await cluster.runFor(500);
    }
  };
  const dayMinutes = 24 * 60;
  const backfill = async (first: number): Promise<void> => {
    // A fast clock makes each window cover the present.
    for (const trace of listNumbers(20, first))
      await cluster.send(node, [createSpan(trace, {}, -dayMinutes), createSpan(1_000 + trace, {}, dayMinutes)]);
  };
  await backfill(0);
  await catchUp();
  await cluster.scheduler.complete(node.runningStore.changePublisher.publish([change]).next());
  await backfill(20);
  for (const trace of listNumbers(20, 100)) await cluster.send(node, [createSpan(trace)]);
  await backfill(40);
  await cluster.settle();
  await cluster.restart(node);

  const add = vi.spyOn(TraceAssembler.prototype, 'add');
  const openBlock = vi.spyOn(PackedBlock, 'open');
  const readRange = vi.spyOn(FilteredLog.prototype, 'readRange');
  onTestFinished(() => void vi.restoreAllMocks());
  await catchUp();
  expect(await cluster.scheduler.complete(node.runningStore.changes.listPublished())).toMatchObject([change]);
  expect(add.mock.calls.length).toBeGreaterThanOrEqual(20);
  expect(add.mock.calls.length).toBeLessThan(60);
  expect(openBlock.mock.calls.length).toBeLessThan(40);
  const states = cluster.listStates(node);
  expect(readRange.mock.calls.filter(([first]) => states[first - 1] === 'packed')).toEqual([]);
});
