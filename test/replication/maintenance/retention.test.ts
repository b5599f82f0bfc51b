/**
 * Which entries the leader trims, and the base that it proposes (rules E1, E3 in docs/protocol.md). The *base*
 * describes the last trimmed entry, like a Raft snapshot. The index groups consecutive entries into *windows*, which
 * expire as a unit.
 *
 * Cited invariants are in test/sim/invariants.ts, and bugs in test/raft/known-bugs.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits, type RetentionLimits } from '../../../src/common/limits.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import type { ProposeResult } from '../../../src/raft/options.ts';
import {
  asIndex,
  asReplicaId,
  type Configuration,
  type IndexedConfiguration,
  emptyLog,
  type Entry,
  type LogBase,
  type LogIndex,
} from '../../../src/raft/types.ts';
import { NotInLogError } from '../../../src/store/log/block-log.ts';
import { encodeConfiguration } from '../../../src/store/log/configuration-record.ts';
import { hashPayload, getPosition, sealEntry, getEntryStats, type EntryStats } from '../../../src/store/log/entry.ts';
import type { WindowInfo } from '../../../src/store/index/window-list.ts';
import {
  RetentionEnforcer,
  type RetentionEnforcerOptions,
  computeWindowBounds,
} from '../../../src/replication/maintenance/retention.ts';
import type { SizeCutoff } from '../../../src/replication/maintenance/size-cutoff.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';

const makeConfiguration = (name: string | number): Configuration =>
  createVoterConfiguration([asReplicaId(`n1#${name}`)]);
const initialBase: LogBase = {
  position: emptyLog,
  timeMs: 0,
  configuration: makeConfiguration('initial'),
  configurationIndex: emptyLog.index,
  formatLevel: 1,
};
const second = 1_000;

/** A leader with an in-memory log and index windows. Entry n was written at n seconds. */
class FakeLeader {
  readonly entries: Entry[] = [];
  base: LogBase = initialBase;
  windows: WindowInfo[] = [];
  appliedTo = 0;
  archivedTo = asIndex(Number.MAX_SAFE_INTEGER);
  isLeader = true;
  hasPackingBacklog = false;
  nowMs: number | null = null;
  monotonicMs = 0;
  proposeResult: 'appended' | 'not-leader' | 'busy' = 'appended';
  readonly proposed: LogBase[] = [];
  readonly reads: string[] = [];
  /** Called during each read of the log. */
  duringRead: () => void = () => undefined;
  readonly retention: RetentionEnforcer;
  retentionLimits: RetentionLimits;
  sizeCutoffs: readonly SizeCutoff[] | null = [];
  #newest: IndexedConfiguration = { index: emptyLog.index, configuration: initialBase.configuration };

  constructor(retentionLimits: RetentionLimits, initialLastIndex = 0) {
    this.retentionLimits = retentionLimits;
    this.retention = new RetentionEnforcer({
      getLimits: () => this.retentionLimits,
      listSizeCutoffs: () => this.sizeCutoffs,
      trimIntervalMs: limits.trimEveryMs,
      clock: { monotonicMs: () => this.monotonicMs },
      index: this,
      getSavedBytes: () => 0,
      lastIndexAtStartup: asIndex(initialLastIndex),
      hasPackingBacklog: () => this.hasPackingBacklog,
      log: this,
      replica: this,
      getTrimLimit: () => this.archivedTo,
      trimGuard: { current: { checkTrim: async (through) => ({ through, isCurrent: () => true }) } },
      archiveLookbackMs: 2 * second,
      getExpiryTimeMs: () => this.nowMs,
    });
  }

  get status(): RetentionEnforcerOptions['replica']['status'] {
    return { role: this.isLeader ? 'leader' : 'follower', applied: asIndex(this.appliedTo), formatLevel: 2 };
  }

  get configuration(): IndexedConfiguration {
    return this.#newest;
  }

  readonly controlProposer = {
    proposeTrim: (base: LogBase): ProposeResult => {
      if (this.proposeResult === 'appended') this.proposed.push(base);
      return this.proposeResult;
    },
  };

