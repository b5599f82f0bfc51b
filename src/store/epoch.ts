/**
 * Returns eight hex digits that identify a cluster in event IDs and archive file names. A restored cluster has a
 * different epoch.
 */
import { crc32 } from '../platform/digest.ts';

export const getClusterEpoch = (clusterId: string): string =>
  crc32(Buffer.from(clusterId)).toString(16).padStart(8, '0');
