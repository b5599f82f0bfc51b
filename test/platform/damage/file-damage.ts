/**
 * Truncates, zeroes, bit-flips and deletes the files of a LevelDB store, preferring structurally significant offsets.
 */
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SeededRandom } from '../../support/seeded-random.ts';

export type FileKind = 'wal' | 'table' | 'manifest' | 'current';
export const damageMethods = ['cut', 'zero', 'flip', 'delete'] as const;

export interface FileDamage {
  readonly file: string;
  readonly kind: FileKind;
  readonly method: (typeof damageMethods)[number];
  readonly offset: number;
  /** The number of bytes to zero, or the index of the bit to flip. */
  readonly extent: number;
}

/** For each file of the store at `path`, generates one deletion and `damagesPerFile` other random corruptions. */
export function generateDamages(path: string, damagesPerFile: number, random: SeededRandom): FileDamage[] {
  return readdirSync(path).flatMap((file): FileDamage[] => {
    const kind = classifyFile(file);
    if (kind === null) return [];
    const bytes = readFileSync(join(path, file));
    const damages: FileDamage[] = [{ file, kind, method: 'delete', offset: 0, extent: 0 }];
    const boundaries = findBoundaries(kind, bytes);
    while (bytes.length > 0 && damages.length <= damagesPerFile) {
      const method = random.pick(['cut', 'zero', 'flip', 'flip'] as const);
      // Half of the offsets are within a few bytes of a boundary.
      const nearBoundary = random.pick(boundaries) + random.between(-2, 8);
      const offset =
        random.below(2) === 0 ? random.below(bytes.length) : Math.max(0, Math.min(bytes.length - 1, nearBoundary));
      const extent = method === 'zero' ? random.pick([1, 16, 512, 4096, 40_000]) : random.below(8);
      damages.push({ file, kind, method, offset, extent });
    }
    return damages;
  });
}

export function applyDamage(path: string, { file, method, offset, extent }: FileDamage): void {
  const target = join(path, file);
  if (method === 'delete') {
    rmSync(target);
    return;
  }
  const bytes = readFileSync(target);
  if (method === 'zero') bytes.fill(0, offset, Math.min(bytes.length, offset + extent));
  if (method === 'flip') bytes.writeUInt8(bytes.readUInt8(offset) ^ (1 << extent), offset);
  writeFileSync(target, method === 'cut' ? bytes.subarray(0, offset) : bytes);
}

function classifyFile(file: string): FileKind | null {
  if (file.endsWith('.log')) return 'wal';
  if (file.endsWith('.ldb')) return 'table';
  if (file.startsWith('MANIFEST')) return 'manifest';
  return file === 'CURRENT' ? 'current' : null;
}

const logBlockBytes = 32 * 1024;
const recordHeaderBytes = 7;
const footerBytes = 48;

/** Returns the offsets at which records or other structures start. */
function findBoundaries(kind: FileKind, bytes: Buffer): number[] {
  if (kind === 'wal' || kind === 'manifest') return [...findRecordOffsets(bytes)];
  // In a table, these are the first entry, the filter and index before the footer, the footer, and its magic number.
  return [0, ...[400, 200, 100, footerBytes, 8].map((distance) => Math.max(0, bytes.length - distance))];
}

/**
 * Yields the record offsets in LevelDB's log format. Each header has a CRC-32C, a u16 length and a u8 type, and no
 * record crosses a block boundary.
 */
function* findRecordOffsets(bytes: Buffer): Generator<number> {
  yield 0;
  for (let offset = 0; offset + recordHeaderBytes <= bytes.length;) {
    const remaining = logBlockBytes - (offset % logBlockBytes);
    if (remaining < recordHeaderBytes) offset += remaining;
    else {
      yield offset;
      offset += recordHeaderBytes + bytes.readUInt16LE(offset + 4);
    }
    if (offset % logBlockBytes === 0) yield Math.min(offset, bytes.length - 1);
  }
}
