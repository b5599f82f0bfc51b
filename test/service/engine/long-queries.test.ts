/** A long query reads one snapshot, and holds up nothing else (rule S10 in docs/protocol.md). */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { sleep } from '../../../src/platform/timers.ts';
import { sumCounts } from '../../../src/query/counts.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { LogIndex, Mode } from '../../../src/raft/types.ts';
import type { QueryControl } from '../../../src/service/views/long-query.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { NodeReadApi } from '../../../src/service/trace-store.ts';
import { EngineCluster, type NodeSettings, packingNode } from './engine-cluster.ts';
import { allSpans, createSpan, lastHour, listNumbers, minuteSteps, toTraceId } from './plain-spans.ts';

const control: QueryControl = { timeoutMs: 3_600_000 };

/** Counts the spans from rollups, by a scan, and by a join. */
async function count(reads: NodeReadApi): Promise<{ counts: number[]; gaps: string[] }> {
  const rollups = await reads.statistics.computeHistogram(null, minuteSteps, allSpans);
  const [counts, gaps] = [[sumCounts(rollups.result.counts)], [...rollups.gaps]];
  for (const query of ['user=ada', '{user=ada} !{error}']) {
    const request = { traces: parseQuery(query).traces, time: lastHour, measures: [{ kind: 'count' }] } as const;
    const response = await measureSpans(reads, null, request);
    counts.push(response.result.total.spans);
    gaps.push(...response.gaps);
  }
  return { counts, gaps: [...new Set(gaps.map(({ kind }) => kind))] };
}

async function launch(
  settings: readonly NodeSettings[] = [{ ...packingNode, crashesWorkers: true }],
  mode: Mode = 'cp',
) {
  const cluster = await EngineCluster.launch(settings, mode);
  const [node] = cluster.nodes;
  const reads = node.runningStore.getScopedReadApi({ services: null, tenants: new Set(['default']) });
  const send = async (traces: readonly number[]): Promise<void> => {
    for (const trace of traces) await cluster.send(node, [createSpan(trace, { user: 'ada' })]);
  };
  /** Counts before and after `interrupt`, in one query. Resolves with the second count, and the number of attempts. */
  const countAround = async (interrupt: () => Promise<unknown>, options = control) => {
    const resume = Promise.withResolvers<void>();
    let attempts = 0;
    const result = reads.runLong(options, async (long) => {
      await count(long);
      attempts += 1;
      await resume.promise;
      return count(long);
    });
    result.catch(() => undefined);
    await cluster.runUntil(() => attempts > 0);
    await interrupt();
    resume.resolve();
    return { ...(await cluster.scheduler.complete(result)), attempts };
  };
  await send(listNumbers(12));
  return { cluster, node, reads, send, countAround };
}

test('a query outlives the read deadline, and ignores later writes, packing and worker crashes', async () => {
  const { cluster, node, send, countAround } = await launch();
  const result = await countAround(async () => {
    await send(listNumbers(12, 12));
    await cluster.runUntilDone(() => cluster.listStates(node)[14] === 'packed');
    await cluster.runFor(2 * limits.readDeadlineMs);
  });
  expect(result).toEqual({ counts: [12, 12, 12], gaps: [], attempts: 1 });
});

test.each([
  ['default', { counts: [11, 11, 11], attempts: 2 }],
  ['other', { counts: [12, 12, 12], attempts: 1 }],
])('a deletion in tenant %s is purged while a query runs', async (tenant, expected) => {
  const { cluster, node, countAround } = await launch();
  await cluster.send(node, [createSpan(3)], { tenant: 'other' });
  const result = await countAround(async () => {
    const deletion = await cluster.deleteTraces(node, [toTraceId(3)], tenant);
    await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  });
  expect(result).toEqual({ ...expected, gaps: [] });
});

test('a purge ends the attempt that holds deleted keys, even in the middle of a slice', async () => {
  const { querySliceMs } = limits;
  Object.assign(limits, { querySliceMs: control.timeoutMs });
  onTestFinished(() => void Object.assign(limits, { querySliceMs }));
  const { cluster, node, reads } = await launch();
  let attempts = 0;
  const result = reads.runLong(control, async (long) => {
    attempts += 1;
    await count(long);
    if (attempts === 1) await Promise.withResolvers().promise;
  });
  await cluster.runFor(2_000);
  const deletion = await cluster.deleteTraces(node, [toTraceId(3)]);
  await cluster.runUntilDone(() => cluster.isPurged(node, deletion));
  expect(attempts).toBe(2);
  await cluster.scheduler.complete(result);
});

