/** Proofs and held copies of traces whose ID several tenants use in the same archive file. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { UnindexedFilesError } from '../../../src/archive/archive-reader.ts';
import { parseHeldTrace, toFilterKey, toParquetKey } from '../../../src/archive/file-name.ts';
import { FileReader } from '../../../src/archive/process/file-reader.ts';
import { copyHeldTraces, removeOrphanedCopies } from '../../../src/archive/process/held-copies.ts';
import { openObjectStore } from '../../../src/archive/process/store-ownership.ts';
import { VerifyingReader } from '../../../src/archive/process/verifying-reader.ts';
import { writeRangeFiles } from '../../../src/archive/process/range-writer.ts';
import { buildProof, type ProofReader, type ProofResult } from '../../../src/archive/proofs/build-proof.ts';
import { extendChainHash, initialChainHash } from '../../../src/archive/proofs/checkpoint.ts';
import { computeEntryDigest } from '../../../src/archive/proofs/entry-digest.ts';
import { countDistinctSpans, listProvenance, verifyProofs } from '../../../src/archive/proofs/proof-set.ts';
import { decodeProof, encodeProof, type TraceProof } from '../../../src/archive/proofs/trace-proof.ts';
import { ArchiveFileError } from '../../../src/common/archive-faults.ts';
import { splitByScope } from '../../../src/otlp/logs/scoped-spans.ts';
import { encodeProvenance, type Provenance, readProvenance, withoutProvenance } from '../../../src/otlp/provenance.ts';
import { encodeResourceSpans } from '../../../src/otlp/regroup-spans.ts';
import { fullSha256 } from '../../../src/platform/digest.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { asIndex, zeroHash } from '../../../src/raft/types.ts';
import { type ArchivedFile, type ArchiveRecord, encodeArchiveRecord } from '../../../src/store/log/archive-record.ts';
import { toHeldTrace } from '../../../src/store/log/hold-list.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { buildBlock, toAsyncIterable } from '../process/block-fixtures.ts';
import { digestPayloads } from '../synthetic-journal.ts';

const store = openObjectStore(createTestDirectory('tenant-proofs', afterAll));
const verifyingReader = new VerifyingReader(store);
const fileReader = new FileReader({ verifyingReader, duckdb: null, scratchDirectory: '' });
const reader: ProofReader = {
  locateTrace: async (_, files) => files.map((file) => ({ file, groups: [0] })),
  readTrace: (...args) => fileReader.readTrace(...args),
  readLeaves: (file) => fileReader.readLeaves(file),
};

const epoch = '687f40c2';
const traceId = 'ab'.repeat(16);
const traceIdBytes = Buffer.from(traceId, 'hex');
const random = new SeededRandom(4);
const clients = [
  { tenant: 'default', writer: null, spans: 1 },
  { tenant: 'prod', writer: 'shop', spans: 2 },
  { tenant: 'staging', writer: 'ci', spans: 3 },
].map((client) => ({ ...client, body: createSmallExport(random, { spans: client.spans, traceId }).body }));

const replaceProvenance = (resource: Uint8Array, provenance: Provenance): Buffer =>
  Buffer.concat([encodeProvenance(provenance), withoutProvenance(resource)]);

async function writeFile(
  first: number,
  exports: readonly (Provenance & { body: Uint8Array })[],
  keepDays?: number,
): Promise<ArchivedFile> {
  const entries = exports.map(({ body, ...provenance }, n) => {
    const resources = Array.from(splitByScope(body), ({ scope, spans }) =>
      encodeResourceSpans({ ...scope, resourceBytes: replaceProvenance(scope.resourceBytes, provenance) }, spans),
    );
    const payload = buildBlock(Buffer.concat(resources), n);
    return { index: asIndex(first + n), kind: 'block' as const, timeMs: 1_797_516_000_000 + n, payload };
  });
  const keep = keepDays === undefined ? [] : [{ service: '*', days: keepDays }];
  const range = { epoch, first: asIndex(first), last: asIndex(first + 9), keep, cleanTo: asIndex(0), proofs: true };
  const [file] = await writeRangeFiles(store, realCodec, { ...range, entries: () => toAsyncIterable(entries) });
  return file as ArchivedFile;
}

function encodePayload(step: Pick<ArchiveRecord, 'what'> & Record<string, unknown>, hasTenants = true): Uint8Array {
  const settings = { everyMs: 1, keep: [{ service: 'payroll', days: 9 }], ...(hasTenants && { hasTenants }) };
  const previous = { index: asIndex(0), hash: zeroHash };
  return encodeArchiveRecord({
    epoch,
    previous,
    settings,
    to: asIndex(10),
    first: asIndex(1),
    ...step,
  } as ArchiveRecord);
}

let file: ArchivedFile;
let copies: readonly ArchivedFile[];
let payloads: Uint8Array[];

const prove = async (
  tenant: string,
  files: readonly ArchivedFile[],
  sources: { readonly payloads?: readonly Uint8Array[]; readonly reader?: typeof reader } = {},
): Promise<ProofResult> =>
  buildProof(
    traceIdBytes,
    { files, reader, ...sources, journal: await digestPayloads(sources.payloads ?? payloads) },
    tenant,
  );
const decode = ({ proof }: ProofResult): TraceProof => decodeProof(proof ?? '');

function verify(...proofs: readonly TraceProof[]): ReturnType<typeof verifyProofs> {
  const hash = payloads.map((payload) => computeEntryDigest(payload)).reduce(extendChainHash, initialChainHash);
  const checkpoint = { epoch, entries: payloads.length, hash: hash.toString('hex'), timeMs: 0, line: 1 };
  return verifyProofs(
    proofs.map((proof) => decodeProof(encodeProof(proof))),
    [checkpoint],
  );
}

beforeAll(async () => {
  file = await writeFile(1, clients);
  const traces = [...clients.map(({ tenant }) => tenant), 'empty'].map((tenant) => toHeldTrace(traceId, tenant));
  copies = await copyHeldTraces(verifyingReader, realCodec, file, traces);
  payloads = [
    encodePayload({ what: 'begin' }, false),
    encodePayload({ what: 'files', files: [file] }),
    encodePayload({ what: 'expire', names: [file.name], held: copies }),
  ];
});

test('a held copy has only the spans of its tenant, with their writer', async () => {
  expect(copies.map(({ name, spans }) => [parseHeldTrace(name), spans])).toEqual(
    clients.map(({ tenant, spans }) => [toHeldTrace(traceId, tenant), spans]),
  );
  const messages = await reader.readTrace(traceIdBytes, await reader.locateTrace(traceIdBytes, copies));
  expect(
    messages.flatMap((message) => Array.from(splitByScope(message), ({ scope }) => readProvenance(scope))),
  ).toEqual(clients.map(({ tenant, writer }) => ({ tenant, writer })));
});

test("expiring a file removes its unrecorded held copies, but not those made from another tenant's file", async () => {
  const [, prod, staging] = clients as [unknown, (typeof clients)[number], (typeof clients)[number]];
  const traces = [prod, staging].map(({ tenant }) => toHeldTrace(traceId, tenant));
  // Both files cover the same range, as files with different retention periods do.
  await copyHeldTraces(verifyingReader, realCodec, await writeFile(21, [prod], 30), traces);
  const expiredFile = await writeFile(21, [staging], 7);
  const ownCopies = await copyHeldTraces(verifyingReader, realCodec, expiredFile, traces);
  expect(ownCopies).toHaveLength(1);
  expect(await removeOrphanedCopies(verifyingReader, expiredFile, new Set())).toEqual(
    ownCopies.flatMap(({ name }) => [toParquetKey(name), toFilterKey(name)]),
  );
});

describe.each([
  ['a shared file', () => [file]],
  ['held copies', () => copies],
])('a proof from %s', (_, getFiles) => {
  test.each(clients)(
    'has only the spans of $tenant, and no file names or retention rules',
    async ({ tenant, writer, spans }) => {
      const result = await prove(tenant, getFiles());
      const parts = verify(decode(result));
      expect(parts.map(({ checkpoint }) => checkpoint?.line)).toEqual([1]);
      expect([countDistinctSpans(parts), result.spanKeys.size]).toEqual([spans, spans]);
      expect(listProvenance(parts)).toEqual([{ tenant, writer }]);
      expect(result.proof).toMatch(/^quorate-proof 2 /);
      expect(result.proof).not.toMatch(/keep=|payroll/);
    },
  );
});

test.each(clients)('the held copy of $tenant is proven exactly as its expired file was', async ({ tenant }) => {
  expect(await prove(tenant, copies)).toEqual(await prove(tenant, [file]));
});

test.each([
  ['has no link to its origin', true],
  ['was adopted without its source', false],
])('a held copy that %s is proven by its own tree', async (_, omitsOrigin) => {
  const source = await writeFile(omitsOrigin ? 41 : 51, clients);
  // A copy gets no link to its origin if the leaves of the source do not match its tree.
  const unlinkableSource = { ...source, tree: { leaves: 1, root: zeroHash } };
  const held = await copyHeldTraces(verifyingReader, realCodec, omitsOrigin ? unlinkableSource : source, [{ traceId }]);
  const history = [
    encodePayload({ what: 'files', files: omitsOrigin ? [source] : [] }),
    encodePayload({ what: 'expire', names: [], held }),
  ];
  const proof = decode(await prove('default', held, { payloads: history }));
  expect([proof.before.entries, countDistinctSpans(verifyProofs([proof], []))]).toEqual([1, 1]);
});

test('a tenant without the trace gets the same result as for an empty archive', async () => {
  const { tree: _, ...fileWithoutTree } = file;
  expect(await prove('empty', [file, fileWithoutTree, ...copies])).toEqual(await prove('empty', []));
});

test('reports a faulty held copy only to its tenant', async () => {
  const copy = copies[1] as ArchivedFile;
  const faults = [{ name: toParquetKey(copy.name), problem: 'missing', reason: '' }] as const;
  const error = new UnindexedFilesError(new ArchiveFileError(faults), [], [copy]);
  const sources = { reader: { ...reader, locateTrace: () => Promise.reject(error) } };
  expect((await prove('prod', copies, sources)).skippedFiles).toEqual(faults);
  expect((await prove('staging', copies, sources)).skippedFiles).toEqual([]);
});

test.each([
  { tenant: 'staging', writer: 'shop' },
  { tenant: 'default', writer: 'shop' },
  { tenant: 'prod', writer: 'other' },
  { tenant: 'prod', writer: null },
])('rejects a proof whose provenance was changed to %o', async (provenance) => {
  const proof = decode(await prove('prod', [file]));
  const parts = proof.parts.map((part) => ({
    ...part,
    scopes: part.scopes.map((scope) => ({ ...scope, resource: replaceProvenance(scope.resource, provenance) })),
  }));
  expect(() => verify({ ...proof, parts })).toThrow('does not match');
});

test('ignores the tenant and writer of an added scope without spans', async () => {
  const proof = decode(await prove('prod', [file]));
  const resource = Buffer.from(encodeProvenance({ tenant: 'prod', writer: 'other' }));
  const parts = proof.parts.map((part) => ({
    ...part,
    scopes: [{ resource, scope: Buffer.of(), spans: [] }, ...part.scopes],
  }));
  expect(listProvenance(verify({ ...proof, parts }))).toEqual([{ tenant: 'prod', writer: 'shop' }]);
});

test.each([
  { epoch: '11111111' },
  { root: '0'.repeat(64) },
  { leaves: 4 },
  { firstMs: 1 },
  { lastMs: 1 },
  { files: 0 },
  { path: [] },
])('rejects a proof whose file summary was changed to %o', async (change) => {
  const proof = decode(await prove('prod', [file]));
  const parts = proof.parts.map((part) => ({
    ...part,
    ...(part.summary && { summary: { ...part.summary, ...change } }),
  }));
  expect(() => verify({ ...proof, parts })).toThrow('does not match');
});

test('rejects the proofs of two cells if they belong to different tenants', async () => {
  const otherCell = { payloads: [encodePayload({ what: 'files', epoch: '11111111', files: [file] })] };
  const ownProof = decode(await prove('prod', [file]));
  const [sameTenant, otherTenant] = [await prove('prod', [file], otherCell), await prove('staging', [file], otherCell)];
  expect(verify(ownProof, decode(sameTenant))).toHaveLength(2);
  expect(() => verify(ownProof, decode(otherTenant))).toThrow('more than one tenant');
});

test('a span that two writers sent is proven with both, and counted once', async () => {
  const { body } = createSmallExport(random, { spans: 2, traceId });
  const files = [
    await writeFile(
      11,
      ['a', 'b'].map((writer) => ({ tenant: 'prod', writer, body })),
    ),
  ];
  const proof = decode(await prove('prod', files, { payloads: [encodePayload({ what: 'files', files })] }));
  const parts = verifyProofs([proof], []);
  expect(new Set(listProvenance(parts).map(({ writer }) => writer))).toEqual(new Set(['a', 'b']));
  expect(countDistinctSpans(parts)).toBe(2);
});

test('entries from before the first tenant keep their digest and their proof format', async () => {
  const payload = encodePayload({ what: 'files', files: [file] }, false);
  expect(computeEntryDigest(payload)).toEqual(fullSha256(payload));
  expect((await prove('default', [file], { payloads: [payload] })).proof).toMatch(/^quorate-proof 1 /);
});
