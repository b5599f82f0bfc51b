/** Inclusion proofs of archived traces detect any change to the trace, the proof, the archive or the checkpoint. */
import { fullSha256 } from '../../../src/platform/digest.ts';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { type ArchiveReader, UnindexedFilesError } from '../../../src/archive/archive-reader.ts';
import { FilterReader } from '../../../src/archive/filter-file.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import {
  initialChainHash,
  extendChainHash,
  type NumberedCheckpoint,
  formatCheckpoint,
  parseCheckpoints,
} from '../../../src/archive/proofs/checkpoint.ts';
import { buildProof } from '../../../src/archive/proofs/build-proof.ts';
import { countDistinctSpans, decodeProofs, verifyProofs } from '../../../src/archive/proofs/proof-set.ts';
import { decodeProof, encodeProof, type TraceProof, verifyProof } from '../../../src/archive/proofs/trace-proof.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex, zeroHash } from '../../../src/raft/types.ts';
import { type ArchivedFile, type ArchiveRecord, encodeArchiveRecord } from '../../../src/store/log/archive-record.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from '../process/block-fixtures.ts';
import { digestPayloads } from '../synthetic-journal.ts';

const store = openObjectStore(createTestDirectory('trace-proofs', afterAll));
const files = new FileReader({ verifyingReader: new VerifyingReader(store), duckdb: null, scratchDirectory: '' });
const reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace' | 'readLeaves'> = {
  locateTrace: async (traceId, candidates) => {
    const locations = candidates.map(async (file) => {
      const groups = new FilterReader(await files.readFilterPrefix(file), file.name).findGroupsWithTrace(
        computeFingerprint(traceId),
      );
      return groups.length === 0 ? [] : [{ file, groups }];
    });
    return (await Promise.all(locations)).flat();
  },
  readTrace: (...args) => files.readTrace(...args),
  readLeaves: (file) => files.readLeaves(file),
};

const epoch = '687f40c2';
const random = new SeededRandom(8);
const sent = Array.from({ length: 7 }, (_, trace) => createSmallExport(random, { spans: 1 + trace }));
const late = createSmallExport(random, { spans: 2, traceId: sent[3]?.traceId ?? '' });
const getTraceId = (trace: number): Buffer => Buffer.from(sent[trace]?.traceId ?? '', 'hex');

const common = {
  epoch,
  previous: { index: asIndex(0), hash: zeroHash },
  settings: { everyMs: 1, keep: [], proofs: true },
};
const encodePayload = (record: object): Uint8Array =>
  encodeArchiveRecord({ ...common, ...record } as unknown as ArchiveRecord);
const write = async (first: number, bodies: readonly Uint8Array[]): Promise<ArchivedFile> => {
  const entries = bodies.map((body, n) => ({
    ...{
      index: asIndex(first + n),
      kind: 'block' as const,
      timeMs: 1_797_516_000_000 + n,
      payload: buildBlock(body, n),
    },
  }));
  const range = { epoch, first: asIndex(first), last: asIndex(first + 9), keep: [], cleanTo: asIndex(0), proofs: true };
  const [file] = await writeRangeFiles(store, realCodec, { ...range, entries: () => toAsyncIterable(entries) });
  if (file === undefined) throw new Error('expected an archive file');
  return file;
};

let [early, later]: ArchivedFile[] = [];
let payloads: Uint8Array[] = [];
const createCheckpoint = (entries: number): string =>
  formatCheckpoint({
    ...{ epoch, entries, timeMs: 1_797_520_000_000 + entries },
    hash: payloads
      .slice(0, entries)
      .reduce<Buffer>((hash, payload) => extendChainHash(hash, fullSha256(payload)), initialChainHash)
      .toString('hex'),
  });
const prove = async (trace: number): Promise<string> => {
  const archivedFiles = [early, later] as ArchivedFile[];
  return (
    (await buildProof(getTraceId(trace), { files: archivedFiles, journal: await digestPayloads(payloads), reader }))
      .proof ?? ''
  );
};
/** For each part of the proof, returns the entry count of the checkpoint that proves it, or undefined if none does. */
const findProvingCheckpoints = (proof: string, ...lines: readonly string[]): (number | undefined)[] =>
  verifyProof(decodeProof(proof), parseCheckpoints(lines.join('\n'))).map(({ checkpoint }) => checkpoint?.entries);

