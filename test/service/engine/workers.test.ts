/** How a node's queries, packing and purges use its workers. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import type { AnyTask } from '../../../src/platform/compute.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import { SpanScan } from '../../../src/query/scan/span-scan.ts';
import { assembleSpansTask } from '../../../src/query/tasks/scan-tasks.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { findWorkerTask } from '../../../src/worker-tasks.ts';
import { getPackingStatus } from '../packing-cluster.ts';
import { EngineCluster, inMemoryNode, type NodeSettings, openNode, packingNode } from './engine-cluster.ts';
import { countGroups, createSpan, listNumbers, minuteSteps, toTraceId } from './plain-spans.ts';

test('every task is registered for the worker threads under a name of its own', async () => {
  const pattern = /^export const (\w+)(?:: (?:Scan|Run)?Task<| = define(?:Column|Scan)Task[<(])/gm;
  const declarations = globSync(join(import.meta.dirname, '../../../src/**/*.ts')).flatMap((file) =>
    Array.from(readFileSync(file, 'utf8').matchAll(pattern), ([, name = '']) => ({ file, name })),
  );
  expect(declarations.length).toBeGreaterThan(5);
  for (const { file, name } of declarations) {
    const exported = (await import(file)) as Record<string, unknown>;
    const declared = exported[name] as AnyTask | Record<'forPacks' | 'forRuns', AnyTask>;
    for (const task of 'forPacks' in declared ? [declared.forPacks, declared.forRuns] : [declared])
      expect(findWorkerTask(task.name), name).toBe(task);
  }
});

test.each(['write-pack', 'verify-pack', 'measure'])(
  'a node recovers from repeated crashes in the task %s',
  async (task) => {
    const cluster = await EngineCluster.launch([packingNode]);
    const [node] = cluster.nodes;
    const { threads } = cluster.getCompute(node);
    threads.crashesAtOnce = true;
    threads.shouldCrash = ({ name }) => name === task;
    for (const trace of listNumbers(12)) await cluster.send(node, [createSpan(trace, { user: 'ada' })]);
    if (task !== 'verify-pack')
      await expect(countGroups(cluster, node, 'user')).rejects.toMatchObject({ code: 'unavailable' });
    if (task !== 'measure') {
      await cluster.runUntilDone(() => getPackingStatus(node).error !== null);
      expect(getPackingStatus(node)).toMatchObject({ state: 'on', packCount: 0 });
    }
    threads.shouldCrash = ({ hasCrashed }) => !hasCrashed;
    await cluster.runUntilDone(() => getPackingStatus(node).packCount > 0);
    expect(await countGroups(cluster, node, 'user')).toEqual({ counts: { ada: 12 }, counted: 'all' });
  },
);

test("a query's tasks are charged to its tenant", async () => {
  const cluster = await EngineCluster.launch([openNode]);
  const [node] = cluster.nodes;
  await cluster.send(node, [createSpan(1, { user: 'ada' })], { tenant: 'acme' });
  const run = vi.spyOn(cluster.getCompute(node), 'run');
  const { statistics } = node.runningStore.getScopedReadApi({ services: null, tenants: new Set(['acme']) });
  await cluster.scheduler.complete(statistics.computeHistogram('stale', minuteSteps, parseQuery('user=ada').traces));
  expect(new Set(run.mock.calls.map(([, , options]) => options?.account))).toEqual(new Set(['acme']));
});

test('a scan that outlasts a purge neither returns the deleted trace nor brings it back to a worker', async () => {
  const cluster = await EngineCluster.launch([openNode]);
  const [node] = cluster.nodes;
  await cluster.send(node, [createSpan(1, { user: 'secret' }), createSpan(2, { user: 'ada' })]);
  const { dispatcher, units } = await cluster.scheduler.complete(
    node.runningStore.statistics.withRollupView('stale', async (view) => {
      const scan = new SpanScan(view, everySpan, allTime);
      const blocks = await Promise.all(view.windows(allTime).map((window) => scan.findCandidates(window)));
      return { dispatcher: scan.dispatcher, units: await scan.dispatcher.findUnits(blocks.flat()) };
    }),
  );
  const deletion = await cluster.deleteTraces(node, [toTraceId(1)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  const result = await cluster.scheduler.complete(dispatcher.run({ task: assembleSpansTask, params: null }, units));
  const bytes = Buffer.from(result?.output.spans.bytes ?? []);
  expect([bytes.includes('ada'), bytes.includes('secret')]).toEqual([true, false]);
  expect(cluster.getCompute(node).threads.runners.size).toBe(0);
});

test.each<[string, string, NodeSettings]>([
  ['write-pack', 'query', openNode],
  ['summarize', 'query', openNode],
  ['write-pack', 'segment builder', inMemoryNode],
  ['write-pack', 'packer', { ...packingNode, columnCacheBytes: 0 }],
  ['verify-pack', 'packer', packingNode],
  ['build-run-index', 'indexer', { ...packingNode, tuning: { ...packingNode.tuning, runPacks: 1 } }],
  [
    'verify-run-index',
    'scrub',
    { ...packingNode, tuning: { ...packingNode.tuning, runPacks: 1, scrubRestMs: 1_000, scrubRunIndexDelayMs: 0 } },
  ],
])('the task %s of the %s reaches no worker if a purge overtakes it', async (name, submitter, settings) => {
  const cluster = await EngineCluster.launch([settings]);
  const [node] = cluster.nodes;
  const compute = cluster.getCompute(node);
  const [run, purged] = [compute.run.bind(compute), Promise.withResolvers<void>()];
  let lateResult: Promise<unknown> | undefined;
  compute.run = (task, input, options) => {
    if (task.name !== name || lateResult !== undefined) return run(task, input, options);
    const result = purged.promise.then(() => run({ ...task, name: 'late' }, input, options));
    lateResult = result;
    return result;
  };
  for (const trace of listNumbers(12)) await cluster.send(node, [createSpan(trace, { user: 'ada' })]);
  if (submitter === 'query')
    void node.runningStore.statistics.computeHistogram('stale', minuteSteps, parseQuery('user=ada').traces);
  await cluster.runUntilDone(() => lateResult !== undefined);
  const deletion = await cluster.deleteTraces(node, listNumbers(12).map(toTraceId));
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  const onWorkerTask = vi.spyOn(compute.threads, 'shouldCrash');
  purged.resolve();
  await cluster.scheduler.complete(lateResult as Promise<unknown>);
  expect(onWorkerTask.mock.calls.map(([task]) => task.name)).not.toContain('late');
});
