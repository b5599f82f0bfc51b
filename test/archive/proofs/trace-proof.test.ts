/** Proofs of archived traces: whatever is changed in the trace, the proof, the archive or the checkpoint is noticed. */
import { fullSha256 } from '../../../src/platform/digest.ts';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { type ArchiveReader, UnindexedFilesError } from '../../../src/archive/archive-reader.ts';
import { FilterReader } from '../../../src/archive/filter-file.ts';
import { purgeFile } from '../../../src/archive/process/purge-file.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { openObjectStore } from '../../../src/archive/process/object-store/store-ownership.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { VerifiedFiles } from '../../../src/archive/process/object-store/verified-files.ts';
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
import { directoryForTest } from '../../support/for-test.ts';
import { smallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { blockOf, streamOf } from '../process/made-blocks.ts';

const place = openObjectStore(directoryForTest('trace-proofs', afterAll));
const files = new FileReader({ files: new VerifiedFiles(place), duckdb: null, scratchDirectory: '' });
const reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace' | 'readLeaves'> = {
  locateTrace: async (traceId, all) => {
    const places = all.map(async (file) => {
      const groups = new FilterReader(await files.readFilterPrefix(file), file.name).findGroupsWithTrace(
        computeFingerprint(traceId),
      );
      return groups.length === 0 ? [] : [{ file, groups }];
    });
    return (await Promise.all(places)).flat();
  },
  readTrace: (...asked) => files.readTrace(...asked),
  readLeaves: (file) => files.readLeaves(file),
};

const epoch = '687f40c2';
const random = new SeededRandom(8);
const sent = Array.from({ length: 7 }, (_, trace) => smallExport(random, { spans: 1 + trace }));
const late = smallExport(random, { spans: 2, traceId: sent[3]?.traceId ?? '' });
const idOf = (trace: number): Buffer => Buffer.from(sent[trace]?.traceId ?? '', 'hex');

const common = {
  epoch,
  previous: { index: asIndex(0), hash: zeroHash },
  settings: { everyMs: 1, keep: [], proofs: true },
};
const payloadOf = (record: object): Uint8Array =>
  encodeArchiveRecord({ ...common, ...record } as unknown as ArchiveRecord);
const write = async (first: number, bodies: readonly Uint8Array[]): Promise<ArchivedFile> => {
  const entries = bodies.map((body, n) => ({
    ...{ index: asIndex(first + n), kind: 'block' as const, timeMs: 1_797_516_000_000 + n, payload: blockOf(body, n) },
  }));
  const range = { epoch, first: asIndex(first), last: asIndex(first + 9), keep: [], cleanTo: asIndex(0), proofs: true };
  const [file] = await writeRangeFiles(place, realCodec, { ...range, entries: () => streamOf(entries) });
  if (file === undefined) throw new Error('there are spans');
  return file;
};

let [early, later]: ArchivedFile[] = [];
let payloads: Uint8Array[] = [];
const checkpointAfter = (entries: number): string =>
  formatCheckpoint({
    ...{ epoch, entries, timeMs: 1_797_520_000_000 + entries },
    hash: payloads
      .slice(0, entries)
      .reduce<Buffer>((before, one) => extendChainHash(before, fullSha256(one)), initialChainHash)
      .toString('hex'),
  });
const prove = async (trace: number): Promise<string> => {
  const all = [early, later] as ArchivedFile[];
  return (await buildProof(idOf(trace), { files: all, payloads, reader })).proof ?? '';
};
const provenSince = (proof: string, ...lines: readonly string[]): (number | undefined)[] =>
  verifyProof(decodeProof(proof), parseCheckpoints(lines.join('\n'))).map(({ checkpoint }) => checkpoint?.entries);

beforeAll(async () => {
  early = await write(
    1,
    sent.map(({ body }) => body),
  );
  later = await write(11, [late.body]);
  payloads = [
    payloadOf({ what: 'begin', to: asIndex(0) }),
    payloadOf({ what: 'files', first: asIndex(1), to: asIndex(10), files: [early] }),
    payloadOf({ what: 'files', first: asIndex(11), to: asIndex(20), files: [later] }),
    payloadOf({ what: 'stop', to: asIndex(20) }),
  ];
});

test('each trace is proven by the first checkpoint that names its file, and each of its files alone', async () => {
  const lines = [1, 2, 4].map(checkpointAfter);
  for (const trace of [0, 1, 2, 4, 5, 6]) expect(provenSince(await prove(trace), ...lines)).toEqual([2]);
  expect(provenSince(await prove(3), ...lines)).toEqual([2, 4]);
  expect(provenSince(await prove(3), ...lines.slice(0, 2))).toEqual([2, undefined]);
  expect(provenSince(await prove(3))).toEqual([undefined, undefined]);
  const [{ scopes } = { scopes: [] }] = verifyProof(decodeProof(await prove(6)), []);
  expect(scopes.flatMap(({ spans }) => spans)).toHaveLength(7);
});

test('every changed character of a proof or a checkpoint is noticed', async () => {
  const proof = await prove(3);
  const line = checkpointAfter(4);
  const changed = (text: string, at: number): string =>
    text.slice(0, at) + (text[at] === '0' ? '1' : '0') + text.slice(at + 1);
  for (let at = 0; at < proof.trimEnd().length; at += 1)
    expect(() => decodeProof(changed(proof, at))).toThrow(/no proof|changed/);
  for (let at = 0; at < line.length; at += 1)
    expect(() => parseCheckpoints(changed(line, at))).toThrow('line 1 is no checkpoint');
  expect(() => decodeProof(proof.slice(0, -9))).toThrow('changed or cut');
});