test.each([
  [3, { counts: [9, 9, 9] }],
  [4, { code: 'unavailable' }],
])('a query that %i deletions interrupt ends with %o', async (deletionCount, expected) => {
  const { cluster, node, countAround } = await launch();
  const result = await countAround(async () => {
    for (const trace of listNumbers(deletionCount)) {
      await cluster.deleteTraces(node, [toTraceId(trace)]);
      await cluster.runFor(2 * limits.querySliceMs);
    }
  }).catch((error: unknown) => error);
  expect(result).toMatchObject(expected);
});

test('retention deletes the entries of a running query, which reports the gap', async () => {
  const { cluster, node, send, countAround } = await launch([{ retention: { ageMs: 20_000, bytes: null } }]);
  const { log } = cluster.getRaftNode(node).context;
  const result = await countAround(async () => {
    await cluster.runFor(15_000);
    await send(listNumbers(12, 12));
    await cluster.runUntilDone(() => log.pinnedBase > 5);
  });
  expect(result.gaps).toContain('expired');
  expect(Math.max(...result.counts)).toBeLessThanOrEqual(12);
});

test('in ap mode, local blocks count once although they are replicated during the query', async () => {
  const { cluster, send, countAround } = await launch([{}, {}, {}], 'ap');
  await cluster.settle();
  const others = cluster.nodes.slice(1);
  for (const other of others) other.crash();
  await cluster.runFor(3_000);
  await send(listNumbers(3, 12));
  const result = await countAround(async () => {
    await cluster.start(...others);
    await cluster.settle();
  });
  expect(result).toEqual({ counts: [15, 15, 15], gaps: [], attempts: 1 });
});

test('a later query can read the same snapshot, until traces are deleted', async () => {
  const { cluster, node, reads, send } = await launch();
  let snapshotIndex: LogIndex | undefined;
  const run = () =>
    cluster.scheduler.complete(
      reads.runLong({ ...control, snapshotIndex, onSnapshot: (index) => (snapshotIndex = index ?? undefined) }, count),
    );
  await run();
  await send(listNumbers(12, 12));
  expect(await run()).toEqual({ counts: [12, 12, 12], gaps: [] });
  await cluster.deleteTraces(node, [toTraceId(3)]);
  await expect(run()).rejects.toMatchObject({ details: { isSnapshotStale: true } });
});

test('tenants take turns, a quick query does not wait, and canceled queries stop', async () => {
  const { cluster, node, reads } = await launch();
  const { clock } = cluster.getRaftNode(node).context.platform;
  const [controller, jobs] = [new AbortController(), { default: 0, other: 0 }];
  const queries = listNumbers(limits.longQueriesAtOnce + 2).map((number) => {
    const tenant = number === 0 ? 'other' : 'default';
    const api = node.runningStore.getScopedReadApi({ services: null, tenants: new Set([tenant]) });
    return api.runLong({ ...control, signal: controller.signal }, async ({ executor }) => {
      for (const _ of listNumbers(1_000)) {
        await executor.run([].values());
        jobs[tenant] += 1;
        await sleep(clock, 100);
      }
    });
  });
  const outcomes = Promise.allSettled(queries);
  await cluster.runFor(30_000);
  // Without turns by tenant, the ratio would be about one fifteenth.
  expect(jobs.other / jobs.default).toBeGreaterThan(1 / 2);
  const lines: object[] = [];
  await cluster.scheduler.complete(reads.runLong({ ...control, onProgress: (line) => lines.push(line) }, count));
  expect(lines).toEqual([]);
  controller.abort();
  expect(new Set((await outcomes).map(({ status }) => status))).toEqual(new Set(['rejected']));
  const jobsWhenCanceled = { ...jobs };
  await cluster.runFor(3_000);
  expect(jobs).toEqual(jobsWhenCanceled);
});
