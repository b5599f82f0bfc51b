/** Leaves out the spans of a block that started at another time. */
import type { StoredSpan } from './block-spans.ts';
import type { TimeSpan } from '../filter/trace-check.ts';

export const anyTime: TimeSpan = { fromNs: 0n, toNs: (1n << 64n) - 1n };

/** Calls `take` only for spans that start in this time. */
export const startingIn =
  ({ fromNs, toNs }: TimeSpan, take: (span: StoredSpan) => void) =>
  (span: StoredSpan): void => {
    const { startNs } = span.fields;
    if (startNs >= fromNs && startNs <= toNs) take(span);
  };
