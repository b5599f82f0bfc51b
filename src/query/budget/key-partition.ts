/** Hash partitions of keys. A long query whose keys exceed its memory repeats its scan for each partition. */
import { mix32 } from '../../store/blocks/fingerprint.ts';

/** The keys whose hash is `index` modulo `count`. */
export interface KeyPartition {
  readonly index: number;
  readonly count: number;
}

export const allKeys: KeyPartition = { index: 0, count: 1 };

export const formatPartition = ({ index, count }: KeyPartition): string => `${index}/${count}`;

/** The hash is mixed again, so that the keys of a partition still spread over a table. */
export const isInPartition = (hash: number, { index, count }: KeyPartition): boolean =>
  (mix32(hash) >>> 1) % count === index;

/** Returns disjoint partitions that together have the keys of the given one. */
export const splitPartition = ({ index, count }: KeyPartition, parts: number): KeyPartition[] =>
  Array.from({ length: parts }, (_, part) => ({ index: index + part * count, count: count * parts }));
