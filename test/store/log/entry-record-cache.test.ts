import { expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { emptyLog } from '../../../src/raft/types.ts';
import { decodeEntry, encodeEntry, getEntryRecord, attachRecord } from '../../../src/store/log/entry.ts';
import { makeEntriesAfter, makeEntryAfter } from '../entry-fixtures.ts';

test('encodes an entry once and caches the record', () => {
  const entry = makeEntryAfter(emptyLog);
  const record = getEntryRecord(entry);
  expect(Buffer.from(record).toString('hex')).toBe(Buffer.from(encodeEntry(entry)).toString('hex'));
  expect(getEntryRecord(entry)).toBe(record);
});

test('reuses the record in which an entry was received', () => {
  const record = encodeEntry(makeEntryAfter(emptyLog));
  const entry = decodeEntry(record);
  attachRecord(entry, record);
  expect(getEntryRecord(entry)).toBe(record);
  // The cache is keyed by object identity, not by content.
  expect(getEntryRecord({ ...entry })).not.toBe(record);
});

test('keeps only the newest records within the size limit', () => {
  const payload = new Uint8Array(limits.recordsBytesMax / 4);
  const entries = makeEntriesAfter(emptyLog, [1, 1, 1, 1, 1]).map((entry) => ({ ...entry, payload }));
  const records = entries.map((entry) => getEntryRecord(entry));
  expect(getEntryRecord(entries.at(-1) as (typeof entries)[0])).toBe(records.at(-1));
  expect(getEntryRecord(entries[0] as (typeof entries)[0]) === records[0]).toBe(false);
});
