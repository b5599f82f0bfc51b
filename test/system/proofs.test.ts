/** An auditor's workflow on the command line: take a checkpoint, request a proof, and verify it offline. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { type CliResult, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

const directory = createTestDirectory('proofs', afterAll);
const [proof, checkpoints] = ['trace.proof', 'auditor.txt'].map((name) => join(directory, name)) as [string, string];

test('verifies a proof offline, even after another trace in the same file was deleted', async () => {
  const archive = { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null, proofs: true };
  const node = await TestNode.start({ archive });
  const quorate = (...args: string[]): Promise<CliResult> => runCli(args, { QUORATE_URL: node.url, TZ: 'UTC' });
  try {
    const random = new SeededRandom(5);
    const [kept, deleted] = [createSmallExport(random, { spans: 3 }), createSmallExport(random, { spans: 2 })];
    const headers = { 'content-type': 'application/x-protobuf' };
    const body = Buffer.concat([kept.body, deleted.body]);
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);
    const early = await quorate('trace', 'prove', kept.traceId);
    expect([early.code, early.stderr]).toEqual([1, expect.stringMatching(/can be proven after (?:\S+ )?\d\d:\d\d,/)]);

    const hasCheckpoint = async (): Promise<boolean> => (await quorate('checkpoint')).code === 0;
    await eventually('a file with proofs', hasCheckpoint);
    writeFileSync(checkpoints, (await quorate('checkpoint')).stdout);
    expect((await quorate('trace', 'delete', deleted.traceId)).code).toBe(0);
    const isPurged = async (): Promise<boolean> =>
      /archive +1 file, purged/.test((await quorate('deletions', '1')).stdout);
    await eventually('the archive to be purged', isPurged);
    expect((await quorate('trace', 'prove', deleted.traceId)).stderr).toContain(`trace ${deleted.traceId} not found`);
    writeFileSync(proof, (await quorate('trace', 'prove', kept.traceId)).stdout);
  } finally {
    await node.stop();
  }
  const verify = (): Promise<CliResult> =>
    runCli(['proof', 'verify', proof, '--checkpoint', checkpoints], { TZ: 'UTC' });
  const { code, stdout } = await verify();
  expect([code, stdout]).toEqual([0, expect.stringMatching(/3 spans, stored .*: unchanged since the checkpoint of/)]);
  expect(stdout).toMatch(/does not prove that the trace is complete/);
  const original = readFileSync(proof, 'utf8');
  writeFileSync(proof, original + original);
  expect(await verify()).toMatchObject({ code: 1, stdout: '' });
  writeFileSync(proof, original.replace('"leaf":', '"leaf":1'));
  expect(await verify()).toMatchObject({ code: 1, stderr: expect.stringContaining('modified or truncated') });
}, 300_000);
