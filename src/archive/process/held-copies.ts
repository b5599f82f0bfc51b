/** Copies held traces out of a file of the archive that expires, each into a file of its own. */
import { dirname } from 'node:path';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { walkExportSync } from '../../otlp/walk.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockBuilder } from '../../store/blocks/block-builder.ts';
import { type Fingerprint, computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { filterKey, toHeldCopyName, spansKey, parseHeldTraceId } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import { FileReader } from './file-reader.ts';
import { writeFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { spansOfBlocks } from './parquet/row-groups.ts';
import type { VerifiedFiles } from './object-store/verified-files.ts';

/** A trace that the file does not have gives no copy. The same file gives the same bytes. */
export async function copyTraces(
  files: VerifiedFiles,
  codec: Codec,
  file: ArchivedFile,
  traceIds: readonly string[],
): Promise<readonly ArchivedFile[]> {
  const { place } = files;
  const reader = readerOf(files);
  const groups = new Map<Fingerprint, number[]>(
    traceIds.map((traceId) => [computeFingerprint(Buffer.from(traceId, 'hex')), []]),
  );
  for (const [trace, group] of await tracesIn(reader, file)) groups.get(trace)?.push(group);
  const copies: ArchivedFile[] = [];
  for (const traceId of traceIds) {
    const id = Buffer.from(traceId, 'hex');
    const some = groups.get(computeFingerprint(id)) ?? [];
    if (some.length === 0) continue;
    const path = await place.draft();
    const blocks = blocksOf(reader, codec, { file, id, groups: some });
    const written = await writeFile(path, spansOfBlocks(blocks, { codec, takes: null }), {
      proofs: file.tree !== undefined,
    });
    if (written === null) continue;
    copies.push(await storeFile(place, { ...file, name: toHeldCopyName(file.name, traceId) }, { path, written }));
  }
  return copies;
}

/**
 * Deletes copies out of a file that has expired, if the log does not name them: while they were made, the leader died, or the trace was
 * released. `copies`: those that it names. Returns the keys that it deleted.
 */
export async function removeStrays(
  files: VerifiedFiles,
  file: ArchivedFile,
  copies: ReadonlySet<string>,
): Promise<readonly string[]> {
  const { place } = files;
  const beginning = toHeldCopyName(file.name, '');
  const strays: string[] = [];
  for await (const { key } of place.list(`${dirname(filterKey(beginning))}/`)) {
    const name = key.replace(/^filters\/|\.filter$/g, '');
    if (name.startsWith(beginning) && !copies.has(name)) strays.push(name);
  }
  if (strays.length === 0) return [];
  // A file with another rule can have the same range, and its copies may be about to get into the log.
  const own = new Set<Fingerprint>();
  for (const [trace] of await tracesIn(readerOf(files), file).catch(() => [])) own.add(trace);
  const keys = strays
    .filter((name) => own.has(computeFingerprint(Buffer.from(parseHeldTraceId(name) ?? '', 'hex'))))
    .flatMap((name) => [spansKey(name), filterKey(name)]);
  for (const key of keys) await place.remove(key);
  return keys;
}

const readerOf = (files: VerifiedFiles): FileReader => new FileReader({ files, duckdb: null, scratch: '' });

const tracesIn = async (
  reader: FileReader,
  file: ArchivedFile,
): Promise<Iterable<readonly [trace: Fingerprint, group: number]>> =>
  new FilterReader(await reader.filter(file), `the filter ${file.name}`).traces();

/** The spans of the trace, as blocks: one row group after the other, because a trace can be larger than the memory. */
async function* blocksOf(
  reader: FileReader,
  codec: Codec,
  { file, id, groups }: { readonly file: ArchivedFile; readonly id: Uint8Array; readonly groups: readonly number[] },
): AsyncGenerator<Uint8Array, void, undefined> {
  for (const group of groups)
    for (const message of await reader.readTrace(id, [{ file, groups: [group] }])) {
      const walked = walkExportSync(message, noSpanLimits);
      for (let next = 0; next < walked.spanCount;) {
        const builder = new BlockBuilder({ codec, bootId: '0'.repeat(32) });
        next = builder.add(message, walked, next);
        yield builder.seal(0, file.firstMs).payload;
      }
    }
}
