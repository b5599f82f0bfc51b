/**
 * Which clocks are trusted for timestamping entries and for expiry by age (rule E3 in docs/protocol.md). A node
 * compares its clock with the median of all voters' clocks. Some clocks may be unknown, so it computes a lower and an
 * upper bound for that median. The *expiry time* is the trusted current time against which the leader measures the age
 * of entries.
 *
 * Cited invariants are in test/sim/invariants.ts.
 */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asReplicaId, type Configuration, type ReplicaId } from '../../../src/raft/types.ts';
import { ClockGuard, computeMedianBounds } from '../../../src/replication/maintenance/clock-guard.ts';
import { startReadyCluster } from '../../service/store-cluster.ts';
import type { ClockReading } from '../../../src/platform/clock.ts';

const second = 1_000;
const day = 86_400 * second;
const toleranceMs = limits.clockToleranceMs;

describe('median bounds', () => {
  const anyClocks = fc.array(fc.integer({ min: -9, max: 9 }), { minLength: 1, maxLength: 7 });
  const computeMedians = (clocks: readonly number[]): [number, number] => {
    const sorted = clocks.toSorted((a, b) => a - b);
    return [sorted[Math.ceil(clocks.length / 2) - 1] ?? NaN, sorted[Math.floor(clocks.length / 2)] ?? NaN];
  };

  test('are the tightest bounds on the true median for any values of the unknown clocks (invariant K1)', async () => {
    await fc.assert(
      fc.property(anyClocks, fc.nat(6), (clocks, hidden) => {
        const known = clocks.slice(Math.min(hidden, clocks.length - 1));
        const unknownCount = clocks.length - known.length;
        const bounds = computeMedianBounds(known, clocks.length);
        if (known.length <= clocks.length / 2) {
          expect(bounds).toBeNull();
          return;
        }
        const [low, high] = computeMedians(clocks);
        expect(bounds?.lowerMs).toBeLessThanOrEqual(low);
        expect(bounds?.upperMs).toBeGreaterThanOrEqual(high);
        const withUnknownAt = (value: number): number[] => [...known, ...Array<number>(unknownCount).fill(value)];
        expect(bounds).toEqual({
          lowerMs: computeMedians(withUnknownAt(-Infinity))[0],
          upperMs: computeMedians(withUnknownAt(Infinity))[1],
        });
      }),
    );
  });

  test('with two of five clocks wrong and two unknown, the bounds still include the correct clock', () => {
    expect(computeMedianBounds([100, 900, 900], 5)).toEqual({ lowerMs: 100, upperMs: 900 });
    expect(computeMedianBounds([900, 900], 5)).toBeNull();
  });
});

const [n1, n2, n3, n4, n5] = ['n1#a', 'n2#b', 'n3#c', 'n4#d', 'n5#e'].map(asReplicaId) as [
  ReplicaId,
  ReplicaId,
  ReplicaId,
  ReplicaId,
  ReplicaId,
];

/** The clock guard of n1, with a controllable local clock and controllable peer readings. */
class Fixture {
  /** The true time is `startMs` plus this value. */
  monotonicMs = 5_000;
  /** The error of n1's wall clock. */
  skewMs = 0;
  logTimeMs = 0;
  ageMs: number | null;
  configuration: Configuration | null;
  readonly readings = new Map<ReplicaId, ClockReading>();
  readonly log: string[] = [];
  readonly guard: ClockGuard;

  constructor(voters: readonly ReplicaId[] = [n1, n2, n3], ageMs: number | null = 7 * day) {
    this.ageMs = ageMs;
    this.configuration = createVoterConfiguration(voters);
    this.guard = new ClockGuard({
      self: n1,
      toleranceMs: limits.clockToleranceMs,
      getAgeMs: () => this.ageMs,
      logger: {
        debug: () => undefined,
        info: (_, line) => this.log.push(line),
        warn: () => undefined,
        error: (_, line) => this.log.push(line),
      },
      getConfiguration: () => this.configuration,
      getClockReading: (replica) => this.readings.get(replica) ?? null,
      getLogTimeMs: () => this.logTimeMs,
    });
  }

