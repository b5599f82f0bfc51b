/**
 * An operator tries this version with `--max-format-level 16` on one voter, and goes back to 1.2.0 (rule B6 in
 * docs/protocol.md). Clients write and read throughout.
 */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { hourMs } from '../../src/common/units.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { createCleanEnvironment, runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { deriveTraceId, getJson, type JsonSpan, sendSpans, toNs } from '../support/json-spans.ts';
import { fetchPackingStatus } from '../support/node-packing.ts';
import { eventually } from '../support/quorate-client.ts';
import { unpackRelease } from '../support/release.ts';
import { TrafficGenerator } from '../support/traffic.ts';

const startMs = hourMs * Math.floor(Date.now() / hourMs - 3);
const range = `from=${startMs}&to=${startMs + hourMs}`;
const traceCount = 200;
const deletedTraceId = deriveTraceId('order 0');

const spans = Array.from({ length: traceCount }, (_, n): JsonSpan => {
  const startNs = toNs(startMs + 7_001 * n);
  const times = { startNs, endNs: startNs + 1_013n * BigInt(1 + n) };
  return { trace: `order ${n}`, id: 'pay', service: 'till', name: `pay ${n % 5}`, ...times, values: { cents: n } };
});

/** Each path, and the field of its response that is compared. They read the rollups, the packs and the trace index. */
const questions = [
  [`/api/v1/services/till/operations?${range}`, 'operations'],
  [`/api/v1/aggregate?q=service:till&measure=count&measure=sum(cents)&${range}&timeout=max`, 'total'],
  [`/api/v1/traces?q=service:till cents<5&${range}&timeout=max`, 'traces'],
] as const;

async function fetchAnswers({ http }: LocalNode): Promise<unknown[]> {
  const answers: unknown[] = [];
  for (const [path, field] of questions) {
    const body = await eventually(path, async () => {
      const response = await fetch(http + path);
      return response.status !== 503 && ((await response.json()) as Record<string, unknown>);
    });
    expect(body, path).toHaveProperty(field);
    answers.push(body[field]);
  }
  expect((await fetch(`${http}/api/v1/traces/${deletedTraceId}?consistency=stale`)).status).toBe(404);
  return answers;
}

const fetchStatus = ({ http }: LocalNode) => getJson<ApiResponse<'getClusterStatus'>>(`${http}/api/v1/cluster`);
const stop = async (node: LocalNode): Promise<void> => expect(await node.stop()).toBe('exit code 0');

async function startAs(node: LocalNode, program: string, maxFormatLevel: string | null = null): Promise<void> {
  const { QUORATE_MAX_FORMAT_LEVEL: _, ...environment } = node.environment;
  node.environment = { ...environment, ...(maxFormatLevel !== null && { QUORATE_MAX_FORMAT_LEVEL: maxFormatLevel }) };
  node.program = program;
  await node.start();
}

test('with --max-format-level 16, nodes and backups return to 1.2.0', { timeout: 900_000 }, async () => {
  const { program: oldProgram, remove } = unpackRelease('1.2.0');
  onTestFinished(remove);
  const runOldCommand = (...args: readonly string[]) =>
    promisify(execFile)(oldProgram, args, { env: createCleanEnvironment() });
  const indexLines: string[] = [];
  const onLine = (id: string, line: string): void => {
    if (/rebuil.* index|index.* (corrupt|unreadable)/i.test(line)) indexLines.push(`${id} ${line}`);
  };
  const cluster = await startTestCluster({ program: oldProgram, settings: { QUORATE_PACK_AFTER: '1s' }, onLine });
  const limited = cluster.node('n1');
  const donor = cluster.node('n2');
  const replaced = cluster.node('n3');
  // The pauses leave CPU time for the restarts, packing and the purge.
  const traffic = new TrafficGenerator(cluster, 16, { maxDelayMs: 300 });
  traffic.start();

  await stop(limited);
  await startAs(limited, currentProgramPath, '16');
  await sendSpans(limited.http, spans);
  // A shutdown flushes the index, which lets the next start pack the entries.
  for (const node of [donor, replaced, limited]) {
    await stop(node);
    await startAs(node, currentProgramPath, node === limited ? '16' : null);
    await traffic.waitForAcks(10, [node.id]);
  }
  for (const node of cluster.nodes)
    await eventually(`a pack on ${node.id}`, async () => (await fetchPackingStatus(node)).packCount > 0);
  expect(await runCli(['trace', 'delete', deletedTraceId, '--url', donor.http])).toMatchObject({ code: 0 });
  await eventually('the purge on all nodes', async () =>
    (await runCli(['deletions', '--url', donor.http])).stdout.includes(' nowhere '),
  );
  await stop(replaced);
  rmSync(replaced.data, { recursive: true });
  replaced.spawn();
  await Promise.all([replaced.waitForLine('state transfer completed'), replaced.waitUntilReady()]);
  await traffic.waitForAcks(10, [replaced.id]);
  const backup = join(cluster.directory, 'backup');
  expect(await runCli(['backup', '--url', replaced.http, '--to', backup])).toMatchObject({ code: 0 });

  const answers = await fetchAnswers(replaced);
  expect(answers[2]).toHaveLength(4);
  expect(await fetchStatus(replaced)).toMatchObject({
    formatLevel: 16,
    members: expect.arrayContaining([expect.objectContaining({ id: limited.id, maxFormatLevel: 16 })]),
  });
  const { stdout } = await runCli(['cluster', 'status', '--url', donor.http]);
  expect(stdout).toMatch(/^n1 .* 16 with --max-format-level/m);

  indexLines.length = 0;
  for (const node of [replaced, donor, limited]) {
    await stop(node);
    expect(await runOldCommand('verify', '--data', node.data)).toMatchObject({ stderr: '' });
    await startAs(node, oldProgram);
    // This version may add fields.
    expect(answers, node.id).toMatchObject(await fetchAnswers(node));
    await traffic.waitForAcks(10, [node.id]);
  }
  expect(indexLines).toEqual([]);
  expect((await traffic.finish()).acked).toBeGreaterThan(70);

  // 1.2.0 continues, verifies and restores the backup that this version wrote.
  await runOldCommand('backup', '--url', donor.http, '--to', backup);
  await runOldCommand('backup', 'verify', backup);
  for (const node of cluster.nodes) await stop(node);
  rmSync(limited.data, { recursive: true });
  await runOldCommand('restore', '--from', backup, '--data', limited.data);
  await startAs(limited, oldProgram);
  expect(answers).toMatchObject(await fetchAnswers(limited));

  // Without the flag, the level rises, and the flag cannot lower it again.
  await stop(limited);
  await startAs(limited, currentProgramPath);
  await eventually(
    'the newest level',
    async () => (await fetchStatus(limited)).formatLevel === supportedFormatLevels.newest,
  );
  await stop(limited);
  const { id, data, peer, grpc, http } = limited;
  const addressFlags = ['--cluster', `${id}=${peer}`, '--peer', peer, '--grpc', grpc, '--http', new URL(http).host];
  const refused = await runCli(['start', '--id', id, '--data', data, ...addressFlags, '--max-format-level', '16']);
  expect(refused).toMatchObject({ code: 78, stderr: expect.stringContaining('already at format level 17') });
});
