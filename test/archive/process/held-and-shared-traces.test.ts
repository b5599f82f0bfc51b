/** Rewriting a Parquet file, on acceptance or at expiry, preserves the right tenant's traces. */
import { copyFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { toFilterKey, toParquetKey } from '../../../src/archive/file-name.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { findSharedTraces } from '../../../src/archive/process/shared-traces.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { addProvenance, buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('held-and-shared', afterAll);
const store = openObjectStore(directory);
const open = (): VerifyingReader => new VerifyingReader(store);
const random = new SeededRandom(5);
const trace = { traceId: 'ab'.repeat(16), tenant: 'prod' };
const otherTrace = { traceId: 'cd'.repeat(16), tenant: 'prod' };
const createSpan = ({ traceId, tenant }: typeof trace): Uint8Array =>
  addProvenance(createSmallExport(random, { spans: 1, traceId }).body, { tenant, writer: null });
const [charge, refund, unrelated] = [createSpan(trace), createSpan(trace), createSpan(otherTrace)];
const sameId = createSpan({ ...trace, tenant: 'staging' });
let index = asIndex(0);

async function write(spans: readonly Uint8Array[], proofs = true): Promise<ArchivedFile> {
  index = asIndex(index + 1);
  const entry = { index, kind: 'block', timeMs: 1_797_516_000_000, payload: buildBlock(Buffer.concat(spans)) } as const;
  const range = { epoch: '687f40c2', first: index, last: index, keep: [], cleanTo: asIndex(0), proofs };
  const [file] = await writeRangeFiles(store, realCodec, { ...range, entries: () => toAsyncIterable([entry]) });
  return file as ArchivedFile;
}

test.each([
  { change: 'lost only other traces', spans: [charge, refund], outcome: 'accepted' },
  { change: 'lost one of its spans', spans: [charge, sameId, unrelated], outcome: 'rejected' },
  { change: 'has an altered span', spans: [charge, createSpan(trace)], outcome: 'rejected' },
  { change: "has only another tenant's trace with that ID", spans: [sameId], outcome: 'rejected' },
  { change: 'changed, and has no Merkle tree', spans: [charge], proofs: false, outcome: 'rejected' },
  { change: 'lost the trace and its filter', spans: [unrelated], isFilterLost: true, outcome: 'rejected' },
  {
    change: 'lost only its filter',
    spans: [charge, refund, sameId, unrelated],
    isFilterLost: true,
    outcome: 'accepted',
  },
])('a file with a held trace that $change is $outcome', async ({ spans, proofs, isFilterLost, outcome }) => {
  const [file, edited] = [await write([charge, refund, sameId, unrelated], proofs), await write(spans)];
  copyFileSync(join(directory, toParquetKey(edited.name)), join(directory, toParquetKey(file.name)));
  if (isFilterLost === true) rmSync(join(directory, toFilterKey(file.name)));
  const accepted = { sha256: edited.sha256, heldTraces: [trace] };
  const result = await purgeFile(open(), { file, deletedTraces: [], cleanTo: asIndex(99), accepted }).then(
    () => 'accepted',
    (error: unknown) => (String(error).includes(`held trace ${trace.traceId}`) ? 'rejected' : error),
  );
  expect(result).toBe(outcome);
});

test('a file is not read if earlier ones have all the traces that it may share', async () => {
  const file = await write([refund]);
  const neighbor = await write([charge]);
  const fingerprints = [computeFingerprint(Buffer.from(trace.traceId, 'hex'))];
  const otherFiles = [neighbor, { ...neighbor, name: `${neighbor.name}-missing` }].map((other) => ({
    file: other,
    fingerprints,
  }));
  expect(await findSharedTraces(open(), file, otherFiles)).toEqual([[trace], []]);
});

test('an expiring file keeps only shared traces, and its Merkle tree and new expiry survive a purge', async () => {
  const file = await write([refund, sameId, unrelated]);
  const neighbors = [
    await write([charge]),
    await write([createSpan({ ...trace, tenant: 'dev' })]),
    await write([unrelated, charge]),
  ].map((neighbor) => ({ file: neighbor, fingerprints: null }));
  const shared = await findSharedTraces(open(), file, neighbors);
  expect(shared).toEqual([[trace], [], [otherTrace]]);

  const task = { file: { ...file, keepUntilMs: 7 }, deletedTraces: [], retainedTraces: shared.flat() };
  const [remainder] = (await purgeFile(open(), { ...task, cleanTo: asIndex(98) })) as [ArchivedFile];
  expect(remainder).toMatchObject({ spans: 2, tree: file.tree, keepUntilMs: 7 });
  const deletedTraces = [{ tenant: 'prod', traceIds: Buffer.from(otherTrace.traceId, 'hex') }];
  expect(await purgeFile(open(), { file: remainder, deletedTraces, cleanTo: asIndex(99) })).toMatchObject([
    { spans: 1, tree: file.tree, keepUntilMs: 7 },
  ]);
});