  get trueMs(): number {
    return startMs + this.monotonicMs;
  }
  get now(): ClockReading {
    return { wallMs: this.trueMs + this.skewMs, monotonicMs: this.monotonicMs };
  }

  receiveReading(replica: ReplicaId, skewMs = 0): void {
    this.readings.set(replica, { wallMs: this.trueMs + skewMs, monotonicMs: this.monotonicMs });
  }

  /**
   * Updates the guard as the leader of a log that has already been trimmed up to the time `expiredThroughMs`. Returns
   * the expiry time.
   */
  pollAsLeader(expiredMs: number | null = this.trueMs - 7 * day): number | null {
    this.guard.update(this.now, { expiredThroughMs: expiredMs });
    return this.guard.expiryTimeMs;
  }

  pollAsFollower(): void {
    this.guard.update(this.now, null);
  }

  /** Receives readings from `others` and polls as the leader, four times per second. */
  runFor(durationMs: number, others: readonly ReplicaId[] = [n2, n3], expiredMs?: number | null): number | null {
    let expiry: number | null = null;
    for (let elapsed = 0; elapsed < durationMs; elapsed += 250) {
      this.monotonicMs += 250;
      for (const replica of others) this.receiveReading(replica);
      expiry = this.pollAsLeader(expiredMs);
    }
    return expiry;
  }
}
const startMs = 1_800_000_000_000;

test.each([
  { name: 'a single voter', voters: [n1], ageMs: 7 * day },
  { name: 'three voters', voters: [n1, n2, n3], ageMs: 7 * day },
  { name: 'a cluster without retention', voters: [n1], ageMs: null },
])('the alarm of $name lasts while the log is ahead of the clocks, and older entries expire', ({ voters, ageMs }) => {
  const fixture = new Fixture(voters, ageMs);
  fixture.logTimeMs = fixture.trueMs + 600 * second;
  const expiryMs = fixture.runFor(300 * second);
  expect(fixture.guard.alarm).toContain('300 s ahead');
  expect(expiryMs).toBe(ageMs === null ? null : fixture.trueMs);
  fixture.runFor(300 * second);
  expect(fixture.guard.alarm).toBeNull();
});

