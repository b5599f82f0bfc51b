/**
 * Repair of corrupt log entries. The fixture records fetch requests, and each test plays the peers that respond. A
 * resurrected entry is one that was replaced, but reappears because the disk lost the replacement. Rules are defined in
 * docs/protocol.md.
 */
import { describe, expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import {
  asIndex,
  asNodeId,
  asReplicaId,
  asTerm,
  type Entry,
  type LogIndex,
  type EntryRef,
  type NodeId,
  type Term,
} from '../../../src/raft/types.ts';
import { LogReader } from '../../../src/store/log/log-reader.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import type { Limiter } from '../../../src/platform/semaphore.ts';
import { DiskReadSemaphore } from '../../../src/store/log/disk-read-semaphore.ts';
import { encodeEntry, sealEntry } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeChain, makeEntriesAfter } from '../entry-fixtures.ts';

const [n2, n3] = [asNodeId('n2'), asNodeId('n3')];

class Fixture {
  readonly machine = new SimulatedMachine(1);
  readonly entries: readonly Entry[];
  /** The fetches sent, as `PEER INDEX at N`, where N counts the retry intervals since the log was opened. */
  readonly fetches: string[] = [];
  readonly log: string[] = [];
  onLog: (line: string) => void = () => undefined;
  readonly connected = new Set<NodeId>([n2, n3]);
  failure: Error | null = null;
  committed = asIndex(12);
  termAt: (index: LogIndex) => Term | undefined = () => asTerm(1);
  lastFetch: EntryRef | null = null;
  #reader: LogReader | null = null;
  #startMs = 0;

  constructor(entries: readonly Entry[] = makeChain(12)) {
    this.entries = entries;
  }

  async open(): Promise<void> {
    const { machine } = this;
    const log = await machine.run(async () => {
      const kvStore = await machine.platform.disk.openKeyValue('log');
      const written = await BlockLog.open({ kvStore });
      await written.bootstrap({
        clusterId: 'c1',
        configuration: createVoterConfiguration([asReplicaId('n1#a')]),
        formatLevel: 1,
      });
      written.stage({ sequence: 1, truncateFrom: null, entries: this.entries });
      await written.flush();
      return BlockLog.open({ kvStore, maxCacheBytes: 0 });
    });
    const record = (level: string) => (_: object, message: string) => {
      this.log.push(`${level}: ${message}`);
      this.onLog(`${level}: ${message}`);
    };
    this.#reader = new LogReader({
      log,
      clock: machine.platform.clock,
      logger: { debug: record('debug'), info: record('info'), warn: record('warn'), error: record('error') },
      peers: () => [n2, n3],
      sendFetch: (peer, ref) => {
        if (!this.connected.has(peer)) return false;
        const retryIntervals = Math.round((machine.scheduler.nowMs - this.#startMs) / limits.repairRetryMs);
        this.fetches.push(`${peer} ${ref.index} at ${retryIntervals}`);
        this.lastFetch = ref;
        return true;
      },
      fatal: (error) => (this.failure = error),
    });
    this.#reader.setRaftState({ committed: () => this.committed, termAt: (index) => this.termAt(index) });
    this.#startMs = machine.scheduler.nowMs;
  }

