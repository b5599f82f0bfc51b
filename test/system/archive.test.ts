/** Nodes with --archive, killed again and again: each acknowledged span is in one file, and every node would write the same files. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { rangeInName } from '../../src/archive/file-name.ts';
import { readTrace } from '../../src/archive/process/parquet/read-trace.ts';
import { archiveProcess } from '../../src/archive/process/writing-process.ts';
import { mergeTrace } from '../../src/otlp/trace-merge.ts';
import type { Entry } from '../../src/raft/types.ts';
import { readPiece } from '../../src/store/log/log-piece.ts';
import { clusterForTest, directoryForTest } from '../support/for-test.ts';
import { smallExport, type SmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

interface Archived {
  readonly archive: { readonly spans: number; readonly archivedTo: number; readonly lagMs: number };
  readonly clusterId: string;
}

async function statusOf({ url }: QuorateClient): Promise<Archived> {
  return (await (await fetch(`${url}/api/v1/cluster`)).json()) as Archived;
}

const filesIn = (place: string): string[] =>
  globSync('{spans,filters}/**/*.{parquet,filter}', { cwd: place }).toSorted();

test(
  'leaders are killed, and each acknowledged span is archived once, byte for byte',
  { timeout: 180_000 },
  async () => {
    const directory = directoryForTest('archived');
    const place = join(directory, 'archive');
    const settings = { QUORATE_ARCHIVE: place, QUORATE_ARCHIVE_EVERY: '3s' };
    const cluster = await clusterForTest({ settings });
    const random = new SeededRandom(5);
    const acked: SmallExport[] = [];
    for (let round = 0; round < 3; round += 1) {
      for (let sent = 0; sent < 60; sent += 1) {
        const one = smallExport(random, { spans: 2 });
        const { outcome } = await random.pick(cluster.clients).export(one.body);
        if (outcome === 'ok') acked.push(one);
      }
      const { id } = await cluster.leader();
      await cluster.node(id).kill('SIGKILL');
      await cluster.leader(cluster.others(id));
      await cluster.node(id).start();
    }
    expect(acked.length).toBeGreaterThan(100);
    await eventually(
      'an archive with all spans',
      async () =>
        (await Promise.all(cluster.clients.map(statusOf))).every(({ archive }) => archive.spans >= 2 * acked.length),
      { timeoutMs: 60_000 },
    );

    const files = globSync('spans/**/*.parquet', { cwd: place }).map((name) => {
      const { buffer } = new Uint8Array(readFileSync(join(place, name)));
      return { byteLength: buffer.byteLength, slice: async (from: number, to?: number) => buffer.slice(from, to) };
    });
    for (const { traceId, body } of acked) {
      const id = Buffer.from(traceId, 'hex');
      const found = (await Promise.all(files.map((file) => readTrace(file, id, [0])))).filter(
        (spans) => spans !== null,
      );
      expect(found).toHaveLength(1);
      expect(mergeTrace(found, id)).toEqual(mergeTrace([body], id));
    }

    // Another node writes the same ranges of its own log.
    const follower = cluster.others((await cluster.leader()).id)[0] as QuorateClient;
    const again = join(directory, 'again');
    const worker = archiveProcess({ place: again, directory: join(directory, 'drafts') });
    try {
      const { clusterId } = await statusOf(follower);
      const entries: Entry[] = [];
      const { body } = await fetch(`${follower.url}/api/v1/log`);
      for await (const entry of (await readPiece(body as unknown as AsyncIterable<Uint8Array>)).entries)
        entries.push(entry);
      for (const name of globSync('spans/**/*.parquet', { cwd: place }).toSorted()) {
        const range = rangeInName(name.replace('.parquet', ''));
        if (range === null) throw new Error(`${name} names no range`);
        const within = entries.filter(
          ({ index, kind }) => kind === 'block' && index >= range.first && index <= range.last,
        );
        const blocks = async function* (): AsyncGenerator<readonly Entry[]> {
          yield within;
        };
        await worker.write({ ...range, cluster: clusterId, isNew: true, keep: [], blocks, around: blocks });
      }
    } finally {
      await worker.close();
    }
    expect(filesIn(again)).toEqual(filesIn(place));
    for (const name of filesIn(place))
      expect(readFileSync(join(again, name)).equals(readFileSync(join(place, name))), name).toBe(true);
  },
);
