/** The process that writes the archive, as a node uses it. */
import { execFile } from 'node:child_process';
import { appendFileSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from 'vitest';
import type { WriteTask } from '../../../src/archive/archive-worker.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import { deepTest } from '../../support/depth.ts';
import { directoryForTest } from '../../support/for-test.ts';
import { OtlpWorkload } from '../../support/otlp-workload.ts';
import { blockOf, streamOf } from './made-blocks.ts';

const directory = directoryForTest('archive-process', afterAll);
const startMs = 1_797_516_000_000;
const workload = new OtlpWorkload({ seed: 9, batches: 3, spansPerBatch: 200, startMs });
const entryWith = (body: Uint8Array, n: number): Entry => ({
  ...{ index: asIndex(n + 5), term: asTerm(1), kind: 'block', timeMs: startMs + n },
  ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash, payload: blockOf(body, n) },
});
const entries = [0, 1, 2].map((n) => entryWith(workload.body(n), n));
/** One span of a service. */
function blockWith(service: string, trace: number): Entry {
  const resource = { attributes: [{ key: 'service.name', value: { stringValue: service } }] };
  const span = { traceId: String(trace).repeat(32), spanId: '1'.repeat(16), name: 'x', startTimeUnixNano: '1' };
  const body = { resourceSpans: [{ resource, scopeSpans: [{ spans: [span] }] }] };
  return entryWith(decodeJsonExport(Buffer.from(JSON.stringify(body))).request, 4);
}
const task: WriteTask = {
  ...{
    cluster: 'c1',
    isNew: true,
    epoch: '687f40c2',
    first: asIndex(4),
    last: asIndex(9),
    keep: [],
    cleanTo: asIndex(0),
  },
  blocks: () => streamOf(entries.map((entry) => [entry])),
  adjacentBlocks: () => streamOf([]),
};
const filesIn = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter((name) => /\.\w+$/.test(name));

test('a repeated task gives the same files, and rules sort whole traces into folders', async () => {
  const location = join(directory, 'archive');
  const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
  try {
    const [file, ...others] = await worker.write(task);
    expect(others).toEqual([]);
    expect(file).toMatchObject({
      name: 'keep=always/date=2026-12-17/687f40c2-000000000004-000000000009',
      ...{ first: 4, last: 9, firstMs: startMs, lastMs: startMs + 2, spans: 600, cleanTo: 0 },
    });
    const before = filesIn(location).map((name) => readFileSync(join(location, name)));
    expect(await worker.write({ ...task, isNew: false })).toEqual([file]);
    expect(filesIn(location).map((name) => readFileSync(join(location, name)))).toEqual(before);

    const keep = [
      { service: 'payment', days: 400 },
      { service: '*', days: 30 },
    ];
    const kept = await worker.write({ ...task, keep });
    expect(kept.map(({ name }) => name.split('/')[0])).toEqual(['keep=30d', 'keep=400d']);
    expect(kept.reduce((sum, { spans }) => sum + spans, 0)).toBe(600);

    // A span of `payment` just before or after the file counts for its own trace.
    const foldersBeside = async (trace: number): Promise<readonly string[]> => {
      const blocks = (): AsyncGenerator<Entry[]> => streamOf([[blockWith('cart', 1)]]);
      const adjacentBlocks = (): AsyncGenerator<Entry[]> => streamOf([[blockWith('payment', trace)]]);
      const files = await worker.write({ ...task, keep, blocks, adjacentBlocks });
      return files.map(({ name, spans }) => `${name.split('/')[0]} ${spans}`);
    };
    expect(await foldersBeside(1)).toEqual(['keep=400d 1']);
    expect(await foldersBeside(2)).toEqual(['keep=30d 1']);

    // An operator gave up another range, and then this one.
    const range = { epoch: '687f40c2', first: asIndex(4), last: asIndex(9) };
    const stored = filesIn(location);
    await worker.removeRanges([
      { ...range, last: asIndex(8) },
      { ...range, epoch: '00000000' },
    ]);
    expect(filesIn(location)).toEqual(stored);
    await worker.removeRanges([range]);
    expect(filesIn(location)).toEqual(['quorate-archive.json']);
    expect(await worker.write({ ...task, keep })).toEqual(kept);

    await worker.remove([...kept, ...(file === undefined ? [] : [file])], []);
    expect(filesIn(location)).toEqual(['quorate-archive.json']);
    await expect(worker.write({ ...task, cluster: 'c2' })).rejects.toThrow('has the archive of the cluster c1');
  } finally {
    await worker.close();
  }
});

deepTest(
  'an archive whose disk is not mounted, and a log that cannot be read, end the task with a sentence',
  async () => {
    const worker = createWritingProcess({ location: join(directory, 'away'), directory: join(directory, 'scratch') });
    try {
      await expect(worker.write({ ...task, isNew: false })).rejects.toThrow('Mount its disk, or correct the place.');
      expect(readdirSync(directory)).not.toContain('away');
      const blocks = async function* (): AsyncGenerator<readonly Entry[]> {
        yield [entries[0] as Entry];
        throw new Error('entry 6 is not in the log any more');
      };
      await expect(worker.write({ ...task, blocks })).rejects.toThrow('entry 6 is not in the log any more');
      expect(await worker.write(task)).toHaveLength(1);
    } finally {
      await worker.close();
    }
  },
);

deepTest('the place has a file only if both parts of it have the right bytes', async () => {
  const location = join(directory, 'compared');
  const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
  try {
    const files = await worker.write(task);
    const paths = filesIn(location).flatMap((name) => (name.includes('keep=') ? [join(location, name)] : []));
    expect(paths).toHaveLength(2);
    expect(await worker.hasFiles(files)).toBe(true);
    for (const path of paths) {
      const right = readFileSync(path);
      const wrong = Buffer.from(right);
      wrong[right.length >> 1] = (right[right.length >> 1] ?? 0) ^ 1;
      for (const bytes of [wrong, right.subarray(1), right.subarray(0, -1)]) {
        writeFileSync(path, bytes);
        expect(await worker.hasFiles(files)).toBe(false);
      }
      writeFileSync(path, right);
      appendFileSync(path, 'more');
      expect(await worker.hasFiles(files)).toBe(false);
      rmSync(path);
      expect(await worker.hasFiles(files)).toBe(false);
      writeFileSync(path, right);
      expect(await worker.hasFiles(files)).toBe(true);
    }
  } finally {
    await worker.close();
  }
});

if (process.platform === 'linux')
  deepTest('a task that is urgent runs at the priority of the node', async () => {
    const location = join(directory, 'priorities');
    const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
    const found: number[] = [];
    const blocks = async function* (): AsyncGenerator<readonly Entry[]> {
      const { stdout } = await promisify(execFile)('ps', ['-o', 'pid=,args=', '--ppid', String(process.pid)]);
      const [pid] = stdout.split('\n').flatMap((line) => (line.includes(location) ? [Number.parseInt(line, 10)] : []));
      found.push(getPriority(pid) - getPriority());
      yield entries;
    };
    try {
      for (const isUrgent of [false, true]) await worker.write({ ...task, isUrgent, blocks });
      expect(new Set(found)).toEqual(new Set([10 - getPriority(), 0]));
    } finally {
      await worker.close();
    }
  });