  get reader(): LogReader {
    if (this.#reader === null) throw new Error('not opened');
    return this.#reader;
  }

  entry(index: number): Entry {
    const entry = this.entries[index - 1];
    if (entry === undefined) throw new Error(`there is no entry ${index}`);
    return entry;
  }

  corrupt(...indexes: readonly number[]): void {
    for (const index of indexes) this.machine.disk.flipBit('log', { gte: entryKey(index), lt: entryKey(index + 1) });
  }

  put(entry: Entry): void {
    this.machine.disk
      .keyValue('log')
      .apply([{ key: toByteKey(entryKey(entry.index)), value: encodeEntry(entry) }], true);
  }

  async runFor(durationMs: number): Promise<void> {
    const { scheduler } = this.machine;
    await scheduler.run({ untilMs: scheduler.nowMs + durationMs });
  }

  /** Starts a read. `outcome` is null until the read settles. */
  read(index: number, timeoutMs = Infinity, reads?: Limiter): { outcome: Entry | Error | null } {
    const pendingRead: { outcome: Entry | Error | null } = { outcome: null };
    this.reader.read(asIndex(index), this.machine.platform.clock.monotonicMs() + timeoutMs, reads).then(
      (entry) => (pendingRead.outcome = entry),
      (error: unknown) => (pendingRead.outcome = error instanceof Error ? error : new Error(String(error))),
    );
    return pendingRead;
  }
}

async function openFixture(entries?: readonly Entry[]): Promise<Fixture> {
  const fixture = new Fixture(entries);
  await fixture.open();
  return fixture;
}

const settleMs = 20;

describe('fetching a corrupt entry', () => {
  test('if the next entry is corrupt, a rewrite fails, triggers its repair, and succeeds on retry', async () => {
    const fixture = await openFixture();
    const rewrite = (): Promise<unknown> =>
      fixture.machine.wait(fixture.reader.rewrite(fixture.entry(5)).catch((error: unknown) => error));
    fixture.corrupt(6);
    expect(await rewrite()).toMatchObject({ index: 6 });
    await fixture.runFor(settleMs);
    expect(fixture.lastFetch?.index).toBe(6);
    fixture.reader.handleFetchResponse(n2, fixture.entry(6));
    expect(await rewrite()).toBe(true);
  });

  test('tries the peers round-robin until a copy arrives, and then resumes all waiting reads', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const pendingReads = [fixture.read(5), fixture.read(5)];
    await fixture.runFor(2 * limits.repairRetryMs + settleMs);
    expect(fixture.fetches).toEqual(['n3 5 at 0', 'n2 5 at 1', 'n3 5 at 2']);
    expect([fixture.reader.corruptCount, fixture.reader.repairedCount]).toEqual([1, 0]);
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    // The response is duplicated.
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.runFor(settleMs);
    fixture.reader.handleFetchResponse(n3, fixture.entry(5));
    await fixture.runFor(10 * limits.repairRetryMs);
    expect(pendingReads.map(({ outcome }) => outcome)).toMatchObject([
      { hash: fixture.entry(5).hash },
      { hash: fixture.entry(5).hash },
    ]);
    expect([fixture.reader.corruptCount, fixture.reader.repairedCount, fixture.fetches.length]).toEqual([0, 1, 3]);
    expect(fixture.log).toEqual([
      'warn: found a corrupt log entry; repairing it from another node',
      'info: repaired a corrupt log entry',
    ]);
  });

  test('a read that waits for a repair releases its disk read permit', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const reads = new DiskReadSemaphore(fixture.machine.platform.clock, 1).createLimiter(Infinity);
    const [corruptRead, intactRead] = [fixture.read(5, Infinity, reads), fixture.read(7, Infinity, reads)];
    await fixture.runFor(settleMs);
    expect([corruptRead.outcome, intactRead.outcome]).toMatchObject([null, { hash: fixture.entry(7).hash }]);
    fixture.reader.handleFetchResponse(n3, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(corruptRead.outcome).toMatchObject({ hash: fixture.entry(5).hash });
  });

  test('tries the next peer immediately after a miss, and waits for the retry interval once all have missed', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.read(5);
    await fixture.runFor(settleMs);
    const reportMiss = (peer: NodeId): void =>
      fixture.reader.handleFetchMiss(peer, { index: asIndex(5), hash: fixture.entry(5).hash });
    // Ignore misses from a different peer, or for a different hash or index.
    reportMiss(n2);
    fixture.reader.handleFetchMiss(n3, { index: asIndex(5), hash: fixture.entry(6).hash });
    fixture.reader.handleFetchMiss(n3, { index: asIndex(6), hash: fixture.entry(5).hash });
    await fixture.runFor(settleMs);
    expect(fixture.fetches).toEqual(['n3 5 at 0']);
    reportMiss(n3);
    reportMiss(n3);
    await fixture.runFor(settleMs);
    expect(fixture.fetches).toEqual(['n3 5 at 0', 'n2 5 at 0']);
    reportMiss(n2);
    await fixture.runFor(settleMs);
    expect(fixture.fetches.length).toBe(2);
    await fixture.runFor(limits.repairRetryMs);
    expect(fixture.fetches).toEqual(['n3 5 at 0', 'n2 5 at 0', 'n3 5 at 1']);
  });

