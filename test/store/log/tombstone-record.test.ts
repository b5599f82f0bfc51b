/** The payload of a tombstone entry, which lists deleted traces. Its entry kind is `erase`. */
import { expect, test } from 'vitest';
import { asHash, asIndex } from '../../../src/raft/types.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import {
  decodeTombstoneRecord,
  encodeTombstoneRecord,
  type TombstoneRecord,
} from '../../../src/store/log/tombstone-record.ts';

const record: TombstoneRecord = {
  previous: { index: asIndex(7), hash: asHash('ab'.repeat(16)) },
  deletion: 17,
  isLast: true,
  ticket: 'DSR-812',
  by: null,
  atMs: 1_766_500_000_000,
  spans: 4_870,
  traceIds: new Uint8Array(48).map((_, i) => i),
};

test('round-trips, using 16 bytes per trace', () => {
  const payload = encodeTombstoneRecord(record);
  expect(decodeTombstoneRecord(payload)).toEqual(record);
  expect(payload.length - encodeTombstoneRecord({ ...record, traceIds: new Uint8Array(0) }).length).toBe(48);
});

test('reports a payload that is truncated inside its fields or a trace ID as corrupt', () => {
  const payload = encodeTombstoneRecord(record);
  for (let length = 0; length < payload.length; length += 1) {
    if ((payload.length - length) % 16 === 0 && length >= payload.length - 48) continue;
    expect(() => decodeTombstoneRecord(payload.subarray(0, length)), `${length} bytes`).toThrow(CorruptionError);
  }
});
