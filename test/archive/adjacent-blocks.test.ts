/**
 * The writer of an archive file also reads the blocks just before and after the file's range, because their spans can
 * change how long a trace is kept. Every writer must read the same adjacent blocks, however far the log has been
 * trimmed (rule J1 in docs/protocol.md). Keeping those blocks must not delay expiry indefinitely.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { readAdjacentBlocks } from '../../src/archive/adjacent-blocks.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, emptyLog, type Entry, type LogBase, type LogIndex } from '../../src/raft/types.ts';
import { NotInLogError } from '../../src/store/log/block-log.ts';
import { getPosition, getEntryStats } from '../../src/store/log/entry.ts';
import type { WindowInfo } from '../../src/store/index/window-list.ts';
import { RetentionEnforcer } from '../../src/replication/maintenance/retention.ts';
import { makeEntryAfter } from '../store/entry-fixtures.ts';

const marginMs = 2_000;
const settings = { everyMs: 5_000, keep: [{ service: '*', days: 1 }] };

/** Creates entries separated by the given gaps, in milliseconds. A negative gap produces an entry without spans. */
function createLog(gaps: readonly number[]): Entry[] {
  const log: Entry[] = [];
  for (const gap of gaps) {
    const previous = log.at(-1);
    const timeMs = (previous?.timeMs ?? 1_000) + Math.abs(gap);
    const payload = new Uint8Array(gap < 0 ? 0 : 10);
    log.push(makeEntryAfter(previous === undefined ? emptyLog : getPosition(previous), { timeMs, payload }));
  }
  return log;
}

/** A leader whose retention period has elapsed for every entry, with an archive writer on the same node. */
class FakeLeader {
  readonly log: readonly Entry[];
  readonly windowEntries: number;
  applied = emptyLog.index;
  archivedTo = emptyLog.index;
  base: LogBase = {
    position: emptyLog,
    timeMs: 0,
    configuration: createVoterConfiguration([]),
    configurationIndex: emptyLog.index,
    formatLevel: 1,
  };

  constructor(log: readonly Entry[], windowEntries: number) {
    this.log = log;
    this.windowEntries = windowEntries;
  }

  get windows(): WindowInfo[] {
    const applied = this.log.slice(0, this.applied);
    return applied.flatMap((entry, offset) => {
      const isEnd = entry.index % this.windowEntries === 0 || offset === applied.length - 1;
      const first = asIndex(Math.floor(offset / this.windowEntries) * this.windowEntries + 1);
      return isEnd ? [{ first, last: entry.index, ...getEntryStats(entry) }] : [];
    });
  }

  readonly read = async (first: LogIndex, last: LogIndex): Promise<Entry[]> => {
    if (first <= this.base.position.index) throw new NotInLogError(`entry ${first} has expired`);
    return this.log.slice(first - 1, Math.min(last, first + 2));
  };

  async expire(): Promise<void> {
    const { archivedTo, base, read, windows } = this;
    const retention = new RetentionEnforcer({
      getLimits: () => ({ ageMs: 1, bytes: null }),
      listSizeCutoffs: () => [],
      trimIntervalMs: 0,
      clock: { monotonicMs: () => 0 },
      index: { windows },
      getSavedBytes: () => 0,
      lastIndexAtStartup: asIndex(0),
      hasPackingBacklog: () => false,
      log: { readRange: read },
      replica: {
        base,
        configuration: { index: emptyLog.index, configuration: base.configuration },
        status: { role: 'leader', applied: this.applied, formatLevel: 1 },
        controlProposer: {
          proposeTrim: (next) => {
            this.base = next;
            return 'appended';
          },
        },
      },
      getExpiryTimeMs: () => Infinity,
      getTrimLimit: () => archivedTo,
      trimGuard: { current: { checkTrim: async (through) => ({ through, isCurrent: () => true }) } },
      archiveLookbackMs: marginMs,
    });
    await retention.poll();
  }

  async listAdjacentIndexes(first: LogIndex, last: LogIndex): Promise<LogIndex[]> {
    const { base, read: readEntries, windows } = this;
    async function* readBlocks(from: LogIndex, to: LogIndex): AsyncGenerator<readonly Entry[]> {
      for (let next = from; next <= to; next = asIndex(next + 1))
        yield (await readEntries(next, next)).filter(({ kind }) => kind === 'block');
    }
    const range = { first, last, seenTo: last, settings };
    const options = {
      marginMs,
      archiveStartIndex: emptyLog.index,
      baseIndex: base.position.index,
      windows,
      readEntries,
      readBlocks,
    };
    const indexes: LogIndex[] = [];
    for await (const batch of readAdjacentBlocks(range, options)) indexes.push(...batch.map(({ index }) => index));
    return indexes;
  }
}

test('a writer reads the same adjacent blocks regardless of how far the log has been trimmed', async () => {
  const gap = fc.integer({ min: -1_500, max: 1_500 });
  const gaps = fc.array(fc.oneof(gap, fc.constantFrom(0, -1, 2_000, -2_000, 9_000)), { minLength: 4, maxLength: 24 });
  await fc.assert(
    fc.property(
      gaps,
      fc.iterator(fc.integer({ min: 0, max: 3 }), { minLength: Infinity }),
      fc.integer({ min: 1, max: 6 }),
      async (gapsMs, draws, windowEntries) => {
        const draw = (): number => Number(draws.next().value);
        const log = createLog(gapsMs);
        const files: { first: LogIndex; last: LogIndex }[] = [];
        for (const { index } of log.slice(0, -1)) {
          const first = asIndex((files.at(-1)?.last ?? 0) + 1);
          const hasSpans = log.slice(first - 1, index).some(({ kind }) => kind === 'block');
          if (hasSpans && draw() === 0) files.push({ first, last: index });
        }
        const untrimmed = new FakeLeader(log, windowEntries);
        untrimmed.applied = asIndex(log.length);
        const trimmed = new FakeLeader(log, windowEntries);
        for (const [fileIndex, { last }] of files.entries()) {
          trimmed.archivedTo = last;
          // The archive lags behind the log by a random number of entries.
          trimmed.applied = asIndex(Math.min(log.length, Math.max(trimmed.applied, last + 1) + draw()));
          await trimmed.expire();
          expect(trimmed.base.position.index).toBeLessThanOrEqual(last);
          for (const next of files.slice(fileIndex + 1))
            expect(await trimmed.listAdjacentIndexes(next.first, next.last)).toEqual(
              await untrimmed.listAdjacentIndexes(next.first, next.last),
            );
        }
      },
    ),
    { numRuns: 500 },
  );
});

test('archived spans expire even if no later spans arrive', async () => {
  const node = new FakeLeader(createLog([100, 100, 100, -100, -1_000, -1_000]), 10);
  node.archivedTo = asIndex(3);
  node.applied = asIndex(5);
  await node.expire();
  expect(node.base.position.index).toBe(0);
  node.applied = asIndex(6);
  await node.expire();
  expect(node.base.position.index).toBe(3);
});
