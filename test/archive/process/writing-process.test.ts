/** Tests the archive's writing process through the client that a node uses. */
import { execFile } from 'node:child_process';
import { appendFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import type { WriteTask } from '../../../src/archive/archive-worker.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('archive-process', afterAll);
const startMs = 1_797_516_000_000;
const workload = new OtlpWorkload({ seed: 9, batches: 3, spansPerBatch: 200, startMs });
const createEntry = (body: Uint8Array, n: number): Entry => ({
  ...{ index: asIndex(n + 5), term: asTerm(1), kind: 'block', timeMs: startMs + n },
  ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash, payload: buildBlock(body, n) },
});
const entries = [0, 1, 2].map((n) => createEntry(workload.body(n), n));
/** Creates a block entry with one span of the service. */
function createServiceEntry(service: string, trace: number): Entry {
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  const span = { traceId: String(trace).repeat(32), spanId: '1'.repeat(16), name: 'x', startTimeUnixNano: '1' };
  const body = { resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] };
  return createEntry(decodeJsonExport(Buffer.from(JSON.stringify(body))).request, 4);
}
const task: WriteTask = {
  ...{
    cluster: 'c1',
    isNewArchive: true,
    epoch: '687f40c2',
    first: asIndex(4),
    last: asIndex(9),
    keep: [],
    cleanTo: asIndex(0),
  },
  readBlocks: () => toAsyncIterable(entries.map((entry) => [entry])),
  readAdjacentBlocks: () => toAsyncIterable([]),
};
const listFiles = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) => /\.\w+$/.test(name));

test('a repeated task produces the same files, and retention rules assign whole traces to folders', async () => {
  const location = join(directory, 'archive');
  const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
  try {
    const [file, ...others] = await worker.write(task);
    expect(others).toEqual([]);
    expect(file).toMatchObject({
      name: 'keep=always/date=2026-12-17/687f40c2-000000000004-000000000009',
      ...{ first: 4, last: 9, firstMs: startMs, lastMs: startMs + 2, spans: 600, cleanTo: 0 },
    });
    const before = listFiles(location).map((name) => readFileSync(join(location, name)));
    expect(await worker.write({ ...task, isNewArchive: false })).toEqual([file]);
    expect(listFiles(location).map((name) => readFileSync(join(location, name)))).toEqual(before);

    const keep = [
      { service: 'payment', days: 400 },
      { service: '*', days: 30 },
    ];
    const retentionFiles = await worker.write({ ...task, keep });
    expect(retentionFiles.map(({ name }) => name.split('/')[0])).toEqual(['keep=30d', 'keep=400d']);
    expect(retentionFiles.reduce((sum, { spans }) => sum + spans, 0)).toBe(600);

    // A `payment` span in an adjacent block affects the retention of its own trace only.
    const writeWithAdjacentSpan = async (trace: number): Promise<readonly string[]> => {
      const readBlocks = (): AsyncGenerator<Entry[]> => toAsyncIterable([[createServiceEntry('cart', 1)]]);
      const readAdjacentBlocks = (): AsyncGenerator<Entry[]> =>
        toAsyncIterable([[createServiceEntry('payment', trace)]]);
      const files = await worker.write({ ...task, keep, readBlocks, readAdjacentBlocks });
      return files.map(({ name, spans }) => `${name.split('/')[0]} ${spans}`);
    };
    expect(await writeWithAdjacentSpan(1)).toEqual(['keep=400d 1']);
    expect(await writeWithAdjacentSpan(2)).toEqual(['keep=30d 1']);

    // An operator skips other ranges, and then this one.
    const range = { epoch: '687f40c2', first: asIndex(4), last: asIndex(9) };
    const stored = listFiles(location);
    await worker.removeRanges([
      { ...range, last: asIndex(8) },
      { ...range, epoch: '00000000' },
    ]);
    expect(listFiles(location)).toEqual(stored);
    await worker.removeRanges([range]);
    expect(listFiles(location)).toEqual(['quorate-archive.json']);
    expect(await worker.write({ ...task, keep })).toEqual(retentionFiles);

    await worker.remove([...retentionFiles, ...(file === undefined ? [] : [file])], []);
    expect(listFiles(location)).toEqual(['quorate-archive.json']);
    await expect(worker.write({ ...task, cluster: 'c2' })).rejects.toThrow('contains the archive of cluster c1');
  } finally {
    await worker.close();
  }
});

