/** A node whose first traces are only in its archive. */
import { chmodSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { ArchiveConfig } from '../../src/config/archive-flags.ts';
import { OneNode } from '../api/one-node.ts';
import { smallExport } from './otlp-workload.ts';
import { eventually } from './quorate-client.ts';
import { SeededRandom } from './seeded-random.ts';
import { trimLog } from './trim-log.ts';

const spans = 2;

/** Stores a trace with two spans, and resolves with its id. */
async function storeTrace({ url }: OneNode, random: SeededRandom): Promise<string> {
  const { traceId, body } = smallExport(random, { spans });
  const headers = { 'content-type': 'application/x-protobuf' };
  const answer = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(answer.status).toBe(200);
  return traceId;
}

export async function archivedNode(
  config: Pick<ArchiveConfig, 'location' | 'duckdb'>,
  { seed = 1, traces = 1 } = {},
): Promise<{ readonly node: OneNode; readonly traceIds: readonly string[] }> {
  const archive = { everyMs: 1_000, keep: [], ...config };
  const node = await OneNode.start({ archive });
  const random = new SeededRandom(seed);
  const traceIds: string[] = [];
  while (traceIds.length < traces) traceIds.push(await storeTrace(node, random));
  let end = 0;
  const isArchived = async (): Promise<boolean> => {
    const status = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as {
      readonly archive: { readonly spans: number; readonly archivedTo: number };
    };
    end = status.archive.archivedTo;
    return status.archive.spans >= spans * traces;
  };
  await eventually('the archive has the traces', isArchived);
  await node.stopAndKeepData();
  await trimLog(node.data, end);
  return { node: await OneNode.start({ archive }, node.data), traceIds };
}

/** A program that answers like DuckDB, with these traces. */
export function fakeDuckDb(path: string, traceIds: readonly string[]): void {
  const rows = traceIds.map((traceId) => `echo ${traceId},${Date.now()}000`);
  writeFileSync(path, ['#!/bin/sh', 'cat >/dev/null', ...rows, ''].join('\n'));
  chmodSync(path, 0o755);
}

/** A program that never answers. It writes its process id to `path`.pid. */
export function silentDuckDb(path: string): void {
  writeFileSync(path, `#!/bin/sh\necho $$ > '${path}.pid'\nexec sleep 600\n`);
  chmodSync(path, 0o755);
}