  test('repairs a resurrected entry of another term, and never returns it', async () => {
    const fixture = await openFixture();
    const { hash: _, ...replaced } = { ...fixture.entry(5), term: asTerm(fixture.entry(5).term + 1) };
    fixture.put(sealEntry(replaced));
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    expect([pendingRead.outcome, fixture.fetches]).toEqual([null, ['n3 5 at 0']]);
    fixture.reader.handleFetchResponse(n3, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(pendingRead.outcome).toMatchObject({ hash: fixture.entry(5).hash });
  });

  test('skips disconnected peers until they reconnect', async () => {
    const fixture = await openFixture();
    fixture.connected.clear();
    fixture.corrupt(5);
    fixture.read(5);
    await fixture.runFor(3 * limits.repairRetryMs + settleMs);
    expect(fixture.fetches).toEqual([]);
    fixture.connected.add(n2);
    await fixture.runFor(2 * limits.repairRetryMs);
    expect(fixture.fetches).toEqual(['n2 5 at 4', 'n2 5 at 5']);
  });

  test.each([0, 1, 2, 3, 4, 5, 6, 7, 8])(
    'fetches an entry found corrupt %i microtasks after the previous repair',
    async (microtasks) => {
      const fixture = await openFixture();
      fixture.corrupt(5, 9);
      fixture.read(5);
      await fixture.runFor(settleMs);
      const reportLater = (remaining: number): void => {
        if (remaining === 0) fixture.reader.reportCorruption(asIndex(9), 'checksum mismatch');
        else queueMicrotask(() => reportLater(remaining - 1));
      };
      fixture.onLog = (line) => {
        if (line.startsWith('info')) queueMicrotask(() => reportLater(microtasks));
      };
      fixture.reader.handleFetchResponse(n3, fixture.entry(5));
      await fixture.runFor(settleMs);
      expect(fixture.fetches.at(-1)).toBe('n3 9 at 0');
    },
  );

  test('logs one error and keeps retrying if no peer has the entry', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.read(5);
    await fixture.runFor(40 * limits.repairRetryMs);
    expect(fixture.fetches.length).toBeGreaterThan(35);
    expect(fixture.log.filter((line) => line.startsWith('error'))).toEqual([
      expect.stringContaining('no peer has provided an intact copy'),
    ]);
    expect(fixture.reader.corruptCount).toBe(1);
  });

  test('limits concurrent repairs, and starts the next when one finishes', async () => {
    const fixture = await openFixture();
    const corruptIndexes = [1, 3, 5, 7, 9, 11];
    fixture.corrupt(...corruptIndexes);
    const pendingReads = corruptIndexes.map((index) => fixture.read(index));
    await fixture.runFor(settleMs);
    expect(fixture.fetches.length).toBe(limits.concurrentRepairsMax);
    fixture.reader.handleFetchResponse(n2, fixture.entry(3));
    await fixture.runFor(settleMs);
    expect(fixture.fetches.slice(limits.concurrentRepairsMax)).toEqual([
      expect.stringMatching(/^n[23] (?!3)\d+ at 0$/),
    ]);
    for (let round = 0; round < 3; round += 1) {
      for (const index of corruptIndexes) fixture.reader.handleFetchResponse(n2, fixture.entry(index));
      await fixture.runFor(settleMs);
    }
    expect(pendingReads.every(({ outcome }) => outcome !== null && 'hash' in outcome)).toBe(true);
    expect(fixture.reader.repairedCount).toBe(6);
  });

  test("repairs adjacent entries from the highest down, because each holds its predecessor's hash", async () => {
    const fixture = await openFixture();
    fixture.corrupt(4, 5, 6);
    const pendingRead = fixture.read(4);
    await fixture.runFor(settleMs);
    expect(fixture.fetches).toEqual(['n2 6 at 0']);
    for (const index of [6, 5, 4]) {
      fixture.reader.handleFetchResponse(n2, fixture.entry(index));
      await fixture.runFor(settleMs);
    }
    expect(fixture.fetches).toEqual(['n2 6 at 0', 'n3 5 at 0', 'n2 4 at 0']);
    expect(pendingRead.outcome).toMatchObject({ hash: fixture.entry(4).hash });
  });