describe('entry time', () => {
  test('is the local clock, clamped to within a minute of the median bounds', () => {
    const fixture = new Fixture();
    fixture.receiveReading(n2);
    fixture.receiveReading(n3, 2 * second);
    const getEntrySkewMs = (skewMs: number): number => {
      fixture.skewMs = skewMs;
      return fixture.guard.computeEntryTimeMs(fixture.now, 0) - fixture.trueMs;
    };
    expect([
      getEntrySkewMs(0),
      getEntrySkewMs(1_500),
      getEntrySkewMs(30 * second),
      getEntrySkewMs(-30 * second),
    ]).toEqual([0, 1_500, 30 * second, -30 * second]);
    // The median is n3's clock when n1 is ahead, and n2's when n1 is behind.
    expect(getEntrySkewMs(8 * day)).toBe(2 * second + toleranceMs);
    expect(getEntrySkewMs(-8 * day)).toBe(-toleranceMs);
  });

  test('is the unclamped local clock without readings from a majority, or before bootstrap', () => {
    const fixture = new Fixture([n1, n2, n3, n4, n5]);
    fixture.skewMs = 8 * day;
    fixture.receiveReading(n2);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + 8 * day);
    fixture.receiveReading(n3);
    fixture.receiveReading(n4);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + toleranceMs);
    fixture.configuration = null;
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + 8 * day);
  });

  test('extrapolates readings from the last minute, and ignores older ones', () => {
    const fixture = new Fixture();
    fixture.receiveReading(n2);
    fixture.receiveReading(n3);
    fixture.skewMs = 8 * day;
    fixture.monotonicMs += limits.clockReportMs;
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + toleranceMs);
    fixture.monotonicMs += 1;
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + 8 * day);
  });

  test("falls back to another voter's clock if the local clock is behind the last entry's time", () => {
    const fixture = new Fixture();
    fixture.skewMs = -8 * day;
    fixture.receiveReading(n2);
    const { trueMs } = fixture;
    // n3 is down, so only the time of the last entry, the second argument, shows which of the other clocks is wrong.
    expect(fixture.guard.computeEntryTimeMs(fixture.now, trueMs - 10 * second)).toBe(trueMs);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, trueMs - 9 * day)).toBe(trueMs - 8 * day);
    // No clock is ahead of the last entry, so the local one is used. The Raft core keeps entry times from decreasing.
    expect(fixture.guard.computeEntryTimeMs(fixture.now, trueMs + second)).toBe(trueMs - 8 * day);
    // A clock beyond the upper bound of the median is not used.
    fixture.receiveReading(n2, 0);
    fixture.receiveReading(n3, 8 * day);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, trueMs + second)).toBe(trueMs - toleranceMs);
  });

  test('does not advance while no peer confirms the local clock, except for the very first entry', () => {
    const fixture = new Fixture();
    fixture.skewMs = 8 * day;
    expect(fixture.guard.computeEntryTimeMs(fixture.now, fixture.trueMs - second)).toBe(fixture.trueMs - second);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0)).toBe(fixture.trueMs + 8 * day);
  });

  test('has a quorum only while readings from a majority are fresh', () => {
    const fixture = new Fixture();
    expect(fixture.guard.hasQuorumOfReadings(fixture.now)).toBe(false);
    fixture.receiveReading(n3);
    expect(fixture.guard.hasQuorumOfReadings(fixture.now)).toBe(true);
    fixture.monotonicMs += limits.clockReportMs + 1;
    expect(fixture.guard.hasQuorumOfReadings(fixture.now)).toBe(false);
  });

  test('considers both voter sets during joint consensus', () => {
    const fixture = new Fixture([n1, n4, n5]);
    fixture.configuration = { ...createVoterConfiguration([n1, n4, n5]), outgoing: [n1, n2, n3] };
    fixture.skewMs = 8 * day;
    for (const replica of [n4, n5]) fixture.receiveReading(replica, 3 * day);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0) - fixture.trueMs).toBe(8 * day);
    for (const replica of [n2, n3]) fixture.receiveReading(replica);
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0) - fixture.trueMs).toBe(3 * day + toleranceMs);
    fixture.skewMs = -8 * day;
    expect(fixture.guard.computeEntryTimeMs(fixture.now, 0) - fixture.trueMs).toBe(-toleranceMs);
  });
});

