/** Scans the row groups of an archive file for an aggregation or an export (src/service/archive/archive-scan/). */
import { parquetMetadataAsync, parquetRead } from 'hyparquet';
import { nsPerUs } from '../../../common/units.ts';
import { SpanFields } from '../../../otlp/span-fields.ts';
import { compileSpanCondition, type ScopeMatcher } from '../../../query/filter/span-matcher.ts';
import { withoutRecordTests } from '../../../query/language/record-condition.ts';
import { fromPortableCondition } from '../../../query/tasks/portable-condition.ts';
import { type SpanBatch, SpanBatchWriter } from '../../../query/tasks/span-batch.ts';
import { computeFingerprint } from '../../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import type { RowQuery, TimeBuckets } from '../../archive-reader.ts';
import { getContentKind } from '../../file-name.ts';
import { compressors, type FileBytes, getTimeBounds, listRowRanges, microsecondParsers } from './file-bytes.ts';
import { type EncodedGroup, listEncodedGroups, RowGroupJoiner } from './row-group-joiner.ts';
import { visitSelectedRows } from './stored-spans.ts';

/** Implements `ArchiveScanner.listBuckets`. */
export async function listGroupBuckets(file: FileBytes, { time, widthUs }: TimeBuckets): Promise<Uint32Array[]> {
  const parsers = microsecondParsers;
  const metadata = await parquetMetadataAsync(file, { parsers });
  const [fromUs, toUs, rowRanges] = [time.fromNs / nsPerUs, time.toNs / nsPerUs, listRowRanges(metadata)];
  const result: Uint32Array[] = [];
  for (const [position, group] of metadata.row_groups.entries()) {
    const [bounds, buckets] = [getTimeBounds(group), new Set<number>()];
    const onChunk = ({ columnData }: { readonly columnData: Iterable<unknown> }): void => {
      for (const startUs of columnData as Iterable<bigint>)
        if (startUs >= fromUs && startUs <= toUs) buckets.add(Number((startUs - fromUs) / widthUs));
    };
    if (bounds === null || (bounds.earliestNanos <= time.toNs && bounds.latestNanos >= time.fromNs))
      await parquetRead({
        file,
        metadata,
        compressors,
        parsers,
        columns: ['Timestamp'],
        onChunk,
        ...rowRanges[position],
      });
    result.push(Uint32Array.from(buckets));
  }
  return result;
}

/** The row groups of the file that is being scanned, whose footer would otherwise be parsed once per group. */
let lastFile: { readonly sha256: string; readonly groups: readonly EncodedGroup[] } | null = null;

/** Implements `ArchiveScanner.readRows`. */
export async function readGroupRows(bytes: FileBytes, query: RowQuery): Promise<SpanBatch | null> {
  const { file, group, time, joinedTraces } = query;
  if (lastFile?.sha256 !== file.sha256) lastFile = { sha256: file.sha256, groups: await listEncodedGroups(bytes) };
  const encoded = lastFile.groups[group];
  if (encoded === undefined) return null;
  const [condition, fingerprints] = [fromPortableCondition(query.condition), new Set(joinedTraces)];
  const matcher = compileSpanCondition(condition);
  const relaxedMatcher = fingerprints.size === 0 ? matcher : compileSpanCondition(withoutRecordTests(condition));
  const matchers = new Map<BlockScope, ScopeMatcher>();
  // The library reads only from a `Blob`, so the verified row group becomes a file of its own.
  const joiner = new RowGroupJoiner();
  const head = joiner.addGroup(encoded, new Uint8Array(await bytes.slice(encoded.start, encoded.end)));
  const source = new Blob([head, joiner.finish()] as Uint8Array<ArrayBuffer>[]);
  const scopesByRow = await readScopes(source, (scope) => {
    if (relaxedMatcher.forScope(scope).verdict === 'none') return false;
    matchers.set(scope, matcher.forScope(scope));
    return true;
  });
  const [writer, fields] = [new SpanBatchWriter(), new SpanFields()];
  if (matchers.size > 0)
    await visitSelectedRows(source, getContentKind(file.name), scopesByRow, (scope, raw) => {
      fields.read(raw, 0, raw.length);
      if (fields.startNs < time.fromNs || fields.startNs > time.toNs) return;
      const isJoined = fingerprints.size > 0 && fingerprints.has(computeFingerprint(raw, fields.traceIdOffset));
      if (isJoined || matchers.get(scope)?.matches(raw, fields) === true) writer.add(scope, raw, 0, raw.length);
    });
  return writer.finish();
}

/** Returns the scope of each row, or null if it is not selected. Rows with the same dictionary entries share it. */
async function readScopes(source: Blob, isSelected: (scope: BlockScope) => boolean): Promise<(BlockScope | null)[]> {
  const file = {
    byteLength: source.size,
    slice: (start: number, end?: number) => source.slice(start, end).arrayBuffer(),
  };
  const columns = { ResourcePart: [] as Uint8Array[], ScopePart: [] as Uint8Array[] };
  await parquetRead({
    file,
    compressors,
    utf8: false,
    columns: Object.keys(columns),
    onChunk({ columnName, columnData, rowStart }) {
      const values = columns[columnName as keyof typeof columns];
      for (let row = 0; row < columnData.length; row += 1) values[rowStart + row] = columnData[row] as Uint8Array;
    },
  });
  const scopesByResource = new Map<Uint8Array, Map<Uint8Array, BlockScope | null>>();
  return columns.ResourcePart.map((resourceBytes, row) => {
    const scopeBytes = columns.ScopePart[row] as Uint8Array;
    const scopes = scopesByResource.getOrInsertComputed(resourceBytes, () => new Map<Uint8Array, BlockScope | null>());
    let scope = scopes.get(scopeBytes);
    if (scope === undefined) {
      const candidate = { resourceBytes, scopeBytes };
      scopes.set(scopeBytes, (scope = isSelected(candidate) ? candidate : null));
    }
    return scope;
  });
}