  test('repairs the successor first if it became corrupt during the fetch', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    fixture.corrupt(6);
    fixture.reader.handleFetchResponse(n3, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect([fixture.failure, fixture.reader.corruptCount, pendingRead.outcome]).toEqual([null, 2, null]);
    fixture.reader.handleFetchResponse(n3, fixture.entry(6));
    await fixture.runFor(settleMs);
    fixture.reader.handleFetchResponse(n3, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(fixture.fetches.map((line) => line.split(' ')[1])).toEqual(['5', '6', '5']);
    expect([pendingRead.outcome, fixture.reader.repairedCount]).toMatchObject([{ hash: fixture.entry(5).hash }, 2]);
  });

  test('fails the read of an uncommitted entry without fetching it, because it may be replaced', async () => {
    const fixture = await openFixture();
    fixture.committed = asIndex(4);
    fixture.corrupt(5);
    const pendingRead = fixture.read(5);
    await fixture.runFor(limits.repairRetryMs);
    expect(pendingRead.outcome).toMatchObject({ name: 'CorruptionError', index: 5 });
    expect([fixture.fetches, fixture.reader.corruptCount]).toEqual([[], 0]);
  });

  test('stops fetching an entry that is intact when it is reread', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.corrupt(6);
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    expect(fixture.fetches).toEqual(['n2 6 at 0']);
    fixture.put(fixture.entry(5));
    fixture.put(fixture.entry(6));
    await fixture.runFor(2 * limits.repairRetryMs);
    expect(pendingRead.outcome).toMatchObject({ hash: fixture.entry(5).hash });
    expect([fixture.fetches.length, fixture.reader.corruptCount, fixture.reader.repairedCount]).toEqual([1, 0, 0]);
  });
});

describe('validating a copy', () => {
  test('ignores a copy that was not requested, or has the wrong index, hash or payload', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    fixture.read(5);
    await fixture.runFor(settleMs);
    const before = fixture.machine.disk.entries('log');
    const [foreign] = makeEntriesAfter(fixture.entry(4), [1], 'another ') as [Entry];
    const invalidCopies: readonly Entry[] = [
      foreign,
      { ...foreign, hash: fixture.entry(5).hash },
      { ...fixture.entry(5), payload: foreign.payload },
      fixture.entry(6),
    ];
    for (const entry of invalidCopies) fixture.reader.handleFetchResponse(n2, entry);
    await fixture.runFor(settleMs);
    expect(fixture.machine.disk.entries('log')).toEqual(before);
    expect([fixture.reader.corruptCount, fixture.failure]).toEqual([1, null]);
  });

  test("rejects a copy whose term differs from the Raft core's", async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.read(5);
    await fixture.runFor(settleMs);
    fixture.termAt = () => asTerm(2);
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect([fixture.reader.corruptCount, fixture.reader.repairedCount]).toEqual([1, 0]);
    expect(fixture.log.at(-1)).toBe('warn: peer sent an invalid copy of a corrupt log entry; will retry');
  });

  test('does not trust the hash in a resurrected successor, and repairs that entry first', async () => {
    // Entries 5 and 6 were replaced in term 2. The disk then resurrected the old entry 6 and corrupted entry 5.
    const common = makeChain(4);
    const current = makeEntriesAfter(common[3] as Entry, [2, 2, 2]);
    const fixture = await openFixture([...common, ...current]);
    fixture.termAt = (index) => asTerm(index < 5 ? 1 : 2);
    fixture.committed = asIndex(7);
    const [, replaced] = makeEntriesAfter(common[3] as Entry, [1, 1]) as [Entry, Entry];
    fixture.put(replaced);
    fixture.corrupt(5);
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    expect(fixture.fetches).toEqual(['n2 6 at 0']);
    expect(fixture.lastFetch?.hash).toBe(current[1]?.hash);
    fixture.reader.handleFetchResponse(n2, fixture.entry(6));
    await fixture.runFor(settleMs);
    expect(fixture.lastFetch).toEqual({ index: 5, hash: current[0]?.hash });
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(pendingRead.outcome).toMatchObject({ hash: current[0]?.hash });
  });
});