describe('expiry time (invariant K2)', () => {
  test('is the minimum of the local clock and the lower bound', () => {
    const fixture = new Fixture();
    fixture.runFor(second);
    fixture.receiveReading(n2, 5 * second);
    fixture.receiveReading(n3, 9 * second);
    expect(fixture.pollAsLeader()).toBe(fixture.trueMs);
    fixture.receiveReading(n2, -5 * second);
    fixture.receiveReading(n3, -9 * second);
    fixture.monotonicMs += 30 * second;
    expect(fixture.pollAsLeader()).toBe(fixture.trueMs - 5 * second);
    fixture.skewMs = -50 * second;
    expect(fixture.pollAsLeader()).toBe(fixture.trueMs - 50 * second);
  });

  test('ignores the wrong clocks when two of five have jumped and two are down', () => {
    const fixture = new Fixture([n1, n2, n3, n4, n5]);
    fixture.skewMs = 8 * day;
    for (let elapsed = 0; elapsed < 3_600; elapsed += 1) {
      fixture.monotonicMs += second;
      fixture.receiveReading(n2, 8 * day);
      fixture.receiveReading(n3);
      expect(fixture.pollAsLeader() ?? 0).toBeLessThanOrEqual(fixture.trueMs);
    }
  });

  test('resumes from the time of the last trim, and catches up at ten seconds per second', () => {
    const fixture = new Fixture();
    const expiredMs = fixture.trueMs - 8 * day;
    for (const replica of [n2, n3]) fixture.receiveReading(replica);
    expect(fixture.pollAsLeader(expiredMs)).toBe(expiredMs + 7 * day);
    expect(fixture.runFor(60 * second, [n2, n3], expiredMs)).toBe(expiredMs + 7 * day + 600 * second);
    expect(fixture.runFor(2 * 3_600 * second, [n2, n3], expiredMs)).toBe(expiredMs + 7 * day + 10 * 7_260 * second);
    expect(fixture.runFor(2 * 3_600 * second, [n2, n3], expiredMs)).toBe(fixture.trueMs);
  });

  test('does not accumulate unused catch-up allowance, even during an alarm', () => {
    const fixture = new Fixture([n1]);
    const expiredMs = fixture.trueMs - 7 * day;
    expect(fixture.runFor(3_600 * second, [], expiredMs)).toBe(fixture.trueMs);
    // With a single voter, no other clock can contradict the jump.
    fixture.skewMs = 8 * day;
    const before = fixture.trueMs;
    expect(fixture.runFor(limits.clockReportMs, [], expiredMs)).toBeNull();
    const after = fixture.runFor(10 * second, [], expiredMs);
    expect(after).toBeGreaterThan(before);
    expect(after).toBeLessThanOrEqual(before + 11 * 10 * second);
  });

  test('skips ahead without throttling if the log has already been trimmed further', () => {
    const fixture = new Fixture();
    const expiredMs = fixture.trueMs - 100 * day;
    fixture.runFor(second, [n2, n3], expiredMs);
    expect(fixture.pollAsLeader(fixture.trueMs - 8 * day)).toBe(fixture.trueMs - day);
  });

  test('is reset when the node becomes the leader again', () => {
    const fixture = new Fixture();
    fixture.runFor(second);
    expect(fixture.pollAsLeader()).toBe(fixture.trueMs);
    fixture.pollAsFollower();
    expect(fixture.guard.expiryTimeMs).toBeNull();
    fixture.monotonicMs += second;
    expect(fixture.pollAsLeader(fixture.trueMs - 9 * day)).toBe(fixture.trueMs - 2 * day);
  });

  test('is null without an age limit or without entries', () => {
    const noAgeLimit = new Fixture([n1, n2, n3], null);
    expect([noAgeLimit.runFor(second), noAgeLimit.guard.alarm]).toEqual([null, null]);
    const empty = new Fixture();
    expect([empty.runFor(second, [n2, n3], null), empty.guard.alarm]).toEqual([null, null]);
    expect(empty.pollAsLeader()).not.toBeNull();
  });
});

describe('the local clock jumps, and a stopped voter last reported a wrong clock too', () => {
  function jumpAfterStaleReport(staleSkewMs: number, localSkewMs: number): Fixture {
    const fixture = new Fixture();
    fixture.runFor(second);
    fixture.receiveReading(n2, staleSkewMs);
    fixture.runFor(10 * second, [n3]);
    fixture.skewMs = localSkewMs;
    return fixture;
  }

  test('both are behind: entries use the time of the correct clock', () => {
    const { guard, now, trueMs } = jumpAfterStaleReport(-day, -6 * day);
    expect(guard.computeEntryTimeMs(now, trueMs - 3_600 * second)).toBe(trueMs);
  });

  test.each([
    ['behind', -day, -6 * day],
    ['ahead', 6 * day, day],
  ])('both are %s: nothing expires, and an alarm is raised until a majority agrees', (_, staleSkewMs, localSkewMs) => {
    const fixture = jumpAfterStaleReport(staleSkewMs, localSkewMs);
    expect(fixture.runFor(second, [n3])).toBeNull();
    expect(fixture.guard.computeSafeTimeMs(fixture.now)).toBeNull();
    expect(fixture.guard.alarm).toMatch(/no quorum/);
    fixture.skewMs = 0;
    expect(fixture.runFor(second, [n3])).toBe(fixture.trueMs);
    expect(fixture.guard.alarm).toBeNull();
  });
});

