/**
 * The indexer must keep the index consistent with the log through corruption, trims and snapshots. Rules are defined in
 * docs/protocol.md, and invariants in test/sim/invariants.ts.
 */
import { describe, expect, test } from 'vitest';
import { QuorateError } from '../../../src/common/errors.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, emptyLog, type Entry, type LogPosition } from '../../../src/raft/types.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { BlockLog, NotInLogError } from '../../../src/store/log/block-log.ts';
import { unlimited } from '../../../src/platform/semaphore.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { type Fingerprint, computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { TraceIndexer } from '../../../src/store/index/trace-indexer.ts';
import { isDeep } from '../../support/depth.ts';
import { encodeTestExport, makeTraceId } from '../export-fixtures.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeEntryAfter } from '../entry-fixtures.ts';

const fingerprintTrace = (number: number): Fingerprint => computeFingerprint(makeTraceId(number));

/** Builds entries of one span each. Entry n contains trace (n mod 3) + 1. */
function buildEntries(machine: SimulatedMachine, count: number): Entry[] {
  const entries: Entry[] = [];
  for (let i = 1; i <= count; i += 1) {
    const span = { trace: i % 3, resource: 'r', scope: 's', text: `${i}`, startNs: i, endNs: i };
    const request = encodeTestExport([{ ...span, trace: span.trace + 1 }]);
    const builder = new BlockBuilder({ codec: machine.platform.codec, bootId: 'ab'.repeat(16) });
    builder.add(request, walkExportSync(request, limits));
    const last = entries.at(-1);
    entries.push(
      makeEntryAfter(last === undefined ? emptyLog : getPosition(last), { payload: builder.seal(i, 0).payload }),
    );
  }
  return entries;
}

async function createIndexer(
  count: number,
): Promise<{ machine: SimulatedMachine; indexer: TraceIndexer; next: Entry }> {
  const machine = new SimulatedMachine(1);
  const { platform } = machine;
  const entries = buildEntries(machine, count + 1);
  const indexer = await machine.run(async () => {
    const log = await BlockLog.open({ kvStore: await platform.disk.openKeyValue('log') });
    await log.bootstrap({
      clusterId: 'c1',
      configuration: createVoterConfiguration([asReplicaId('n1#i1')]),
      formatLevel: 1,
    });
    log.stage({ sequence: 1, truncateFrom: null, entries });
    await log.flush();
    const opened = await TraceIndexer.open({
      platform,
      log,
      entries: log,
      logger: silentLogger,
      incarnation: 'i1',
      flushEntries: 8,
    });
    for (const entry of entries.slice(0, count)) {
      opened.apply(entry);
      await opened.maybeFlush();
    }
    return opened;
  });
  const next = entries[count];
  if (next === undefined) throw new Error(`entry ${count + 1} was not built`);
  return { machine, indexer, next };
}

/** Flips bits throughout the index, so that the next lookup detects corruption. */
function corruptIndex(machine: SimulatedMachine): void {
  for (let flips = 0; flips < 200; flips += 1) machine.disk.flipBit('index');
}