test('who also corrects the checksum is noticed by the checkpoint', async () => {
  const proof = decodeProof(await prove(3));
  const [part, other] = proof.parts as [TraceProof['parts'][number], TraceProof['parts'][number]];
  const flip = (bytes: Buffer): Buffer =>
    Buffer.from(bytes.map((byte, at) => (at === bytes.length - 1 ? byte ^ 1 : byte)));
  const [scope] = part.scopes as [(typeof part.scopes)[number]];
  const withScope = (own: Partial<typeof scope>): Partial<TraceProof> => ({
    parts: [{ ...part, scopes: [{ ...scope, ...own }, ...part.scopes.slice(1)] }, other],
  });
  const withPart = (own: Partial<typeof part>): Partial<TraceProof> => ({ parts: [{ ...part, ...own }, other] });
  const forged = (entry: number): TraceProof['chain'] =>
    proof.chain.map((one, at) =>
      at !== entry ? one : typeof one === 'string' ? one.replace('"spans":', '"spans":1') : flip(one),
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
    before: { before: { ...proof.before, hash: flip(proof.before.hash) } },
    'number before': { before: { ...proof.before, entries: 0 } },
    'named entry': { chain: forged(0) },
    'other entry': { chain: forged(2) },
  };
  const line = checkpointAfter(4);
  expect(provenSince(encodeProof(proof), line)).toEqual([4, 4]);
  const unnoticed = Object.entries(changes).filter(([, change]) => {
    try {
      return provenSince(encodeProof({ ...proof, ...change }), line).every((since) => since !== undefined);
    } catch {
      return false;
    }
  });
  expect(unnoticed.map(([name]) => name)).toEqual([]);
});

test('a deletion leaves the leaf, so that all other traces have the same proof', async () => {
  const before = await prove(2);
  const whole = early as ArchivedFile;
  const [clean] = await purgeFile(new VerifiedFiles(place), { file: whole, traceIds: idOf(5), cleanTo: asIndex(30) });
  expect(clean?.spans).toBe(whole.spans - 6);
  expect(clean?.tree).toEqual(whole.tree);
  early = clean;
  expect(await prove(2)).toBe(before);
  expect(await prove(5)).toBe('');
  early = whole;
});

test('a span that is listed twice is rejected, wherever the copy is', async () => {
  const proof = decodeProof(await prove(3));
  const [part, other] = proof.parts as [TraceProof['parts'][number], TraceProof['parts'][number]];
  const [scope] = part.scopes as [(typeof part.scopes)[number]];
  const one = scope.spans.slice(0, 1);
  for (const parts of [
    [{ ...part, scopes: [{ ...scope, spans: [...scope.spans, ...one] }] }],
    [{ ...part, scopes: [scope, { ...scope, spans: one }] }],
    [part, other, part],
  ])
    expect(() => verifyProof({ ...proof, parts }, [])).toThrow('more than once');
});

/** The proof of a trace by a cluster whose archive has exactly these files. */
async function proveIn(trace: number, all: readonly ArchivedFile[], ofEpoch = epoch): Promise<string> {
  const own = [payloadOf({ what: 'files', epoch: ofEpoch, first: asIndex(1), to: asIndex(99), files: all })];
  return (await buildProof(idOf(trace), { files: all, payloads: own, reader })).proof ?? '';
}

test('an export that was stored several times is proven, and its spans count once', async () => {
  const body = sent[2]?.body ?? Buffer.alloc(0);
  const copies = [await write(21, [body, body]), await write(31, [body]), early as ArchivedFile];
  const parts = verifyProofs(decodeProofs(await proveIn(2, copies)), []);
  expect([parts.length, countDistinctSpans(parts)]).toEqual([2, 3]);
});

test('proofs from several cells are accepted together only if they are of one trace and different clusters', async () => {
  const all = [early as ArchivedFile];
  const [own, ofOtherCell] = [await proveIn(2, all), await proveIn(2, all, '11111111')];
  const verify = (text: string): ReturnType<typeof verifyProofs> => verifyProofs(decodeProofs(text), []);
  expect(verify(own + ofOtherCell).map((part) => part.epoch)).toEqual([epoch, '11111111']);
  expect(countDistinctSpans(verify(own + ofOtherCell))).toBe(3);
  expect(() => verify(own + own)).toThrow('same cluster');
  const ofOtherTrace = await proveIn(4, all);
  expect(() => verify(ofOtherTrace + ofOtherCell)).toThrow('different traces');
  expect(() => verify(own + ofOtherCell.slice(0, -9))).toThrow('changed or cut');
  expect(() => verify('')).toThrow('no proof');
});

test('a file whose traces are unknown is named, and does not prevent the proof', async () => {
  const all = [early, later] as [ArchivedFile, ArchivedFile];
  const faults = [{ name: 'spans/later.parquet', problem: 'cold', reason: '' }] as const;
  const locateTrace: typeof reader.locateTrace = async (traceId) => {
    throw new UnindexedFilesError(new ArchiveFileError(faults), await reader.locateTrace(traceId, [all[0]]), [all[1]]);
  };
  const made = await buildProof(idOf(2), { files: all, payloads, reader: { ...reader, locateTrace } });
  expect(made).toMatchObject({ proof: await prove(2), skippedFiles: faults });
});

test('a checkpoint of a cluster that continues the chain proves the files that it inherited', async () => {
  const [own] = parseCheckpoints(checkpointAfter(4)) as [NumberedCheckpoint];
  const successor = { ...own, epoch: '11111111' };
  expect(provenSince(await prove(2), formatCheckpoint(successor))).toEqual([4]);
  expect(provenSince(await prove(2), formatCheckpoint({ ...successor, hash: '0'.repeat(64) }))).toEqual([undefined]);
});