beforeAll(async () => {
  early = await write(
    1,
    sent.map(({ body }) => body),
  );
  later = await write(11, [late.body]);
  payloads = [
    encodePayload({ what: 'begin', to: asIndex(0) }),
    encodePayload({ what: 'files', first: asIndex(1), to: asIndex(10), files: [early] }),
    encodePayload({ what: 'files', first: asIndex(11), to: asIndex(20), files: [later] }),
    encodePayload({ what: 'stop', to: asIndex(20) }),
  ];
});

test('each file of a trace is proven separately, by the first checkpoint that covers it', async () => {
  const lines = [1, 2, 4].map(createCheckpoint);
  for (const trace of [0, 1, 2, 4, 5, 6]) expect(findProvingCheckpoints(await prove(trace), ...lines)).toEqual([2]);
  expect(findProvingCheckpoints(await prove(3), ...lines)).toEqual([2, 4]);
  expect(findProvingCheckpoints(await prove(3), ...lines.slice(0, 2))).toEqual([2, undefined]);
  expect(findProvingCheckpoints(await prove(3))).toEqual([undefined, undefined]);
  const [{ scopes } = { scopes: [] }] = verifyProof(decodeProof(await prove(6)), []);
  expect(scopes.flatMap(({ spans }) => spans)).toHaveLength(7);
});

test('detects a change to any character of a proof or a checkpoint', async () => {
  const proof = await prove(3);
  const line = createCheckpoint(4);
  const changeCharacter = (text: string, index: number): string =>
    text.slice(0, index) + (text[index] === '0' ? '1' : '0') + text.slice(index + 1);
  for (let index = 0; index < proof.trimEnd().length; index += 1)
    expect(() => decodeProof(changeCharacter(proof, index))).toThrow(/not a trace proof|modified/);
  for (let index = 0; index < line.length; index += 1)
    expect(() => parseCheckpoints(changeCharacter(line, index))).toThrow('line 1 is not a checkpoint');
  expect(() => decodeProof(proof.slice(0, -9))).toThrow('modified or truncated');
});

test('the checkpoint exposes a forged proof whose checksum has been corrected', async () => {
  const proof = decodeProof(await prove(3));
  const [part, secondPart] = proof.parts as [TraceProof['parts'][number], TraceProof['parts'][number]];
  const flip = (bytes: Buffer): Buffer =>
    Buffer.from(bytes.map((byte, index) => (index === bytes.length - 1 ? byte ^ 1 : byte)));
  const [scope] = part.scopes as [(typeof part.scopes)[number]];
  const withScope = (overrides: Partial<typeof scope>): Partial<TraceProof> => ({
    parts: [{ ...part, scopes: [{ ...scope, ...overrides }, ...part.scopes.slice(1)] }, secondPart],
  });
  const withPart = (overrides: Partial<typeof part>): Partial<TraceProof> => ({
    parts: [{ ...part, ...overrides }, secondPart],
  });
  const forgeChain = (entry: number): TraceProof['chain'] =>
    proof.chain.map((link, index) =>
      index !== entry ? link : typeof link === 'string' ? link.replace('"spans":', '"spans":1') : flip(link),
    );
  const changes: Readonly<Record<string, Partial<TraceProof>>> = {
    span: withScope({ spans: scope.spans.map(flip) }),
    'missing span': withScope({ spans: scope.spans.slice(1) }),
    resource: withScope({ resource: flip(scope.resource) }),
    scope: withScope({ scope: Buffer.concat([scope.scope, Buffer.of(0)]) }),
    'trace id': { traceId: flip(proof.traceId) },
    leaf: withPart({ leaf: part.leaf ^ 1 }),
    path: withPart({ path: part.path.map(flip) }),
    'shorter path': withPart({ path: part.path.slice(1) }),
    file: withPart({ file: 1 }),
    entry: withPart({ entry: 1 }),
    'preceding chain hash': { before: { ...proof.before, hash: flip(proof.before.hash) } },
    'preceding entry count': { before: { ...proof.before, entries: 0 } },
    'entry that lists the file': { chain: forgeChain(0) },
    'other entry': { chain: forgeChain(2) },
  };
  const line = createCheckpoint(4);
  expect(findProvingCheckpoints(encodeProof(proof), line)).toEqual([4, 4]);
  const undetected = Object.entries(changes).filter(([, change]) => {
    try {
      return findProvingCheckpoints(encodeProof({ ...proof, ...change }), line).every(
        (entryCount) => entryCount !== undefined,
      );
    } catch {
      return false;
    }
  });
  expect(undetected.map(([name]) => name)).toEqual([]);
});