  /** Appends one entry per argument: a number is a payload size in bytes, and a string names a configuration. */
  append(...payloads: (number | string)[]): void {
    for (const payload of payloads) {
      const before = this.entries.at(-1);
      const position = before === undefined ? emptyLog : getPosition(before);
      const index = asIndex(position.index + 1);
      const draft = makeEntryAfter(position, {
        timeMs: index * second,
        payload:
          typeof payload === 'number'
            ? new Uint8Array(payload)
            : encodeConfiguration(makeConfiguration(payload), this.#newest.index),
      });
      const kind = typeof payload === 'number' ? draft.kind : 'configuration';
      this.entries.push(sealEntry({ ...draft, kind, payloadHash: hashPayload(draft.payload) }));
      if (typeof payload === 'string') this.#newest = { index, configuration: makeConfiguration(payload) };
    }
    this.appliedTo = this.entries.length;
  }

  /** Divides the log into consecutive windows with these entry counts. */
  setWindows(...counts: number[]): void {
    let first = 1;
    this.windows = counts.map((count) => {
      const last = first + count - 1;
      const window = { first: asIndex(first), last: asIndex(last), ...this.sumStats(first, last) };
      first = last + 1;
      return window;
    });
  }

  sumStats(first: number, last: number): EntryStats {
    const stats = this.entries.slice(first - 1, last).map(getEntryStats);
    return { bytes: stats.reduce((sum, { bytes }) => sum + bytes, 0), timeMs: stats.at(-1)?.timeMs ?? 0 };
  }

  async readRange(first: LogIndex, last: LogIndex, maxBytes: number): Promise<Entry[]> {
    await Promise.resolve();
    this.duringRead();
    if (first <= this.base.position.index) throw new NotInLogError(`entry ${first} is trimmed`);
    const result: Entry[] = [];
    let bytes = 0;
    for (const entry of this.entries.slice(first - 1, last)) {
      bytes += entry.payload.length;
      if (result.length > 0 && bytes > maxBytes) break;
      result.push(entry);
    }
    this.reads.push(result.length === 1 ? `${first}` : `${first}-${first + result.length - 1}`);
    return result;
  }

  trimTo(base: LogBase): void {
    this.base = base;
  }

  poll(): Promise<LogIndex | null> {
    return this.retention.poll();
  }
}

/** The entries have 100-byte payloads, and form windows of two. */
function createLeaderWithTenEntries(retentionLimits: Partial<RetentionLimits>, initialLastIndex = 0): FakeLeader {
  const leader = new FakeLeader({ ageMs: null, bytes: null, ...retentionLimits }, initialLastIndex);
  leader.append(...Array<number>(10).fill(100));
  leader.setWindows(2, 2, 2, 2, 2);
  return leader;
}
const entryBytes = createLeaderWithTenEntries({}).sumStats(1, 1).bytes;

// The initial log, up to `lastIndexAtStartup`, is what the node had at startup. Packing may shrink it below the limit.
test.each([
  ['waits while an oversized initial log is being packed', 8, 4, true, null],
  ['resumes once packing has finished or stopped', 8, 4, false, 6],
  ['resumes once the newer entries exceed the limit', 6, 3, true, 8],
  ['does not wait if the initial log fits', 4, 6, true, 4],
])('expiry by size %s', async (_, initialLastIndex, limitEntries, hasPackingBacklog, expected) => {
  const leader = createLeaderWithTenEntries({ bytes: limitEntries * entryBytes }, initialLastIndex);
  leader.hasPackingBacklog = hasPackingBacklog;
  expect(await leader.poll()).toBe(expected);
});

// The leader's own log fits from entry 7 on. A voter is given as [last oversized entry, last applied entry].
test.each<[string, [number, number][] | null, number | null]>([
  ['waits for the reports of a quorum', null, null],
  [
    'keeps the entries that fit on any voter',
    [
      [3, 10],
      [6, 10],
    ],
    2,
  ],
  ['keeps the entries that fit on the leader', [[8, 10]], 6],
  [
    'ignores a voter that has stalled',
    [
      [0, 4],
      [6, 10],
    ],
    6,
  ],
  ['heeds the most advanced voter even if it lags', [[0, 4]], null],
])('expiry by size %s', async (_, voters, expected) => {
  const limitBytes = 4 * entryBytes;
  const leader = createLeaderWithTenEntries({ bytes: limitBytes });
  leader.sizeCutoffs =
    voters?.map(([through, applied]) => ({ limitBytes, through: asIndex(through), applied: asIndex(applied) })) ?? null;
  expect(await leader.poll()).toBe(expected);
});

test('no trim is proposed if the limit is raised while the leader reads the log', async () => {
  const leader = createLeaderWithTenEntries({ bytes: 4 * entryBytes });
  leader.duringRead = () => (leader.retentionLimits = { ageMs: null, bytes: 100 * entryBytes });
  expect(await leader.poll()).toBeNull();
});

describe('by age', () => {
  test.each([
    [12, null],
    [14, 2],
    [14.5, 4],
    [16.5, 6],
    [18, 6],
    [100, 10],
  ])('at %s s with a 10 s limit, trims whole windows up to entry %s', async (nowSeconds, expected) => {
    const leader = createLeaderWithTenEntries({ ageMs: 10 * second });
    leader.nowMs = nowSeconds * second;
    // At 14 s, the last entry of window 3-4 is exactly ten seconds old, so it has not expired yet.
    expect(await leader.poll()).toBe(expected);
  });

  test('trims nothing without a trusted time, or on a follower', async () => {
    const leader = createLeaderWithTenEntries({ ageMs: 10 * second });
    expect(await leader.poll()).toBeNull();
    leader.nowMs = 100 * second;
    leader.isLeader = false;
    expect(await leader.poll()).toBeNull();
    leader.isLeader = true;
    expect(await leader.poll()).toBe(10);
  });

  test('does not trim unapplied entries', async () => {
    const leader = createLeaderWithTenEntries({ ageMs: 10 * second });
    leader.nowMs = 100 * second;
    leader.appliedTo = 7;
    expect(await leader.poll()).toBe(6);
  });
});

describe('by size', () => {
  test.each([
    [10, null],
    [9, 2],
    [8, 2],
    [7.9, 4],
    [2, 8],
    [0, 8],
  ])('with a limit of %s entries, trims up to entry %s and keeps the newest window', async (entries, expected) => {
    const leader = createLeaderWithTenEntries({ bytes: entries * entryBytes });
    expect(await leader.poll()).toBe(expected);
  });

  test('ignores entries that are already trimmed, and needs no clock', async () => {
    const leader = createLeaderWithTenEntries({ bytes: 7 * entryBytes, ageMs: 1 });
    expect(await leader.poll()).toBe(4);
    leader.trimTo(leader.proposed[0] ?? initialBase);
    leader.monotonicMs += limits.trimEveryMs;
    expect(await leader.poll()).toBeNull();
    leader.append(100, 100);
    leader.setWindows(2, 2, 2, 2, 2, 2);
    expect(await leader.poll()).toBe(6);
  });
});

test('with both limits, the one that trims more wins', async () => {
  const leader = createLeaderWithTenEntries({ bytes: 6 * entryBytes, ageMs: 10 * second });
  leader.nowMs = 12.5 * second;
  expect(await leader.poll()).toBe(4);
  const older = createLeaderWithTenEntries({ bytes: 6 * entryBytes, ageMs: 10 * second });
  older.nowMs = 16.5 * second;
  expect(await older.poll()).toBe(6);
});

// The next archive file also reads the blocks of the two seconds before it. `c` is a configuration entry, without
// spans.
describe('with an archive', () => {
  test.each<[string, (number | string)[], number | null]>([
    ['spans follow immediately, so the windows of the last two seconds are kept', [100, 100, 100, 100, 100], 2],
    ['no span arrived for two seconds', ['c', 'c', 'c', 'c', 'c'], 5],
    ['no span has arrived yet', ['c', 'c'], 2],
    ['the next span arrived two seconds later', ['c', 'c', 100], 5],
  ])('archived up to entry 5: %s', async (_, later, expected) => {
    const leader = new FakeLeader({ ageMs: 10 * second, bytes: null });
    leader.append(100, 100, 100, 100, 100, ...later);
    leader.setWindows(2, 2, leader.entries.length - 4);
    leader.archivedTo = asIndex(5);
    leader.nowMs = 100 * second;
    expect(await leader.poll()).toBe(expected);
  });
});

test('trims exactly what the limits require, for any sizes, windows and base (invariant X12, bug d3)', async () => {
  const sizes = fc.array(fc.integer({ min: 1, max: 300 }), { minLength: 1, maxLength: 40 });
  const windowSizes = fc.array(fc.integer({ min: 1, max: 6 }), { maxLength: 40 });
  const percent = fc.integer({ min: 0, max: 100 });
  await fc.assert(
    fc.property(
      sizes,
      windowSizes,
      percent,
      percent,
      percent,
      async (payloads, counts, basePercent, agePercent, sizePercent) => {
        const leader = new FakeLeader({
          ageMs: 10 * second,
          bytes: Math.floor((sizePercent / 100) * payloads.length * 250),
        });
        leader.append(...payloads);
        const ends: number[] = [];
        const windowLengths: number[] = [];
        for (const count of [...counts, ...Array<number>(40).fill(1)]) {
          const from = ends.at(-1) ?? 0;
          if (from === payloads.length) break;
          windowLengths.push(Math.min(count, payloads.length - from));
          ends.push(from + (windowLengths.at(-1) ?? 0));
        }
        leader.setWindows(...windowLengths);
        leader.nowMs = (10 + (agePercent / 100) * payloads.length) * second + 1;
        const base = Math.floor((basePercent / 100) * payloads.length);
        const [baseEntry] = base === 0 ? [] : [leader.entries[base - 1]];
        if (baseEntry !== undefined)
          leader.base = { ...initialBase, position: getPosition(baseEntry), timeMs: baseEntry.timeMs };

        const end = await leader.poll();
        const { bytes } = leader.retentionLimits;
        const endByAge =
          ends
            .filter((windowEnd) => windowEnd > base && windowEnd * second < (leader.nowMs ?? 0) - 10 * second)
            .at(-1) ?? 0;
        /** The size according to the index, which counts a partially trimmed window in full. */
        const sumBytesAbove = (windowEnd: number): number => {
          const trimmedEnd = ends.filter((last) => last <= base).at(-1) ?? 0;
          return leader.sumStats(Math.max(windowEnd, trimmedEnd) + 1, payloads.length).bytes;
        };
        const candidateEnds = ends.filter((windowEnd) => windowEnd > base && windowEnd < payloads.length);
        const exceedsLimit = sumBytesAbove(0) > (bytes ?? 0);
        const endBySize =
          candidateEnds.find((windowEnd) => sumBytesAbove(windowEnd) <= (bytes ?? 0)) ?? candidateEnds.at(-1) ?? 0;
        const expected = Math.max(endByAge, exceedsLimit ? endBySize : 0);
        expect(end ?? 0).toBe(expected);
      },
    ),
    { numRuns: 300 },
  );
});

describe('trim proposal', () => {
  test('is made at most every five seconds, and is retried at the next poll if it fails', async () => {
    const leader = createLeaderWithTenEntries({ bytes: 6 * entryBytes });
    leader.proposeResult = 'busy';
    expect(await leader.poll()).toBeNull();
    leader.proposeResult = 'appended';
    expect(await leader.poll()).toBe(4);
    expect(await leader.poll()).toBeNull();
    leader.monotonicMs += limits.trimEveryMs - 1;
    expect(await leader.poll()).toBeNull();
    leader.monotonicMs += 1;
    expect(await leader.poll()).toBe(4);
    expect(leader.proposed).toHaveLength(2);
  });

  test('is dropped if leadership is lost or the entries are trimmed during the read', async () => {
    const leader = createLeaderWithTenEntries({ bytes: 6 * entryBytes });
    leader.duringRead = () => {
      leader.isLeader = false;
    };
    expect(await leader.poll()).toBeNull();
    leader.isLeader = true;
    const [, , , , , sixth] = leader.entries;
    leader.duringRead = () => {
      if (sixth !== undefined) leader.base = { ...initialBase, position: getPosition(sixth) };
    };
    expect(await leader.poll()).toBeNull();
    expect(leader.proposed).toEqual([]);
  });

  test('is skipped for a range without blocks, so that trim entries do not trigger further trims', async () => {
    const leader = new FakeLeader({ ageMs: 10 * second, bytes: null });
    leader.append(100, 0, 'c', 0);
    leader.setWindows(1, 3);
    leader.nowMs = 100 * second;
    leader.trimTo({ ...initialBase, position: leader.entries.map(getPosition).at(0) ?? emptyLog });
    expect(await leader.poll()).toBeNull();
    leader.append(100);
    leader.setWindows(1, 4);
    expect(await leader.poll()).toBe(5);
  });

  test('is made only once by concurrent polls', async () => {
    const leader = createLeaderWithTenEntries({ bytes: 6 * entryBytes });
    expect(await Promise.all([leader.poll(), leader.poll()])).toEqual([4, null]);
  });
});

describe('proposed base', () => {
  /** The reference result: the configuration at `index`, found by scanning all entries. */
  function scanConfiguration(leader: FakeLeader, index: number): Configuration {
    let configuration = leader.base.configuration;
    for (const [i, entry] of leader.entries.entries()) {
      if (i + 1 <= leader.base.position.index || i + 1 > index || entry.kind !== 'configuration') continue;
      const { voters, outgoing, learners, addresses } = JSON.parse(Buffer.from(entry.payload).toString());
      configuration = { voters, outgoing, learners, addresses };
    }
    return configuration;
  }

  /** Returns the index of the newest configuration entry at or below `index`, or 0 if there is none. */
  const findNewestConfiguration = (isConfiguration: readonly boolean[], index: number): LogIndex =>
    asIndex(isConfiguration.slice(0, index).lastIndexOf(true) + 1);

  test('has the position, time and configuration of the last trimmed entry, and the current format level', async () => {
    const leader = new FakeLeader({ ageMs: 10 * second, bytes: null });
    leader.append(100, 'older', 100, 'old', 100, 100, 'new', 'newer');
    leader.setWindows(3, 3, 2);
    leader.nowMs = 17 * second;
    expect(await leader.poll()).toBe(6);
    const [, , , , , sixth] = leader.entries;
    expect(leader.proposed).toEqual([
      {
        position: sixth && getPosition(sixth),
        timeMs: 6_000,
        configuration: makeConfiguration('old'),
        configurationIndex: 4,
        formatLevel: 2,
      },
    ]);
  });

  test('has the right configuration for any placement of configurations, base and trim point', async () => {
    const kinds = fc.array(fc.boolean(), { minLength: 2, maxLength: 30 });
    const percent = fc.integer({ min: 0, max: 100 });
    await fc.assert(
      fc.property(kinds, percent, percent, async (isConfiguration, basePercent, endPercent) => {
        const leader = new FakeLeader({ ageMs: 10 * second, bytes: null });
        leader.append(...isConfiguration.map((flag, i) => (flag ? `c${i}` : 100)));
        const count = isConfiguration.length;
        const base = Math.floor((basePercent / 100) * (count - 1));
        const end = base + 1 + Math.floor((endPercent / 100) * (count - base - 1));
        leader.setWindows(end, ...(end < count ? [count - end] : []));
        const baseEntry = leader.entries[base - 1];
        if (baseEntry !== undefined)
          leader.base = {
            ...initialBase,
            position: getPosition(baseEntry),
            configuration: scanConfiguration(leader, base),
            configurationIndex: findNewestConfiguration(isConfiguration, base),
          };
        leader.nowMs = (end + 10) * second + 1;
        // A range without blocks is not trimmed, but one of more than 16 entries is assumed to contain a block.
        const shouldTrim = isConfiguration.slice(base, end).includes(false) || end - base > 16;
        expect(await leader.poll()).toBe(shouldTrim ? end : null);
        if (!shouldTrim) return;
        expect(leader.proposed[0]?.configuration).toEqual(scanConfiguration(leader, end));
        expect(leader.proposed[0]?.configurationIndex).toBe(findNewestConfiguration(isConfiguration, end));
      }),
      { numRuns: 300 },
    );
  });
});

test('an index window covers 1/24 of the retention limits, subject to a minimum', () => {
  expect(computeWindowBounds({ ageMs: null, bytes: null })).toEqual({ windowMs: Infinity, windowBytes: Infinity });
  expect(computeWindowBounds({ ageMs: 24 * 3_600_000, bytes: 48e9 })).toEqual({
    windowMs: 3_600_000,
    windowBytes: 2e9,
  });
  expect(computeWindowBounds({ ageMs: 1_000, bytes: 1_000 })).toEqual({ windowMs: 1_000, windowBytes: 1024 * 1024 });
});
