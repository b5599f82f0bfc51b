/** A span's key is a hash of its trace ID and span ID. Keys must not collide even if the IDs are counters. */
import { expect, test } from 'vitest';
import { computeSpanKey } from '../../../src/query/spans/block-spans.ts';

test.each([
  ['the start of the trace ID', [0]],
  ['the end of the trace ID', [14]],
  ['the start of the span ID', [16]],
  ['the start of both IDs', [0, 16]],
  ['the end of both IDs', [14, 22]],
])('spans that differ only at %s have different keys', (_, offsets) => {
  // A 16-byte trace ID, followed by an 8-byte span ID.
  const ids = Buffer.alloc(24, 1);
  const keys = new Set<number>();
  for (let counter = 0; counter < 2_000; counter += 1) {
    for (const offset of offsets) ids.writeUInt16LE(counter, offset);
    keys.add(computeSpanKey(ids, 0, 16));
  }
  expect(keys.size).toBe(2_000);
});
