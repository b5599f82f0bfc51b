/**
 * The upgrade from 1.2.0 to format level 17 (rule B4 in docs/protocol.md). Below that level, a node writes nothing that
 * 1.2.0 cannot read. At that level, it converts its rollups and rebuilds its run indexes. All answers stay the same.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { hourMs } from '../../src/common/units.ts';
import { RealDisk } from '../../src/platform/real/disk.ts';
import { minFormatLevelForSplitRollups } from '../../src/raft/format-level.ts';
import { endKey, firstKey, parseWindowNumber, rollupsKey, verifyRecord } from '../../src/store/index/index-records.ts';
import { indexStoreName } from '../../src/store/index/trace-indexer.ts';
import { createCleanEnvironment, runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { fetchMetric } from '../support/metrics.ts';
import { waitUntilIndexed, waitUntilPacked } from '../support/node-packing.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';

const startMs = hourMs * Math.floor(Date.now() / hourMs - 3);
const tracesPerBatch = 400;
const range = `from=${startMs}&to=${startMs + hourMs}`;

/** Trace 0 of each batch has an operation of its own, whose name is `getSecret(batch)`. */
const getSecret = (batch: string): string => `secret-of-batch-${batch}`;

function createBatch(batch: string): JsonSpan[] {
  return Array.from({ length: tracesPerBatch }, (_, n) => n).flatMap((n) => {
    const startNs = toNs(startMs + 7_001 * n) + BigInt(batch.length);
    const common = { trace: `${batch} ${n}`, startNs, endNs: startNs + 1_013n * BigInt(1 + n * n) };
    const name = n === 0 ? getSecret(batch) : `GET /${batch}/${n % 5}`;
    return [
      { ...common, id: 'edge', service: 'edge', name, kind: 2, values: { 'user.id': `${batch}-user-${n % 97}` } },
      { ...common, id: 'work', service: `worker-${n % 3}`, name: 'charge', kind: 2, values: { cents: n } },
    ];
  });
}

/** Each path, and the field of its response that is compared. */
const questions: readonly (readonly [path: string, field: string])[] = [
  ['/jaeger/api/services', 'data'],
  ['/jaeger/api/services/edge/operations', 'data'],
  [`/api/v1/services/edge/operations?${range}`, 'operations'],
  [`/api/v1/services?${range}&step=10m`, 'series'],
  [`/api/v1/groups?by=operation&${range}`, 'groups'],
  [`/api/v1/aggregate?q=service:worker-1&measure=sum(cents)&measure=p99&${range}&timeout=max`, 'total'],
  [`/api/v1/aggregate?measure=distinct(user.id)&${range}&timeout=max`, 'total'],
  [`/api/v1/traces?q=user.id=old-user-7&${range}&timeout=max`, 'traces'],
];

async function fetchAnswers({ http }: LocalNode): Promise<Record<string, unknown>> {
  const answers: Record<string, unknown> = {};
  for (const [path, field] of questions) {
    const body = await eventually(path, async () => {
      const response = await fetch(http + path);
      return response.status !== 503 && ((await response.json()) as Record<string, unknown>);
    });
    expect(body, path).toHaveProperty(field);
    expect(body[field], path).not.toEqual([]);
    answers[path] = body[field];
  }
  return answers;
}

/** Returns the distinct formats of the rollups of a stopped node. */
async function readRollupFormats({ data }: LocalNode): Promise<number[]> {
  const store = await new RealDisk(data).openKeyValue(indexStoreName);
  try {
    const records = await store.range({ gte: firstKey, lt: endKey });
    const rollups = records.filter(([key]) => Buffer.compare(key, rollupsKey(parseWindowNumber(key))) === 0);
    return [...new Set(rollups.map(([key, record]) => verifyRecord(key, record, 'rollups')[0] as number))];
  } finally {
    await store.close();
  }
}

const stop = async (node: LocalNode): Promise<void> => expect(await node.stop()).toBe('exit code 0');

async function startAs(node: LocalNode, program: string): Promise<void> {
  node.program = program;
  await node.start();
}

async function restartAs(node: LocalNode, program: string): Promise<void> {
  await stop(node);
  await startAs(node, program);
}

/** A read waits until the node has applied all entries. The shutdown then flushes its index, which packing requires. */
async function restartToPack(node: LocalNode, program: string): Promise<void> {
  await fetchAnswers(node);
  await restartAs(node, program);
}

const fetchFormatLevel = async ({ http }: LocalNode): Promise<number | null> =>
  (await getJson<ApiResponse<'getClusterStatus'>>(`${http}/api/v1/cluster`)).formatLevel;

