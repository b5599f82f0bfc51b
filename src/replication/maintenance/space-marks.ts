/**
 * How much free disk space is enough (rule A5). What the ballast still lacks does not count as free:
 *
 *   0 <= reserve mark <= low mark
 *
 * - Below the low mark a node takes no data from clients and, as leader, none into the log. The mark is 5 % of the disk
 *   and at most 2 GiB, unless --free-space-min sets another.
 * - Below the reserve mark a node does not even append the blocks of other nodes. That space is for opening, the hard
 *   state, trims and changes of the members. So a disk that fills slowly never stops a node.
 *
 * Above the reserve mark there must be room for the tables that LevelDB rewrites, and for data that arrives between two
 * looks. Neither grows with the disk, so 5 % of a large disk would be too much. On disks below 1.25 GiB 5 % would be
 * too little: there the marks are absolute, and below 512 MiB in proportion again. Whatever is set, the low mark is
 * never below the reserve mark.
 */
import { defaultFreeSpaceMin, type FreeSpaceMin, limits } from '../../common/limits.ts';
import { type SpaceLevel, spaceLevels, type DiskUsage } from '../../platform/disk-space.ts';

const share = (totalBytes: number, part: number, bytesMax: number): number =>
  Math.floor(Math.min(bytesMax, totalBytes / part));

/** The ballast of a disk of this size. */
export const ballastBytesFor = (totalBytes: number): number => share(totalBytes, 16, limits.ballastBytes);

/** Without this much free space the data directory is not opened: LevelDB rewrites its last tables there. */
export const openBytesFor = (totalBytes: number): number => share(totalBytes, 16, limits.spaceReserveBytes);

/** Below it a node takes no data. */
export const lowMarkOf = (totalBytes: number, { percent, bytes }: FreeSpaceMin = defaultFreeSpaceMin): number =>
  Math.max(Math.min((totalBytes * percent) / 100, bytes), share(totalBytes, 8, limits.spaceLowBytesMin));

const reserveMarkOf = openBytesFor;
/** Space that was too little is enough again only above the mark times this factor. */
const returnFactor = 1.2;

/** The usable space: what is free, less what the ballast still lacks. */
function usableBytes({ freeBytes, totalBytes, ballastBytes }: DiskUsage): number {
  return freeBytes - Math.max(0, ballastBytesFor(totalBytes) - ballastBytes);
}

/** @param before the level until now */
export function spaceLevelOf(seen: DiskUsage, before: SpaceLevel, freeSpaceMin?: FreeSpaceMin): SpaceLevel {
  if (seen.totalBytes === 0) return 'ample';
  const usable = usableBytes(seen);
  const isBelow = (mark: number, level: SpaceLevel): boolean =>
    usable < mark * (spaceLevels.indexOf(before) >= spaceLevels.indexOf(level) ? returnFactor : 1);
  if (isBelow(reserveMarkOf(seen.totalBytes), 'reserve')) return 'reserve';
  return isBelow(lowMarkOf(seen.totalBytes, freeSpaceMin), 'low') ? 'low' : 'ample';
}
