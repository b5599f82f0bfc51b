/** Builds and verifies the scan index of a pack (see scan-index-format.ts). Both are pure functions of bytes. */
import { KiB } from '../../common/units.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Task } from '../../platform/compute.ts';
import { Pack } from '../packs/pack.ts';
import { ignoreCorruption } from '../storage-errors.ts';
import { PackValues } from './pack-values.ts';
import * as format from './scan-index-format.ts';

/** The largest size of the value filter, relative to its pack. */
const filterShare = 0.135;
const minFilterBytes = 4 * KiB;

type Job<Result> = Generator<void, Result, void>;

/** Returns the parts of the index. Throws `CorruptionError` if the pack is corrupt. */
export function* buildScanIndex(record: Uint8Array, codec: Codec): Job<Uint8Array[]> {
  const sections = yield* deriveSections(new Pack(record, codec));
  return sections.map(([id, raw]) => format.encodeIndexPart(id, raw, codec));
}

/**
 * Whether every section that is not omitted matches the pack. It compares uncompressed bytes, because another version
 * of zstd may have written the index. Throws `CorruptionError` if the pack is corrupt.
 */
export function* verifyScanIndex(record: Uint8Array, parts: readonly Uint8Array[], codec: Codec): Job<boolean> {
  const sections = yield* deriveSections(new Pack(record, codec));
  if (parts.length !== sections.length) return false;
  try {
    return sections.every(([id, raw]) => {
      const stored = format.readSection(parts[id.part] as Uint8Array, id, codec);
      return stored === null || Buffer.compare(stored, raw) === 0;
    });
  } catch (error) {
    return ignoreCorruption(false)(error);
  }
}

export const buildScanIndexTask: Task<Uint8Array, Uint8Array[]> = {
  name: 'build-scan-index',
  run: (record, { codec }) => buildScanIndex(record, codec),
};

export const verifyScanIndexTask: Task<
  { readonly record: Uint8Array; readonly parts: readonly Uint8Array[] },
  boolean
> = {
  name: 'verify-scan-index',
  run: ({ record, parts }, { codec }) => verifyScanIndex(record, parts, codec),
};

/** Returns the section of each part. */
function* deriveSections(pack: Pack): Job<(readonly [format.SectionId, Uint8Array])[]> {
  const values = yield* PackValues.collect(pack);
  const maxShardBytes = Math.max(minFilterBytes, filterShare * pack.sizes.bytes) / format.filterSections.length;
  return [
    ...format.filterSections.map((id) => [id, values.encodeFilter(id, maxShardBytes)] as const),
    [format.numberRangesSection, values.encodeRanges()],
  ];
}