describe('clock alarm', () => {
  test('is raised at the first poll after a jump, logged once, and cleared when the clock is corrected', () => {
    const fixture = new Fixture();
    expect(fixture.runFor(10 * second)).not.toBeNull();
    fixture.skewMs = 8 * day;
    fixture.monotonicMs += 1;
    expect(fixture.pollAsLeader()).toBeNull();
    expect(fixture.guard.alarm).toBe(
      "this node's clock is 691200 s ahead of the voters' clocks: synchronize it with NTP. Until then, age-based retention is paused whenever this node is the leader",
    );
    expect(fixture.runFor(10 * second)).toBeNull();
    fixture.skewMs = -61 * second;
    expect(fixture.runFor(250)).toBeNull();
    expect(fixture.guard.alarm).toMatch(/^this node's clock is 61 s behind/);
    fixture.skewMs = -60 * second;
    expect([fixture.runFor(250), fixture.guard.alarm]).toEqual([expect.any(Number), null]);
    expect(fixture.log).toEqual([expect.stringContaining('691200 s ahead'), 'clock alarm cleared']);
  });

  test('is raised by a new leader only after a minute without readings from a majority', () => {
    const fixture = new Fixture();
    expect([fixture.pollAsLeader(), fixture.guard.alarm]).toEqual([null, null]);
    expect(fixture.runFor(limits.clockReportMs, [])).toBeNull();
    expect(fixture.guard.alarm).toBeNull();
    fixture.runFor(250, []);
    expect(fixture.guard.alarm).toMatch(/^the leader has not received clock readings from a quorum/);
    expect(fixture.runFor(250, [n3])).not.toBeNull();
    expect(fixture.guard.alarm).toBeNull();
  });

  test('for a missing majority is raised only on a leader with an age limit', () => {
    const follower = new Fixture();
    for (let elapsed = 0; elapsed < 70; elapsed += 1) {
      follower.monotonicMs += second;
      follower.pollAsFollower();
    }
    expect([follower.pollAsLeader(), follower.guard.alarm]).toEqual([null, null]);
    const noAgeLimit = new Fixture([n1, n2, n3], null);
    noAgeLimit.runFor(70 * second, []);
    expect(noAgeLimit.guard.alarm).toBeNull();
  });

  test('is also raised by a follower whose clock is wrong', () => {
    const fixture = new Fixture();
    fixture.skewMs = -day;
    for (const replica of [n2, n3]) fixture.receiveReading(replica);
    fixture.pollAsFollower();
    expect(fixture.guard.alarm).toContain('86400 s behind');
  });

  test("lasts a minute after a sole voter's clock jumps, and is not raised for a jump back into agreement", () => {
    const lone = new Fixture([n1]);
    expect(lone.runFor(second, [])).not.toBeNull();
    lone.skewMs = 8 * day;
    expect(lone.runFor(250, [])).toBeNull();
    expect(lone.guard.alarm).toMatch(/^this node's clock jumped forward by 691200 s, and there is no other voter/);
    expect(lone.runFor(limits.clockReportMs + 250, [])).not.toBeNull();
    expect(lone.guard.alarm).toBeNull();
    const fixture = new Fixture();
    fixture.skewMs = day;
    fixture.runFor(second);
    fixture.skewMs = 0;
    expect(fixture.runFor(250)).not.toBeNull();
  });
});

describe('in a cluster', () => {
  test('nodes exchange clock readings, and only the skewed node reports an alarm', async () => {
    const { cluster, leader, followers } = await startReadyCluster(1_000);
    expect(cluster.nodes.map((node) => node.runningStore.cluster.status.clockAlarm)).toEqual([null, null, null]);
    followers[0].skew.offsetMs = 8 * day;
    await cluster.runFor(1_000);
    expect(followers[0].runningStore.cluster.status.clockAlarm).toContain('691200 s ahead');
    expect([leader, followers[1]].map((node) => node.runningStore.cluster.status.clockAlarm)).toEqual([null, null]);
    expect(followers[0].logLines.filter((line) => line.startsWith("error: this node's clock"))).toHaveLength(1);
  });
});

test('the expiry time is still paced after the retention was shortened', () => {
  const node = new Fixture();
  const expiredThroughMs = node.trueMs - 7 * day;
  node.runFor(1_000, [n2, n3], expiredThroughMs);
  node.ageMs = day;
  const expiryTimeMs = node.runFor(1_000, [n2, n3], expiredThroughMs) ?? Infinity;
  expect(expiryTimeMs - day - expiredThroughMs).toBeLessThanOrEqual(1_000 * limits.expiryPaceMax);
});
