/**
 * Abstracts the data directory's disk space and its ballast file. The ballast is deleted when the disk is full, so that
 * the node can still open its data, vote, trim its log and leave the cluster (rule A5 in docs/protocol.md).
 */
export interface DiskSpace {
  /** Returns the current usage. Rejects with a `DiskError`. */
  getUsage(): Promise<DiskUsage>;
  /**
   * Extends the ballast by `bytes` of incompressible, non-sparse data. On failure, removes the ballast and rejects with
   * a `DiskError`.
   */
  addBallast(bytes: number): Promise<void>;
  /** Deletes the ballast. Resolves once its space is free. */
  releaseBallast(): Promise<void>;
}

export interface DiskUsage {
  /** The space available to this process, excluding the ballast. */
  readonly freeBytes: number;
  /** The size of the file system, or 0 if it does not report one. */
  readonly totalBytes: number;
  readonly ballastBytes: number;
}

/**
 * Ordered from most to least free space. At `low`, a node rejects exports. At `reserve`, it also stores no blocks from
 * other nodes. The thresholds are in src/replication/maintenance/disk-watermarks.ts.
 */
export const spaceLevels = ['ample', 'low', 'reserve'] as const;
export type SpaceLevel = (typeof spaceLevels)[number];