describe('corrupt index', () => {
  test('is rebuilt while new entries are applied, and then covers all of them', async () => {
    const { machine, indexer, next } = await createIndexer(30);
    corruptIndex(machine);
    await expect(machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({ code: 'not-ready' });
    indexer.apply(next);
    await machine.scheduler.run({ afterEvent: () => !indexer.isRebuilding });
    expect(await machine.wait(indexer.lookup(fingerprintTrace(1)))).toEqual([3, 6, 9, 12, 15, 18, 21, 24, 27, 30]);
    expect(await machine.wait(indexer.lookup(fingerprintTrace(2)))).toContain(next.index);
  });

  test('fails a search that spans the rebuild instead of returning partial results', async () => {
    const { machine, indexer } = await createIndexer(30);
    const [window] = indexer.getSearchableWindowsAfter(emptyLog.index);
    corruptIndex(machine);
    await expect(machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({ code: 'not-ready' });
    await machine.scheduler.run({ afterEvent: () => !indexer.isRebuilding });
    await expect(machine.wait(window?.summary(unlimited) ?? Promise.resolve(null))).rejects.toMatchObject({
      code: 'not-ready',
    });
    const summary = await machine.wait(
      indexer.getSearchableWindowsAfter(emptyLog.index)[0]?.summary(unlimited) ?? Promise.resolve(null),
    );
    expect(summary?.blocks.length).toBeGreaterThan(0);
  });

  test('does not reuse a summary that a search was reading during the rebuild', async () => {
    const { machine, indexer } = await createIndexer(30);
    const rebuilt = Promise.withResolvers<void>();
    const pendingSummary = indexer.getSearchableWindowsAfter(emptyLog.index)[0]?.summary(async (read) => {
      const record = await read();
      await rebuilt.promise;
      return record;
    });
    await machine.runEvents(50);
    corruptIndex(machine);
    await expect(machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({ code: 'not-ready' });
    await machine.scheduler.run({ afterEvent: () => !indexer.isRebuilding });
    rebuilt.resolve();
    await expect(machine.wait(pendingSummary ?? Promise.resolve(null))).rejects.toMatchObject({ code: 'not-ready' });
    const [window] = indexer.getSearchableWindowsAfter(emptyLog.index);
    const summary = await machine.wait(window?.summary(unlimited) ?? Promise.resolve(null));
    expect(summary?.blocks.map(({ index }) => index)).toEqual(
      Array.from({ length: window?.last ?? 0 }, (_, i) => i + 1),
    );
  });

  test('rejects lookups but keeps the node running if a full disk prevents the rebuild (rule A5)', async () => {
    const { machine, indexer, next } = await createIndexer(30);
    corruptIndex(machine);
    machine.disk.failWrites('index', 'full');
    await expect(machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({ code: 'not-ready' });
    await machine.scheduler.run({ untilMs: machine.scheduler.nowMs + 1_000 });
    indexer.apply(next);
    expect(indexer.isRebuilding).toBe(true);
    await expect(machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({ code: 'not-ready' });
    await machine.wait(indexer.close());
  });
});

describe('log base (invariant X11)', () => {
  /** An in-memory log with a movable base. It records the indexer's warnings and errors. */
  class TrimmedLog {
    readonly machine = new SimulatedMachine(1);
    readonly entries: Entry[];
    readonly messages: string[] = [];
    base: LogPosition = emptyLog;
    afterRead = async (): Promise<void> => undefined;
    /** Whether the base has yet to reach the disk. */
    isBaseStaged = false;
    /** A range of entries that this node never received. */
    missingRange: readonly [from: number, to: number] = [0, 0];

    constructor(count: number) {
      this.entries = buildEntries(this.machine, count);
    }

    positionAt(index: number): LogPosition {
      const entry = this.entries[index - 1];
      return entry === undefined ? emptyLog : getPosition(entry);
    }

    async open(): Promise<TraceIndexer> {
      const { machine } = this;
      const getBase = (): LogPosition => this.base;
      const isBaseStaged = (): boolean => this.isBaseStaged;
      const configuration = createVoterConfiguration([asReplicaId('n1#i1')]);
      const indexer = await machine.wait(
        TraceIndexer.open({
          platform: machine.platform,
          log: {
            get base() {
              return {
                clusterId: 'c1',
                position: getBase(),
                timeMs: 0,
                configuration,
                configurationIndex: emptyLog.index,
                formatLevel: 1,
              };
            },
            get durableBase() {
              return isBaseStaged() ? emptyLog.index : getBase().index;
            },
            positionAt: async (index) => (index < this.base.index ? null : this.positionAt(index)),
            getExpectedHash: async (index) => ({
              hash: this.positionAt(index).hash,
              sourceTerm: this.positionAt(index).term,
            }),
          },
          entries: {
            readRange: async (first, last) => {
              await machine.platform.executor.nextTurn();
              const [from, to] = this.missingRange;
              if (first <= this.base.index || (from <= first && first <= to))
                throw new NotInLogError(`entry ${first} is trimmed`);
              await this.afterRead();
              return this.entries.slice(first - 1, Math.min(last, first + 3));
            },
          },
          logger: {
            ...silentLogger,
            warn: (fields, message) => this.messages.push(`warn: ${message} ${JSON.stringify(fields)}`),
            error: (_fields, message) => this.messages.push(`error: ${message}`),
          },
          incarnation: 'i1',
          flushEntries: 4,
          windowBytes: 1,
          expiredWindows: 2,
        }),
      );
      return indexer;
    }

    apply(indexer: TraceIndexer, to: number): void {
      while (indexer.applied < to) {
        const entry = this.entries[indexer.applied];
        if (entry !== undefined) indexer.apply(entry);
      }
    }

    /** Looks up all three traces, and returns the matching log indexes above the base, in ascending order. */
    async lookUpAll(indexer: TraceIndexer): Promise<number[]> {
      const results = await this.machine.wait(
        Promise.all([1, 2, 3].map((trace) => indexer.lookup(fingerprintTrace(trace)))),
      );
      return results
        .flat()
        .filter((index) => index > this.base.index)
        .sort((a, b) => a - b);
    }

    listEntriesUpTo(to: number): number[] {
      return Array.from({ length: to - this.base.index }, (_, i) => this.base.index + i + 1);
    }

    async waitForRebuild(indexer: TraceIndexer): Promise<void> {
      await this.machine.scheduler.run({ afterEvent: () => !indexer.isRebuilding });
      expect(indexer.isRebuilding).toBe(false);
    }
  }

  test('an index that ends below the base after a crash restarts at the base, without a warning', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 12);
    await log.machine.wait(indexer.maybeFlush());
    log.base = log.positionAt(20);
    log.machine.crash('power');
    const reopened = await log.open();
    expect([reopened.applied, reopened.isRebuilding, log.messages]).toEqual([20, false, []]);
    log.apply(reopened, 30);
    expect(await log.lookUpAll(reopened)).toEqual(log.listEntriesUpTo(30));
  });

  test('the index is not flushed while the base is not durable, because a crash could undo the trim', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 12);
    await log.machine.wait(indexer.maybeFlush());
    log.apply(indexer, 30);
    log.base = log.positionAt(20);
    log.isBaseStaged = true;
    await log.machine.wait(indexer.maybeFlush());
    await log.machine.wait(indexer.close());
    log.machine.crash('process');
    log.base = emptyLog;
    log.isBaseStaged = false;
    expect((await log.open()).applied).toBe(12);
  });

  test('an index that was never flushed starts at the base', async () => {
    const log = new TrimmedLog(30);
    log.base = log.positionAt(20);
    const indexer = await log.open();
    expect([indexer.applied, log.messages]).toEqual([20, []]);
    log.apply(indexer, 30);
    expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(30));
  });

  test('rebuilds the index if the base moves back below windows that were dropped', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 30);
    await log.machine.wait(indexer.maybeFlush());
    log.base = log.positionAt(20);
    indexer.trimTo(log.base.index);
    await log.machine.wait(indexer.maybeFlush());
    expect(indexer.windows[0]?.first).toBe(19);
    log.machine.crash('power');
    // Corruption restored an older base record.
    log.base = log.positionAt(10);
    const reopened = await log.open();
    expect(log.messages).toEqual([
      expect.stringMatching(/^warn: rebuilding the index .*starts at entry 19, but the log starts at entry 11/),
    ]);
    log.apply(reopened, 30);
    expect(await log.lookUpAll(reopened)).toEqual(log.listEntriesUpTo(30));
  });

  test('a trim drops expired windows without a rebuild', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 30);
    log.base = log.positionAt(20);
    indexer.trimTo(log.base.index);
    await log.machine.wait(indexer.maybeFlush());
    expect(indexer.isRebuilding).toBe(false);
    expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(30));
    await log.machine.wait(indexer.maybeFlush());
    expect(indexer.windows[0]?.first).toBe(19);
    expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(30));
    await expect(indexer.digest(asIndex(5), asIndex(30))).rejects.toMatchObject({ code: 'not-ready' });
    expect((await log.machine.wait(indexer.digest(asIndex(20), asIndex(30)))).pairCount).toBe(10);
    expect(log.messages).toEqual([]);
  });

  test("a purge keeps the postings of expired entries, which locate other tenants' traces in the archive", async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 30);
    await log.machine.wait(indexer.maybeFlush());
    log.base = log.positionAt(20);
    indexer.trimTo(log.base.index);
    await log.machine.wait(indexer.maybeFlush());
    const before = await log.machine.wait(indexer.lookup(fingerprintTrace(2)));
    expect(before).toContain(19);
    await log.machine.wait(indexer.purgeTraces([asIndex(19)]));
    expect(await log.machine.wait(indexer.lookup(fingerprintTrace(2)))).toEqual(before);
  });

  test('a purge in progress skips a window dropped by a concurrent trim', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 30);
    await log.machine.wait(indexer.maybeFlush());
    const [reached, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    log.afterRead = () => {
      reached.resolve();
      return resumed.promise;
    };
    const purge = indexer.purgeTraces([1, 2].map(asIndex));
    await log.machine.wait(reached.promise);
    log.base = log.positionAt(28);
    indexer.trimTo(log.base.index);
    await log.machine.wait(indexer.maybeFlush());
    await log.machine.runEvents(1_000);
    expect(indexer.hasDeletedThrough(asIndex(2))).toBe(true);
    resumed.resolve();
    expect((await log.machine.wait(purge)).size).toBe(0);
    expect(log.messages).toEqual([]);
  });

  test.each(['nothing', 'a flush', 'a lookup', 'a rebuild', 'a rebuild with pending entries'])(
    'installing a base beyond the applied index during %s rejects lookups until the index has caught up',
    async (activity) => {
      for (let events = 0; events < 40; events += 3) {
        const log = new TrimmedLog(40);
        const indexer = await log.open();
        log.apply(indexer, 12);
        if (activity === 'a flush') void indexer.maybeFlush();
        const lookup =
          activity === 'a lookup' ? indexer.lookup(fingerprintTrace(1)).catch((error: unknown) => error) : null;
        if (activity.startsWith('a rebuild')) {
          await log.machine.wait(indexer.maybeFlush());
          corruptIndex(log.machine);
          await expect(log.machine.wait(indexer.lookup(fingerprintTrace(1)))).rejects.toMatchObject({
            code: 'not-ready',
          });
          if (activity.endsWith('pending entries')) log.apply(indexer, 15);
        }
        const messageCount = log.messages.length;
        await log.machine.runEvents(events);
        log.base = log.positionAt(25);
        indexer.installBase(log.base);
        expect([indexer.isRebuilding, indexer.applied, indexer.windows]).toEqual([true, 25, []]);
        await expect(indexer.lookup(fingerprintTrace(2))).rejects.toMatchObject({ code: 'not-ready' });
        await expect(indexer.digest(asIndex(25), asIndex(25))).rejects.toMatchObject({ code: 'not-ready' });
        log.apply(indexer, 33);
        if (lookup !== null) {
          const result = await log.machine.wait(lookup);
          expect(Array.isArray(result) || (result instanceof QuorateError && result.code === 'not-ready')).toBe(true);
        }
        await log.waitForRebuild(indexer);
        expect(log.messages.slice(messageCount)).toEqual([]);
        expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(33));
        log.apply(indexer, 40);
        expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(40));
        await log.machine.wait(indexer.close());
        const reopened = await log.open();
        expect([reopened.applied, await log.lookUpAll(reopened)]).toEqual([40, log.listEntriesUpTo(40)]);
      }
    },
  );

  test('rebuilds from a newly installed base even if the log still reports the old one', async () => {
    const log = new TrimmedLog(40);
    const indexer = await log.open();
    log.apply(indexer, 12);
    log.missingRange = [13, 25];
    indexer.installBase(log.positionAt(25));
    await log.waitForRebuild(indexer);
    expect(log.messages).toEqual([]);
    log.base = log.positionAt(25);
    log.apply(indexer, 33);
    expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(33));
  });

  test('treats a base at or below the applied index as a trim', async () => {
    const log = new TrimmedLog(30);
    const indexer = await log.open();
    log.apply(indexer, 30);
    log.base = log.positionAt(20);
    indexer.installBase(log.base);
    expect([indexer.isRebuilding, indexer.applied]).toEqual([false, 30]);
    expect(await log.lookUpAll(indexer)).toEqual(log.listEntriesUpTo(30));
  });

  test('a digest that overlaps a base installation succeeds or fails without causing another rebuild', async () => {
    for (let events = 0; events < 80; events += isDeep ? 1 : 7) {
      const log = new TrimmedLog(30);
      const indexer = await log.open();
      log.apply(indexer, 20);
      await log.machine.wait(indexer.maybeFlush());
      const digest = indexer.digest(asIndex(0), asIndex(20)).then(
        ({ pairCount }) => pairCount,
        (error: unknown) => (error instanceof QuorateError ? error.code : error),
      );
      await log.machine.runEvents(events);
      log.base = log.positionAt(25);
      indexer.installBase(log.base);
      expect([20, 'not-ready']).toContain(await log.machine.wait(digest));
      await log.waitForRebuild(indexer);
      expect(log.messages).toEqual([]);
    }
  });
});
