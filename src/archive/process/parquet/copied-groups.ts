/** Removes traces from an archive file by encoding only the row groups that have them, and copying the others. */
import { parquetMetadataAsync } from 'hyparquet';
import type { Fingerprint } from '../../../store/blocks/fingerprint.ts';
import type { TraceSet } from '../../../store/blocks/trace-removal.ts';
import type { FilterReader } from '../../filter-file.ts';
import { getTimeBounds, microsecondParsers } from './file-bytes.ts';
import { type CopiedGroup, type WriteOptions, writeMixedGroups, type WrittenFile } from './file-writer.ts';
import { hasProvenanceColumns } from './provenance-columns.ts';
import { listEncodedGroups, SchemaMismatchError } from './row-group-joiner.ts';
import { buildRowGroups, type RowGroup } from './row-groups.ts';
import { readStoredSpans } from './stored-spans.ts';

export interface GroupRemoval extends Pick<WriteOptions, 'kind' | 'mode'> {
  readonly source: Blob;
  readonly filter: FilterReader;
  readonly excludedTraces: Pick<TraceSet, 'has'>;
  /** Those of `excludedTraces`. */
  readonly fingerprints: ReadonlySet<Fingerprint>;
}

const unlimitedGroups = { maxGroupSpans: Infinity, maxGroupBytes: Infinity };

/** Resolves with null if no row remains, and with `unsupported` if the whole file must be encoded again. */
export async function writeWithoutTraces(
  path: string,
  { source, filter, excludedTraces, fingerprints, kind, mode }: GroupRemoval,
): Promise<WrittenFile | 'unsupported' | null> {
  const file = {
    byteLength: source.size,
    slice: (start: number, end?: number) => source.slice(start, end).arrayBuffer(),
  };
  const metadata = await parquetMetadataAsync(file, { parsers: microsecondParsers });
  const encodedGroups = await listEncodedGroups(file);
  const affectedGroups = new Set<number>();
  for (const [fingerprint, group] of filter.listTraces()) if (fingerprints.has(fingerprint)) affectedGroups.add(group);
  if (affectedGroups.size === encodedGroups.length) return 'unsupported';
  async function* readGroups(): AsyncGenerator<RowGroup | CopiedGroup, void, undefined> {
    for (const [position, group] of metadata.row_groups.entries()) {
      const [encoded, bounds] = [encodedGroups[position], getTimeBounds(group)];
      if (encoded === undefined || bounds === null || affectedGroups.has(position))
        yield* buildRowGroups(readStoredSpans(source, excludedTraces, kind, [position]), unlimitedGroups);
      else {
        const bytes = new Uint8Array(await file.slice(encoded.start, encoded.end));
        yield { encoded, bytes, spans: Number(group.num_rows), traces: filter.getTraceBytes(position), ...bounds };
      }
    }
  }
  const options = { kind, mode, hasProvenance: hasProvenanceColumns(metadata) };
  return writeMixedGroups(path, readGroups(), options).catch((error: unknown) => {
    // An earlier version wrote the source with other columns.
    if (error instanceof SchemaMismatchError) return 'unsupported' as const;
    throw error;
  });
}
