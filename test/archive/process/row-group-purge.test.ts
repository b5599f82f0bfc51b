/** A purge that copies the unaffected row groups gives the same rows, filter and proofs as a full rewrite. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import type { PurgeTask } from '../../../src/archive/archive-worker.ts';
import { toParquetKey } from '../../../src/archive/file-name.ts';
import { createLookupReader } from '../../../src/archive/process/file-reader.ts';
import { listEncodedGroups } from '../../../src/archive/process/parquet/row-group-joiner.ts';
import { readStoredSpans } from '../../../src/archive/process/parquet/stored-spans.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { addProvenance, buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('row-group-purge', afterAll);
const store = openObjectStore(directory);
const open = (): VerifyingReader => new VerifyingReader(store);

async function readFile({ name }: ArchivedFile) {
  const bytes = readFileSync(join(directory, toParquetKey(name)));
  const blob = new Blob([bytes]);
  const groups = await listEncodedGroups({
    byteLength: blob.size,
    slice: (start, end) => blob.slice(start, end).arrayBuffer(),
  });
  const rows: string[] = [];
  for await (const batch of readStoredSpans(blob, { has: () => false }, 'spans'))
    for (const { raw, start, end } of batch) rows.push(Buffer.from(raw.subarray(start, end)).toString('latin1'));
  return { rows: rows.toSorted().join(), groups: groups.map(({ start, end }) => bytes.toString('latin1', start, end)) };
}

test('removes the only trace of a tenant from the first of two row groups, and reads the range once', async () => {
  const random = new SeededRandom(3);
  const deleted = createSmallExport(random, { spans: 2 });
  const kept = Array.from({ length: 52 }, () => createSmallExport(random, { spans: 1_000 }));
  const entries = [addProvenance(deleted.body, { tenant: 'prod', writer: null }), ...kept.map(({ body }) => body)].map(
    (body, n) =>
      ({ index: asIndex(n + 1), kind: 'block', timeMs: 1_797_516_000_000, payload: buildBlock(body) }) as const,
  );
  let readCount = 0;
  const [file] = (await writeRangeFiles(store, realCodec, {
    ...{ epoch: '687f40c2', first: asIndex(1), last: asIndex(entries.length), cleanTo: asIndex(0) },
    ...{ keep: [{ service: '*', days: 8 }], proofs: true, omitsAttributeFilter: true },
    entries() {
      readCount += 1;
      return toAsyncIterable(entries);
    },
  })) as [ArchivedFile];
  expect(readCount).toBe(1);
  const deletedTraces = [{ tenant: 'prod', traceIds: Buffer.from(deleted.traceId, 'hex') }];
  const purge = async (cleanTo: number, options: Partial<PurgeTask> = {}) =>
    (await purgeFile(open(), { file, deletedTraces, cleanTo: asIndex(cleanTo), ...options }))[0] as ArchivedFile;
  const copy = await purge(100);
  // An accepted file is always rewritten row by row.
  const rewrite = await purge(101, { accepted: { sha256: file.sha256, heldTraces: [] } });
  const [original, copied, rewritten] = await Promise.all([file, copy, rewrite].map(readFile));
  expect(copy).toMatchObject({ spans: file.spans - 2, tree: file.tree });
  expect(copied?.rows === rewritten?.rows).toBe(true);
  expect(copied?.groups.map((group, position) => group === original?.groups[position])).toEqual([false, true]);
  expect(
    BigInt(copy.earliestNanos) <= BigInt(rewrite.earliestNanos) &&
      BigInt(copy.latestNanos) >= BigInt(rewrite.latestNanos),
  ).toBe(true);
  expect(await open().verify(copy)).toEqual([]);
  const filter = await createLookupReader(open()).readFilter(copy);
  const listGroups = ({ traceId }: typeof deleted) =>
    filter.findGroupsWithTrace(computeFingerprint(Buffer.from(traceId, 'hex')));
  expect([deleted, kept[0] ?? deleted, kept.at(-1) ?? deleted].map(listGroups)).toEqual([[], [0], [1]]);
});