describe('a waiting read', () => {
  test('fails at its deadline while the repair continues', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const [short, long] = [fixture.read(5, 700), fixture.read(5)];
    await fixture.runFor(699);
    expect(short.outcome).toBeNull();
    await fixture.runFor(settleMs);
    expect(short.outcome).toMatchObject({
      code: 'unavailable',
      message: 'log entry 5 is corrupt on this node and is being repaired: retry later or try another node',
    });
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(long.outcome).toMatchObject({ hash: fixture.entry(5).hash });
    expect(fixture.reader.getRepairError(asIndex(5))).toBeNull();
  });

  test('fails when the reader closes, and no further fetch is sent', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    fixture.reader.close();
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.machine.wait(fixture.reader.waitUntilIdle());
    await fixture.runFor(5 * limits.repairRetryMs);
    expect(pendingRead.outcome).toMatchObject({ message: 'the log is closed' });
    expect([fixture.fetches.length, fixture.reader.repairedCount, fixture.machine.scheduler.pendingCount]).toEqual([
      1, 0, 0,
    ]);
  });

  test('fails when the reader closes while the entry is still being read from disk', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    fixture.read(5);
    await fixture.runFor(settleMs);
    const pendingRead = fixture.read(5);
    fixture.reader.close();
    await fixture.runFor(settleMs);
    expect(pendingRead.outcome).toMatchObject({ message: 'the log is closed' });
  });

  test('fails when the repair cannot be written, which stops the node (rule A5)', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    const pendingRead = fixture.read(5);
    await fixture.runFor(settleMs);
    fixture.machine.disk.failWrites('log', 'io');
    fixture.reader.handleFetchResponse(n2, fixture.entry(5));
    await fixture.runFor(settleMs);
    expect(fixture.failure?.message).toContain('failed to write the log');
    expect(pendingRead.outcome).toMatchObject({ message: 'the log is closed' });
  });
});

describe('serving a fetch', () => {
  const serveFetch = (fixture: Fixture, index: number, hash = fixture.entry(1).hash): Promise<Entry | null> =>
    fixture.machine.wait(fixture.reader.handleFetch({ index: asIndex(index), hash }));

  test('returns only the entry with the requested hash, even if it is uncommitted', async () => {
    const fixture = await openFixture();
    fixture.committed = asIndex(4);
    expect(await serveFetch(fixture, 5, fixture.entry(5).hash)).toMatchObject({ hash: fixture.entry(5).hash });
    expect(await serveFetch(fixture, 5, fixture.entry(4).hash)).toBeNull();
  });

  test('returns null for an entry that is out of range or corrupt, and starts repairing the corrupt one', async () => {
    const fixture = await openFixture();
    fixture.corrupt(5);
    expect(await serveFetch(fixture, 0)).toBeNull();
    expect(await serveFetch(fixture, 13)).toBeNull();
    expect(await serveFetch(fixture, 5, fixture.entry(5).hash)).toBeNull();
    expect(fixture.reader.corruptCount).toBe(1);
    fixture.reader.close();
    expect(await serveFetch(fixture, 6, fixture.entry(6).hash)).not.toBeNull();
  });

  test('returns null on a node without a log, and does not stop the node', async () => {
    const fixture = await openFixture();
    fixture.machine.crash('process');
    fixture.machine.disk.wipe();
    const { disk } = fixture.machine.platform;
    const log = await fixture.machine.run(async () => BlockLog.open({ kvStore: await disk.openKeyValue('log') }));
    const reader = new LogReader({
      log,
      clock: fixture.machine.platform.clock,
      logger: silentLogger,
      peers: () => [],
      sendFetch: () => false,
      fatal: (error) => (fixture.failure = error),
    });
    expect(await reader.handleFetch({ index: asIndex(5), hash: fixture.entry(5).hash })).toBeNull();
    expect(fixture.failure).toBeNull();
  });

  test('returns null for requests beyond the concurrency limit', async () => {
    const fixture = await openFixture();
    const ref = { index: asIndex(5), hash: fixture.entry(5).hash };
    const pending = Array.from({ length: limits.concurrentRepairsMax + 2 }, () => fixture.reader.handleFetch(ref));
    const responses = await fixture.machine.wait(Promise.all(pending));
    expect(responses.filter((entry) => entry !== null)).toHaveLength(limits.concurrentRepairsMax);
  });
});
