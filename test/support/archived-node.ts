/** Starts a node whose first traces exist only in its archive, and provides DuckDB stubs. */
import { chmodSync, writeFileSync } from 'node:fs';
import { expect } from 'vitest';
import type { ArchiveConfig } from '../../src/config/archive-flags.ts';
import { TestNode } from '../api/test-node.ts';
import { createSmallExport } from './otlp-workload.ts';
import { eventually } from './quorate-client.ts';
import { SeededRandom } from './seeded-random.ts';
import { trimLog } from './trim-log.ts';

const spansPerTrace = 2;

/** Stores a trace with two spans, and returns its ID. */
async function storeTrace({ url }: TestNode, random: SeededRandom): Promise<string> {
  const { traceId, body } = createSmallExport(random, { spans: spansPerTrace });
  const headers = { 'content-type': 'application/x-protobuf' };
  const response = await fetch(`${url}/v1/traces`, { method: 'POST', headers, body: new Uint8Array(body) });
  expect(response.status).toBe(200);
  return traceId;
}

export async function startArchivedNode(
  config: Pick<ArchiveConfig, 'location' | 'duckdb'>,
  { seed = 1, traces = 1 } = {},
): Promise<{ readonly node: TestNode; readonly traceIds: readonly string[] }> {
  const archive = { everyMs: 1_000, keep: [], ...config };
  const node = await TestNode.start({ archive });
  const random = new SeededRandom(seed);
  const traceIds: string[] = [];
  while (traceIds.length < traces) traceIds.push(await storeTrace(node, random));
  return { node: await restartWithArchiveOnly(node, { archive }, spansPerTrace * traces), traceIds };
}

/** Waits until the archive has `itemCount` spans and log records, and returns the last archived log index. */
export async function waitUntilArchived(node: Pick<TestNode, 'url'>, itemCount: number): Promise<number> {
  let archivedIndex = 0;
  const isArchived = async (): Promise<boolean> => {
    const status = (await (await fetch(`${node.url}/api/v1/cluster`)).json()) as {
      readonly archive: { readonly spans: number; readonly logRecords?: number; readonly archivedTo: number };
    };
    archivedIndex = status.archive.archivedTo;
    return status.archive.spans + (status.archive.logRecords ?? 0) >= itemCount;
  };
  await eventually('the archive has the traces', isArchived);
  return archivedIndex;
}

/** Waits until the archive has `itemCount` spans and log records, and restarts the node without them in its log. */
export async function restartWithArchiveOnly(
  node: TestNode,
  options: Parameters<typeof TestNode.start>[0],
  itemCount: number,
): Promise<TestNode> {
  const archivedIndex = await waitUntilArchived(node, itemCount);
  await node.stopAndKeepData();
  await trimLog(node.dataDir, archivedIndex);
  return TestNode.start(options, node.dataDir);
}

/** Writes a script that imitates DuckDB and returns `traceIds` for every query. */
export function writeFakeDuckDb(path: string, traceIds: readonly string[]): void {
  const rows = traceIds.map((traceId) => `echo ${traceId},${Date.now()}000`);
  writeFileSync(path, ['#!/bin/sh', 'cat >/dev/null', ...rows, ''].join('\n'));
  chmodSync(path, 0o755);
}

/** Writes a script that never responds. It records its process ID in `<path>.pid`. */
export function writeHangingDuckDb(path: string): void {
  writeFileSync(path, `#!/bin/sh\necho $$ > '${path}.pid'\nexec sleep 600\n`);
  chmodSync(path, 0o755);
}
