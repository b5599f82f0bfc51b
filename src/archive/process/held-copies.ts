/** Copies held traces out of an expiring archive file, each into a separate file that has only its tenant's spans. */
import { dirname } from 'node:path';
import { defaultTenant } from '../../common/tenants.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { walkExportSync } from '../../otlp/walk.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockBuilder } from '../../store/blocks/block-builder.ts';
import { type Fingerprint, computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { HeldTrace } from '../../store/log/hold-list.ts';
import type { TraceLocation } from '../archive-reader.ts';
import { getContentKind, toFilterKey, toHeldCopyName, toParquetKey, parseHeldTrace } from '../file-name.ts';
import type { FilterReader } from '../filter-file.ts';
import { appendLeafOrigin } from '../proofs/leaf-origin.ts';
import { selectTenantSpans } from '../tenant-spans.ts';
import { createLookupReader, type FileReader } from './file-reader.ts';
import { ignoreLostFilter, readMerkleLeaves } from './merkle-leaves.ts';
import { writeParquetFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { readSpanBatches } from './parquet/row-groups.ts';
import type { VerifyingReader } from './verifying-reader.ts';

/** Returns the metadata of the copies, and skips traces that the file does not contain. The output is deterministic. */
export async function copyHeldTraces(
  verifyingReader: VerifyingReader,
  codec: Codec,
  file: ArchivedFile,
  traces: readonly HeldTrace[],
): Promise<readonly ArchivedFile[]> {
  const { store } = verifyingReader;
  const reader = createLookupReader(verifyingReader);
  const kind = getContentKind(file.name);
  const groupsByTrace = new Map<Fingerprint, number[]>(
    traces.map(({ traceId }) => [computeFingerprint(Buffer.from(traceId, 'hex')), []]),
  );
  for (const [fingerprint, group] of await listTraces(reader, file)) groupsByTrace.get(fingerprint)?.push(group);
  const needsLeaves = groupsByTrace.values().some((groups) => groups.length > 0);
  const originalLeaves = needsLeaves ? await readMerkleLeaves(verifyingReader, file).catch(ignoreLostFilter) : null;
  const copies: ArchivedFile[] = [];
  for (const { traceId, tenant = defaultTenant } of traces) {
    const id = Buffer.from(traceId, 'hex');
    const traceGroups = groupsByTrace.get(computeFingerprint(id)) ?? [];
    if (traceGroups.length === 0) continue;
    const path = await store.createTempPath();
    const blocks = readTraceBlocks(reader, codec, { file, id, tenant, groups: traceGroups });
    const spanBatches = readSpanBatches(blocks, { codec, includesTrace: null, kind });
    const written = await writeParquetFile(path, spanBatches, {
      kind,
      proofs: file.tree !== undefined,
      mode: store.tempFileMode,
    });
    const name = toHeldCopyName(file.name, traceId, tenant);
    if (written === null) continue;
    const leaves = written.leaves && originalLeaves ? appendLeafOrigin(written.leaves, originalLeaves) : written.leaves;
    copies.push(await storeFile(store, { ...file, name }, { path, written: { ...written, leaves } }));
  }
  return copies;
}

/**
 * Deletes the copies of held traces that were made from an expired file, but that the log does not list. They are left
 * behind if the leader crashed, or the trace was released, while they were being made. `listedCopies` names the copies
 * that the log does list. Returns the deleted keys.
 */
export async function removeOrphanedCopies(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
  listedCopies: ReadonlySet<string>,
): Promise<readonly string[]> {
  const { store } = verifyingReader;
  const namePrefix = toHeldCopyName(file.name, '');
  const orphanNames: string[] = [];
  for await (const { key } of store.list(`${dirname(toFilterKey(namePrefix))}/`)) {
    const name = key.replace(/^filters\/|\.filter$/g, '');
    if (name.startsWith(namePrefix) && !listedCopies.has(name)) orphanNames.push(name);
  }
  if (orphanNames.length === 0) return [];
  // Delete only copies of this file's traces. A file with another retention rule can have the same range, and even the
  // same trace ID in another tenant. Its copies may be about to be recorded in the log.
  const reader = createLookupReader(verifyingReader);
  const fileTraces = await listTraces(reader, file).catch(() => []);
  const groupsByTrace = Map.groupBy(fileTraces, ([fingerprint]) => fingerprint);
  const isFromFile = async ({ traceId, tenant = defaultTenant }: HeldTrace): Promise<boolean> => {
    const id = Buffer.from(traceId, 'hex');
    for (const [, group] of groupsByTrace.get(computeFingerprint(id)) ?? [])
      if (selectTenantSpans(await reader.readTrace(id, [{ file, groups: [group] }]), tenant).length > 0) return true;
    return false;
  };
  const keys: string[] = [];
  for (const name of orphanNames) {
    const trace = parseHeldTrace(name);
    // If the file is unreadable, a later sweep deletes the copy.
    if (trace !== null && (await isFromFile(trace).catch(() => false)))
      keys.push(toParquetKey(name), toFilterKey(name));
  }
  for (const key of keys) await store.remove(key);
  return keys;
}

const listTraces = async (reader: FileReader, file: ArchivedFile): Promise<ReturnType<FilterReader['listTraces']>> =>
  (await reader.readFilter(file)).listTraces();

/** Yields the trace's spans as blocks, one row group at a time, because a trace can be larger than memory. */
async function* readTraceBlocks(
  reader: FileReader,
  codec: Codec,
  { file, id, tenant, groups }: TraceLocation & { readonly id: Uint8Array; readonly tenant: string },
): AsyncGenerator<Uint8Array, void, undefined> {
  for (const group of groups)
    for (const message of selectTenantSpans(await reader.readTrace(id, [{ file, groups: [group] }]), tenant)) {
      const walkedExport = walkExportSync(message, noSpanLimits);
      for (let nextSpanIndex = 0; nextSpanIndex < walkedExport.spanCount;) {
        const builder = new BlockBuilder({ codec, bootId: '0'.repeat(32) });
        nextSpanIndex = builder.add(message, walkedExport, nextSpanIndex);
        yield builder.seal(0, file.firstMs).payload;
      }
    }
}
