/**
 * Bounds the disk usage of `LOG`, the text file in which LevelDB describes every flush and compaction. LevelDB rotates
 * it only when the store is opened, and packing and retention compact all the time.
 */
import { stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../common/units.ts';

const maxAllocatedBytes = 1 * MiB;
/** The unit of `Stats.blocks`. */
const blockBytes = 512;

/**
 * Empties the file if it exceeds the limit. LevelDB keeps writing at its old offset, so the file becomes sparse: its
 * length still grows, but its disk usage does not. Never rejects, because the store does not depend on the file.
 */
export async function truncateInfoLog(storePath: string): Promise<void> {
  const path = join(storePath, 'LOG');
  const stats = await stat(path).catch(() => null);
  if (stats !== null && stats.blocks * blockBytes > maxAllocatedBytes) await truncate(path).catch(() => undefined);
}