const fetchRunIndexBytes = ({ http }: LocalNode): Promise<number> => fetchMetric(http, 'quorate_run_index_bytes');

async function waitForRunIndex(node: LocalNode): Promise<void> {
  await waitUntilPacked(node);
  await eventually(`a run index on ${node.id}`, async () => (await fetchRunIndexBytes(node)) > 0);
  await waitUntilIndexed(node);
}

test(
  'nodes can return to 1.2.0 until the level is raised, and then convert its data',
  { timeout: 900_000 },
  async () => {
    const { program: oldProgram, remove } = unpackRelease('1.2.0');
    onTestFinished(remove);
    const runOldCommand = (...args: readonly string[]) =>
      promisify(execFile)(oldProgram, args, { env: createCleanEnvironment() });
    const warningsByNode = new Map<string, string[]>();
    const onLine = (id: string, line: string): void => {
      if (/^\{"level":[4-6]0,/.test(line)) warningsByNode.get(id)?.push(line);
    };
    const cluster = await startTestCluster({ program: oldProgram, settings: { QUORATE_PACK_AFTER: '1s' }, onLine });
    const upgradedFirst = [cluster.node('n1'), cluster.node('n2')] as const;
    const upgradedLast = cluster.node('n3');

    await sendSpans(upgradedLast.http, createBatch('old'));
    for (const node of upgradedFirst) await restartToPack(node, oldProgram);
    for (const node of upgradedFirst) await waitForRunIndex(node);
    const initialAnswers = await fetchAnswers(upgradedLast);
    for (const node of upgradedFirst) {
      await restartAs(node, currentProgramPath);
      expect(await fetchAnswers(node), node.id).toMatchObject(initialAnswers);
    }

    // While one voter runs 1.2.0, the others ingest, pack, and purge both their own data and that of 1.2.0.
    await sendSpans(upgradedFirst[0].http, createBatch('mixed'));
    for (const node of upgradedFirst) {
      await restartToPack(node, currentProgramPath);
      await waitUntilPacked(node);
    }
    const deletedBatches = ['old', 'mixed'];
    for (const batch of deletedBatches) {
      const args = ['trace', 'delete', deriveTraceId(`${batch} 0`), '--url', upgradedFirst[0].http];
      expect(await runCli(args)).toMatchObject({ code: 0 });
    }
    await eventually('the purge on all nodes', async () => {
      const { stdout } = await runCli(['deletions', '--url', upgradedFirst[0].http]);
      return stdout.match(/ nowhere /g)?.length === deletedBatches.length;
    });
    const answers = await fetchAnswers(upgradedLast);
    expect(answers).not.toEqual(initialAnswers);
    const expectSameAnswers = async (node: LocalNode): Promise<void> =>
      expect(await fetchAnswers(node), node.id).toMatchObject(answers);

    for (const node of upgradedFirst) {
      await expectSameAnswers(node);
      expect(await fetchFormatLevel(node)).toBe(minFormatLevelForSplitRollups - 1);
      await stop(node);
      expect(await readRollupFormats(node)).toEqual([1]);
      expect(await findStoredKeywords(node.data, deletedBatches.map(getSecret))).toEqual([]);
      expect(await runOldCommand('verify', '--data', node.data)).toMatchObject({ stderr: '' });
      warningsByNode.set(node.id, []);
      await startAs(node, oldProgram);
      await expectSameAnswers(node);
      await waitForRunIndex(node);
      expect(warningsByNode.get(node.id)).toEqual([]);
    }

    const oldIndexBytes = await Promise.all(upgradedFirst.map(fetchRunIndexBytes));
    for (const node of cluster.nodes) {
      await restartAs(node, currentProgramPath);
      await expectSameAnswers(node);
    }
    for (const [position, node] of upgradedFirst.entries())
      await eventually(`${node.id} to rebuild its run index`, async () => {
        await expectSameAnswers(node);
        return ![0, oldIndexBytes[position]].includes(await fetchRunIndexBytes(node));
      });
    for (const node of cluster.nodes) {
      await waitForRunIndex(node);
      await expectSameAnswers(node);
      expect(await fetchFormatLevel(node)).toBeGreaterThanOrEqual(minFormatLevelForSplitRollups);
    }

    for (const node of cluster.nodes) {
      await stop(node);
      expect(await readRollupFormats(node)).toEqual([2]);
      expect(await runCli(['verify', '--data', node.data])).toMatchObject({ code: 0, stderr: '' });
    }
    await expect(runOldCommand('verify', '--data', upgradedLast.data)).rejects.toThrow(
      /format level \d+\): start Quorate/,
    );
  },
);
