/** Truncated and repaired entries must leave no bytes on disk. These tests search the files of a real LevelDB. */
import { expect, test } from 'vitest';
import { silentLogger } from '../../../src/common/logger.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asNodeId, asReplicaId, type Entry, emptyLog } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { encodeEntry, getPosition, withPurgedPayload } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { LogReader } from '../../../src/store/log/log-reader.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { findStoredKeywords } from '../../support/stored-bytes.ts';
import { makeEntriesAfter } from '../entry-fixtures.ts';

const [secret, retained] = ['Ada-Lovelace-4711', 'Charles-Babbage-12'];

test('compaction removes truncated entries from all files', async () => {
  const dataDir = createTestDirectory('truncated');
  const open = async (): Promise<BlockLog> => {
    const { disk } = await openRealPlatform({ dataDir });
    return BlockLog.open({ kvStore: await disk.openKeyValue('log') });
  };
  let log = await open();
  await log.bootstrap({
    clusterId: 'c1',
    configuration: createVoterConfiguration([asReplicaId('n1#a')]),
    formatLevel: 1,
  });
  const first = makeEntriesAfter(emptyLog, [1, 1], retained);
  const last = getPosition(first[1] as Entry);
  log.stage({ sequence: 1, truncateFrom: null, entries: [...first, ...makeEntriesAfter(last, [1, 1, 1], secret)] });
  await log.flush();
  log.stage({ sequence: 2, truncateFrom: asIndex(3), entries: makeEntriesAfter(last, [2]) });
  await log.flush();
  await log.close();
  expect(await findStoredKeywords(dataDir, [secret, retained])).toEqual([secret, retained]);

  log = await open();
  expect(log.compactor.hasReplacedEntries).toBe(true);
  await log.compactor.compactReplacedEntries();
  expect(log.compactor.hasReplacedEntries).toBe(false);
  expect(await findStoredKeywords(dataDir, [secret, retained], { openDatabases: false })).toEqual([retained]);
  expect((await log.readRange(asIndex(1), asIndex(3), 1e6)).map(({ term }) => term)).toEqual([1, 1, 2]);
  await log.close();
});

// A purge cannot be relied on here: this node may never have indexed the deleted trace in the corrupt block.
test('compaction removes a corrupt entry that was repaired with a purged copy', async () => {
  const dataDir = createTestDirectory('repaired');
  const { disk, clock } = await openRealPlatform({ dataDir });
  const kvStore = await disk.openKeyValue('log');
  const log = await BlockLog.open({ kvStore, maxCacheBytes: 0 });
  await log.bootstrap({
    clusterId: 'c1',
    configuration: createVoterConfiguration([asReplicaId('n1#a')]),
    formatLevel: 1,
  });
  const [entry] = makeEntriesAfter(emptyLog, [1], secret) as [Entry];
  log.stage({
    sequence: 1,
    truncateFrom: null,
    entries: [entry, ...makeEntriesAfter(getPosition(entry), [1], retained)],
  });
  await log.flush();
  const corruptRecord = encodeEntry(entry).fill(0, 0, 4);
  await kvStore.batch([{ type: 'put', key: entryKey(entry.index), value: corruptRecord }], { sync: true });

  const copy = withPurgedPayload(entry, Buffer.from('nothing'), asIndex(9));
  const reader: LogReader = new LogReader({
    ...{ log, clock, logger: silentLogger, peers: () => [asNodeId('n2')] },
    sendFetch: (peer) => {
      setImmediate(() => reader.handleFetchResponse(peer, copy));
      return true;
    },
    fatal: (error) => expect.unreachable(error.message),
  });
  reader.setRaftState({ committed: () => asIndex(2), termAt: () => entry.term });
  expect((await reader.read(entry.index)).rewritten).toEqual(copy.rewritten);
  await log.compactor.compactReplacedEntries();
  reader.close();
  await log.close();
  expect(await findStoredKeywords(dataDir, [secret, retained])).toEqual([retained]);
});
