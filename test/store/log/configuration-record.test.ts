/** Encoding of configurations in entries and base records. */
import { describe, expect, test } from 'vitest';
import { asIndex, asReplicaId, type Configuration } from '../../../src/raft/types.ts';
import { decodeBaseRecord, encodeBaseRecord } from '../../../src/store/log/base-record.ts';
import { decodeConfiguration, encodeConfiguration } from '../../../src/store/log/configuration-record.ts';
import { CorruptionError, UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import { emptyLog } from '../../../src/raft/types.ts';

const [n1, n2, n3, n4] = ['n1#a', 'n2#b', 'n3#c', 'n4#d'].map(asReplicaId) as [never, never, never, never];
const joint: Configuration = {
  voters: [n1, n2, n4],
  outgoing: [n1, n2, n3],
  learners: [{ replica: asReplicaId('n5#e'), replaces: n1 }],
  addresses: { n4: 'h4:4319' } as Configuration['addresses'],
};

test('an entry holds a configuration and the index of the previous one', () => {
  expect(decodeConfiguration(encodeConfiguration(joint, asIndex(7)))).toEqual({
    configuration: joint,
    previous: 7,
    recovery: null,
  });
});

test('a recovery entry records the cluster and replica that it was recovered from', () => {
  const recovery = { clusterId: 'c1', replica: n2 };
  expect(decodeConfiguration(encodeConfiguration(joint, asIndex(7), recovery)).recovery).toEqual(recovery);
});

describe('rejects an invalid configuration', () => {
  const valid = { ...joint, previous: 7 };
  test.each([
    ['invalid JSON', '{'],
    ['not an object', '[]'],
    ['no previous index', JSON.stringify(joint)],
    ['no voters', JSON.stringify({ ...valid, voters: undefined })],
    ['a voter that is not a string', JSON.stringify({ ...valid, voters: [1] })],
    ['outgoing voters that are not an array', JSON.stringify({ ...valid, outgoing: 'n1' })],
    ['a learner without a replica ID', JSON.stringify({ ...valid, learners: [{ replaces: null }] })],
    ['a learner that replaces a number', JSON.stringify({ ...valid, learners: [{ replica: 'n5#e', replaces: 1 }] })],
    ['learners that are not an array', JSON.stringify({ ...valid, learners: {} })],
    ['an address that is not a string', JSON.stringify({ ...valid, addresses: { n4: 1 } })],
  ])('%s', (_, text) => {
    expect(() => decodeConfiguration(Buffer.from(text))).toThrow(CorruptionError);
  });
});

test('a base record holds the configuration, and a binary below its format level rejects it', () => {
  const base = { clusterId: 'c1', position: emptyLog, timeMs: 0, configurationIndex: emptyLog.index, formatLevel: 2 };
  const record = encodeBaseRecord({ ...base, configuration: joint });
  expect(decodeBaseRecord(record, 2)).toEqual({ ...base, configuration: joint });
  expect(() => decodeBaseRecord(record, 1)).toThrow(UnsupportedFormatError);
});
