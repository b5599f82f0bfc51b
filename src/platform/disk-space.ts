/**
 * The interface to the disk space of the data directory, and to the ballast. The ballast is a file that is deleted when
 * the disk is full, so that the node can still open its data, vote, trim its log and leave the cluster (rule A5).
 */
export interface DiskSpace {
  /** The space at this moment. Rejects with a `DiskError`. */
  look(): Promise<SpaceSeen>;
  /**
   * Makes the ballast `bytes` longer. The new bytes really take space on the disk: they are no hole and cannot be
   * compressed. Rejects with a `DiskError`; then there is no ballast.
   */
  addBallast(bytes: number): Promise<void>;
  /** Deletes the ballast. Resolves when its space is free. */
  releaseBallast(): Promise<void>;
}

export interface SpaceSeen {
  /** What this process may still write. The space of the ballast does not count. */
  readonly freeBytes: number;
  /** The size of the whole file system; 0 when it does not tell. */
  readonly totalBytes: number;
  readonly ballastBytes: number;
}

/** From much free space to little; src/replication/maintenance/space-marks.ts says what the levels mean. */
export const spaceLevels = ['ample', 'low', 'reserve'] as const;
export type SpaceLevel = (typeof spaceLevels)[number];
