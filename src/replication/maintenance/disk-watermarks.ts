/**
 * The free space watermarks (rule A5 in docs/protocol.md). Space that the ballast has yet to occupy does not count as
 * free.
 *
 *   0 <= reserve watermark <= low watermark
 *
 * - Below the low watermark, a node accepts no data from clients and, as leader, appends none to the log. The default
 *   is 5% of the disk, capped at 2 GiB, and --free-space-min overrides it.
 * - Below the reserve watermark, a node does not even append blocks from other nodes. The reserve is for startup, the
 *   hard state, trims and membership changes, so a slowly filling disk never stops a node.
 *
 * The space above the reserve must fit the tables that LevelDB rewrites and the data that arrives between two checks.
 * Neither grows with the disk, so 5% of a large disk would be excessive. Below 1.25 GiB, 5% would be too little, so the
 * watermarks are absolute, and below 512 MiB they are proportional again. No configuration can put the low watermark
 * below the reserve watermark.
 */
import { defaultFreeSpaceThreshold, type FreeSpaceThreshold, limits } from '../../common/limits.ts';
import { type SpaceLevel, spaceLevels, type DiskUsage } from '../../platform/disk-space.ts';

const getCappedFraction = (totalBytes: number, divisor: number, maxBytes: number): number =>
  Math.floor(Math.min(maxBytes, totalBytes / divisor));

/** Returns the ballast size for a disk of this size. */
export const getBallastBytes = (totalBytes: number): number => getCappedFraction(totalBytes, 16, limits.ballastBytes);

/** Returns the free space required to open the data directory, which makes LevelDB rewrite its newest tables. */
export const getMinStartupBytes = (totalBytes: number): number =>
  getCappedFraction(totalBytes, 16, limits.spaceReserveBytes);

/** Returns the free space below which a node accepts no data. */
export const getLowWatermark = (
  totalBytes: number,
  { percent, bytes }: FreeSpaceThreshold = defaultFreeSpaceThreshold,
): number =>
  Math.max(Math.min((totalBytes * percent) / 100, bytes), getCappedFraction(totalBytes, 8, limits.spaceLowBytesMin));

const getReserveWatermark = getMinStartupBytes;
/** Hysteresis: once space is below a watermark, it must exceed the watermark by this factor to recover. */
const recoveryFactor = 1.2;

/** Returns the free space minus what the ballast has yet to occupy. */
function getUsableBytes({ freeBytes, totalBytes, ballastBytes }: DiskUsage): number {
  return freeBytes - Math.max(0, getBallastBytes(totalBytes) - ballastBytes);
}

/**
 * Returns the space level for this disk usage. `previousLevel` is the current level, which is needed for hysteresis.
 */
export function computeSpaceLevel(
  usage: DiskUsage,
  previousLevel: SpaceLevel,
  freeSpaceMin?: FreeSpaceThreshold,
): SpaceLevel {
  if (usage.totalBytes === 0) return 'ample';
  const usableBytes = getUsableBytes(usage);
  const isBelow = (watermark: number, level: SpaceLevel): boolean =>
    usableBytes < watermark * (spaceLevels.indexOf(previousLevel) >= spaceLevels.indexOf(level) ? recoveryFactor : 1);
  if (isBelow(getReserveWatermark(usage.totalBytes), 'reserve')) return 'reserve';
  return isBelow(getLowWatermark(usage.totalBytes, freeSpaceMin), 'low') ? 'low' : 'ample';
}