test('under query rules, two nodes write identical files, and each reads the range once', async () => {
  const queryRules = [
    { name: 'errors', tenant: 'default', query: 'error', samplePpm: 1_000_000, days: 400 },
    { name: 'baseline', tenant: '*', query: '', samplePpm: 300_000, days: 90 },
  ];
  const write = async (node: string) => {
    const location = join(directory, node);
    const worker = createWritingProcess({ location, directory: join(directory, `${node}-scratch`) });
    const readBlocks = vi.fn<WriteTask['readBlocks']>(task.readBlocks);
    onTestFinished(() => worker.close());
    const files = await worker.write({ ...task, keep: [{ service: '*', days: 8 }], queryRules, readBlocks });
    expect(readBlocks).toHaveBeenCalledOnce();
    const names = listFiles(location).filter((name) => name.includes('keep='));
    return { files, contents: names.map((name) => readFileSync(join(location, name), 'base64')) };
  };
  const written = await write('n1');
  expect(written.files.map(({ name }) => name.split('/')[0])).toEqual(['keep=8d', 'keep=90d', 'keep=400d']);
  expect(await write('n2')).toEqual(written);
});

deepTest("a task fails with a clear error if the archive's disk is not mounted or the log is unreadable", async () => {
  const worker = createWritingProcess({
    location: join(directory, 'unmounted'),
    directory: join(directory, 'scratch'),
  });
  try {
    await expect(worker.write({ ...task, isNewArchive: false })).rejects.toThrow(
      'Mount its disk or check the location.',
    );
    expect(readdirSync(directory)).not.toContain('unmounted');
    const readBlocks = async function* (): AsyncGenerator<readonly Entry[]> {
      yield [entries[0] as Entry];
      throw new Error('entry 6 is no longer in the log');
    };
    await expect(worker.write({ ...task, readBlocks })).rejects.toThrow('entry 6 is no longer in the log');
    expect(await worker.write(task)).toHaveLength(1);
  } finally {
    await worker.close();
  }
});

deepTest('hasFiles is true only if both the Parquet file and its filter are intact', async () => {
  const location = join(directory, 'compared');
  const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
  try {
    const files = await worker.write(task);
    const paths = listFiles(location).flatMap((name) => (name.includes('keep=') ? [join(location, name)] : []));
    expect(paths).toHaveLength(2);
    expect(await worker.hasFiles(files)).toBe(true);
    for (const path of paths) {
      const intact = readFileSync(path);
      const corrupt = Buffer.from(intact);
      corrupt[intact.length >> 1] = (intact[intact.length >> 1] ?? 0) ^ 1;
      for (const bytes of [corrupt, intact.subarray(1), intact.subarray(0, -1)]) {
        writeFileSync(path, bytes);
        expect(await worker.hasFiles(files)).toBe(false);
      }
      writeFileSync(path, intact);
      appendFileSync(path, 'more');
      expect(await worker.hasFiles(files)).toBe(false);
      rmSync(path);
      expect(await worker.hasFiles(files)).toBe(false);
      writeFileSync(path, intact);
      expect(await worker.hasFiles(files)).toBe(true);
    }
  } finally {
    await worker.close();
  }
});

if (process.platform === 'linux')
  deepTest("an urgent task runs at the node's priority, and other tasks at niceness 10", async () => {
    const location = join(directory, 'priorities');
    const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
    const priorityOffsets: number[] = [];
    const readBlocks = async function* (): AsyncGenerator<readonly Entry[]> {
      const { stdout } = await promisify(execFile)('ps', ['-o', 'pid=,args=', '--ppid', String(process.pid)]);
      const [pid] = stdout.split('\n').flatMap((line) => (line.includes(location) ? [Number.parseInt(line, 10)] : []));
      priorityOffsets.push(getPriority(pid) - getPriority());
      yield entries;
    };
    try {
      for (const isUrgent of [false, true]) await worker.write({ ...task, isUrgent, readBlocks });
      expect(new Set(priorityOffsets)).toEqual(new Set([10 - getPriority(), 0]));
    } finally {
      await worker.close();
    }
  });
