/** Each writer of a file sees the same spans beside it, whatever has expired by then (rule J1), and in the end everything expires. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { readAdjacentBlocks } from '../../src/archive/adjacent-blocks.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, emptyLog, type Entry, type LogBase, type LogIndex } from '../../src/raft/types.ts';
import { NotInLogError } from '../../src/store/log/block-log.ts';
import { getPosition, getEntryStats } from '../../src/store/log/entry.ts';
import type { WindowInfo } from '../../src/store/index/window-list.ts';
import { Retention } from '../../src/replication/maintenance/retention.ts';
import { entryAfter } from '../store/support.ts';

const aroundMs = 2_000;
const settings = { everyMs: 5_000, keep: [{ service: '*', days: 1 }] };

/** Entries with these times between them, in ms; a negative one has no spans. */
function logOf(gaps: readonly number[]): Entry[] {
  const log: Entry[] = [];
  for (const gap of gaps) {
    const before = log.at(-1);
    const timeMs = (before?.timeMs ?? 1_000) + Math.abs(gap);
    const payload = new Uint8Array(gap < 0 ? 0 : 10);
    log.push(entryAfter(before === undefined ? emptyLog : getPosition(before), { timeMs, payload }));
  }
  return log;
}

/** A leader to which everything is too old, and a writer on the same node. */
class Node {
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
    return applied.flatMap((entry, at) => {
      const isEnd = entry.index % this.windowEntries === 0 || at === applied.length - 1;
      const first = asIndex(Math.floor(at / this.windowEntries) * this.windowEntries + 1);
      return isEnd ? [{ first, last: entry.index, ...getEntryStats(entry) }] : [];
    });
  }

  readonly read = async (first: LogIndex, last: LogIndex): Promise<Entry[]> => {
    if (first <= this.base.position.index) throw new NotInLogError(`entry ${first} has expired`);
    return this.log.slice(first - 1, Math.min(last, first + 2));
  };

  async expire(): Promise<void> {
    const { archivedTo, base, read, windows } = this;
    const retention = new Retention({
      limits: { ageMs: 1, bytes: null },
      trimIntervalMs: 0,
      clock: { monotonicMs: () => 0 },
      index: { windows },
      log: { readRange: read },
      replica: {
        base,
        configuration: { index: emptyLog.index, configuration: base.configuration },
        status: { role: 'leader', applied: this.applied, formatLevel: 1 },
        control: {
          proposeTrim: (next) => {
            this.base = next;
            return 'appended';
          },
        },
      },
      expiryTimeMs: () => Infinity,
      getTrimLimit: () => archivedTo,
      archiveAroundMs: aroundMs,
    });
    await retention.poll();
  }

  async beside(first: LogIndex, last: LogIndex): Promise<LogIndex[]> {
    const { base, read, windows } = this;
    async function* blocks(from: LogIndex, to: LogIndex): AsyncGenerator<readonly Entry[]> {
      for (let next = from; next <= to; next = asIndex(next + 1))
        yield (await read(next, next)).filter(({ kind }) => kind === 'block');
    }
    const range = { first, last, seenTo: last, settings };
    const options = {
      marginMs: aroundMs,
      archiveStart: emptyLog.index,
      base: base.position.index,
      windows,
      read,
      blocks,
    };
    const found: LogIndex[] = [];
    for await (const some of readAdjacentBlocks(range, options)) found.push(...some.map(({ index }) => index));
    return found;
  }
}

test('whatever has expired, a writer sees the same spans before its file', async () => {
  const gap = fc.integer({ min: -1_500, max: 1_500 });
  const gaps = fc.array(fc.oneof(gap, fc.constantFrom(0, -1, 2_000, -2_000, 9_000)), { minLength: 4, maxLength: 24 });
  await fc.assert(
    fc.asyncProperty(
      gaps,
      fc.infiniteStream(fc.integer({ min: 0, max: 3 })),
      fc.integer({ min: 1, max: 6 }),
      async (times, draws, size) => {
        const draw = (): number => Number(draws.next().value);
        const log = logOf(times);
        const files: { first: LogIndex; last: LogIndex }[] = [];
        for (const { index } of log.slice(0, -1)) {
          const first = asIndex((files.at(-1)?.last ?? 0) + 1);
          const hasSpans = log.slice(first - 1, index).some(({ kind }) => kind === 'block');
          if (hasSpans && draw() === 0) files.push({ first, last: index });
        }
        const early = new Node(log, size);
        early.applied = asIndex(log.length);
        const late = new Node(log, size);
        for (const [at, { last }] of files.entries()) {
          late.archivedTo = last;
          // An archive that is behind, or not.
          late.applied = asIndex(Math.min(log.length, Math.max(late.applied, last + 1) + draw()));
          await late.expire();
          expect(late.base.position.index).toBeLessThanOrEqual(last);
          for (const next of files.slice(at + 1))
            expect(await late.beside(next.first, next.last)).toEqual(await early.beside(next.first, next.last));
        }
      },
    ),
    { numRuns: 500 },
  );
});

test('spans that are archived expire, though no later ones come', async () => {
  const node = new Node(logOf([100, 100, 100, -100, -1_000, -1_000]), 10);
  node.archivedTo = asIndex(3);
  node.applied = asIndex(5);
  await node.expire();
  expect(node.base.position.index).toBe(0);
  node.applied = asIndex(6);
  await node.expire();
  expect(node.base.position.index).toBe(3);
});