test('a deletion keeps the Merkle leaf, so the proofs of other traces do not change', async () => {
  const before = await prove(2);
  const original = early as ArchivedFile;
  const [purged] = await purgeFile(new VerifyingReader(store), {
    file: original,
    deletedTraces: [{ traceIds: getTraceId(5) }],
    cleanTo: asIndex(30),
  });
  expect(purged?.spans).toBe(original.spans - 6);
  expect(purged?.tree).toEqual(original.tree);
  early = purged;
  expect(await prove(2)).toBe(before);
  expect(await prove(5)).toBe('');
  early = original;
});

test('rejects a proof that lists a span twice, wherever the duplicate is', async () => {
  const proof = decodeProof(await prove(3));
  const [part, secondPart] = proof.parts as [TraceProof['parts'][number], TraceProof['parts'][number]];
  const [scope] = part.scopes as [(typeof part.scopes)[number]];
  const duplicate = scope.spans.slice(0, 1);
  for (const parts of [
    [{ ...part, scopes: [{ ...scope, spans: [...scope.spans, ...duplicate] }] }],
    [{ ...part, scopes: [scope, { ...scope, spans: duplicate }] }],
    [part, secondPart, part],
  ])
    expect(() => verifyProof({ ...proof, parts }, [])).toThrow('more than once');
});

/** Builds the proof of a trace for a cluster whose archive contains exactly the given files. */
async function proveWithFiles(
  trace: number,
  archivedFiles: readonly ArchivedFile[],
  clusterEpoch = epoch,
): Promise<string> {
  const ownPayloads = [
    encodePayload({ what: 'files', epoch: clusterEpoch, first: asIndex(1), to: asIndex(99), files: archivedFiles }),
  ];
  return (
    (await buildProof(getTraceId(trace), { files: archivedFiles, journal: await digestPayloads(ownPayloads), reader }))
      .proof ?? ''
  );
}

test('an export that was stored several times is proven, and its spans count once', async () => {
  const body = sent[2]?.body ?? Buffer.alloc(0);
  const copies = [await write(21, [body, body]), await write(31, [body]), early as ArchivedFile];
  const parts = verifyProofs(decodeProofs(await proveWithFiles(2, copies)), []);
  expect([parts.length, countDistinctSpans(parts)]).toEqual([2, 3]);
});

test('accepts proofs from several cells together only if they cover one trace and come from different clusters', async () => {
  const archivedFiles = [early as ArchivedFile];
  const [ownProof, otherCellProof] = [
    await proveWithFiles(2, archivedFiles),
    await proveWithFiles(2, archivedFiles, '11111111'),
  ];
  const verify = (text: string): ReturnType<typeof verifyProofs> => verifyProofs(decodeProofs(text), []);
  expect(verify(ownProof + otherCellProof).map((part) => part.epoch)).toEqual([epoch, '11111111']);
  expect(countDistinctSpans(verify(ownProof + otherCellProof))).toBe(3);
  expect(() => verify(ownProof + ownProof)).toThrow('same cluster');
  const otherTraceProof = await proveWithFiles(4, archivedFiles);
  expect(() => verify(otherTraceProof + otherCellProof)).toThrow('different traces');
  expect(() => verify(ownProof + otherCellProof.slice(0, -9))).toThrow('modified or truncated');
  expect(() => verify('')).toThrow('not a trace proof');
});

test('reports a file that could not be indexed, and still builds the proof', async () => {
  const archivedFiles = [early, later] as [ArchivedFile, ArchivedFile];
  const faults = [{ name: 'spans/later.parquet', problem: 'cold', reason: '' }] as const;
  const locateTrace: typeof reader.locateTrace = async (traceId) => {
    throw new UnindexedFilesError(new ArchiveFileError(faults), await reader.locateTrace(traceId, [archivedFiles[0]]), [
      archivedFiles[1],
    ]);
  };
  const result = await buildProof(getTraceId(2), {
    files: archivedFiles,
    journal: await digestPayloads(payloads),
    reader: { ...reader, locateTrace },
  });
  expect(result).toMatchObject({ proof: await prove(2), skippedFiles: faults });
});

test('a checkpoint of a cluster that continues the chain proves the files that it inherited', async () => {
  const [checkpoint] = parseCheckpoints(createCheckpoint(4)) as [NumberedCheckpoint];
  const successor = { ...checkpoint, epoch: '11111111' };
  expect(findProvingCheckpoints(await prove(2), formatCheckpoint(successor))).toEqual([4]);
  expect(findProvingCheckpoints(await prove(2), formatCheckpoint({ ...successor, hash: '0'.repeat(64) }))).toEqual([
    undefined,
  ]);
});
