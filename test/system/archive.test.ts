/**
 * Nodes with `--archive` are killed repeatedly. Each acknowledged span is in exactly one file, and every node would
 * write identical files.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parseFileRange } from '../../src/archive/file-name.ts';
import { readTraceFromFile } from '../../src/archive/process/parquet/read-trace.ts';
import { createWritingProcess } from '../../src/archive/process/writing-process.ts';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import type { Entry } from '../../src/raft/types.ts';
import { readLogStream } from '../../src/store/log/log-stream.ts';
import { startTestCluster, createTestDirectory } from '../support/fixtures.ts';
import { createSmallExport, type SmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

interface ClusterStatus {
  readonly archive: { readonly spans: number; readonly archivedTo: number; readonly lagMs: number };
  readonly clusterId: string;
}

async function fetchStatus({ url }: QuorateClient): Promise<ClusterStatus> {
  return (await (await fetch(`${url}/api/v1/cluster`)).json()) as ClusterStatus;
}

const listFiles = (location: string): string[] =>
  globSync('{spans,filters}/**/*.{parquet,filter}', { cwd: location }).toSorted();

test('archives each acknowledged span exactly once, byte for byte, while leaders are killed', async () => {
  const directory = createTestDirectory('archived');
  const location = join(directory, 'archive');
  const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '3s' };
  const cluster = await startTestCluster({ settings });
  const random = new SeededRandom(5);
  const acked: SmallExport[] = [];
  for (let round = 0; round < 3; round += 1) {
    for (let sent = 0; sent < 60; sent += 1) {
      const request = createSmallExport(random, { spans: 2 });
      const { outcome } = await random.pick(cluster.clients).export(request.body);
      if (outcome === 'ok') acked.push(request);
    }
    const { id } = await cluster.leader();
    await cluster.node(id).kill('SIGKILL');
    await cluster.leader(cluster.clientsExcept(id));
    await cluster.node(id).start();
  }
  expect(acked.length).toBeGreaterThan(100);
  await eventually('an archive with all spans', async () =>
    (await Promise.all(cluster.clients.map(fetchStatus))).every(({ archive }) => archive.spans >= 2 * acked.length),
  );

  const files = globSync('spans/**/*.parquet', { cwd: location }).map((name) => {
    const { buffer } = new Uint8Array(readFileSync(join(location, name)));
    return { byteLength: buffer.byteLength, slice: async (from: number, to?: number) => buffer.slice(from, to) };
  });
  for (const { traceId, body } of acked) {
    const id = Buffer.from(traceId, 'hex');
    const copies = (await Promise.all(files.map((file) => readTraceFromFile(file, id, [0])))).filter(
      (spans) => spans !== null,
    );
    expect(copies).toHaveLength(1);
    expect(mergeTraceSync(copies, id)).toEqual(mergeTraceSync([body], id));
  }

  // Archiving the same ranges from a follower's log must produce identical files.
  const follower = cluster.clientsExcept((await cluster.leader()).id)[0] as QuorateClient;
  const secondLocation = join(directory, 'again');
  const worker = createWritingProcess({ location: secondLocation, directory: join(directory, 'drafts') });
  try {
    const { clusterId } = await fetchStatus(follower);
    const entries: Entry[] = [];
    const { body } = await fetch(`${follower.url}/api/v1/log`);
    for await (const entry of (await readLogStream(body as unknown as AsyncIterable<Uint8Array>)).entries)
      entries.push(entry);
    for (const name of globSync('spans/**/*.parquet', { cwd: location }).toSorted()) {
      const range = parseFileRange(name.replace('.parquet', ''));
      if (range === null) throw new Error(`the file name ${name} has no index range`);
      const blocksInRange = entries.filter(
        ({ index, kind }) => kind === 'block' && index >= range.first && index <= range.last,
      );
      const readBlocks = async function* (): AsyncGenerator<readonly Entry[]> {
        yield blocksInRange;
      };
      await worker.write({
        ...range,
        cluster: clusterId,
        isNewArchive: true,
        keep: [],
        readBlocks,
        readAdjacentBlocks: readBlocks,
      });
    }
  } finally {
    await worker.close();
  }
  expect(listFiles(secondLocation)).toEqual(listFiles(location));
  for (const name of listFiles(location))
    expect(readFileSync(join(secondLocation, name)).equals(readFileSync(join(location, name))), name).toBe(true);
});
