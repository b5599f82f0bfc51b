/**
 * Decides whether this node's wall clock can be trusted (rule E3): entries get its time, and age is judged by it. When
 * one clock jumps eight days ahead, entries must not get that time, and no spans may expire by it. Must always hold:
 *
 *   lower bound <= median of all voters' clocks <= upper bound
 *   time of an entry      within `toleranceMs` of these bounds, once a majority was heard and can agree
 *   time that age goes by <= own clock,  <= lower bound,  and grows by at most `expiryPaceMax` a second
 *
 * The median is that of *all* voters, not only of those heard. Of five voters, two may have a wrong clock and two may
 * be down: the median of the remaining three would be a wrong clock.
 *
 * The median is right only if a majority of the readings is. A reading outlives the fault that it reports: a node goes
 * down with a wrong clock, and a second clock jumps while that reading still counts. Right clocks agree with each
 * other, so if no majority can agree, the median is not trusted and nothing expires by age.
 *
 * How it is wired, with `now` = `readClock(platform.clock)`:
 * - `nowMs` of the Raft core is `() => guard.entryTimeMs(now, time of the last entry)`;
 * - `guard.look(now, leading)` is called on every node a few times a second, and on the leader right before
 *   `guard.expiryTimeMs` is used to choose what expires.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { ClockReading } from '../../platform/clock.ts';
import { listVoters, getVoterSets } from '../../raft/configuration.ts';
import type { Configuration, ReplicaId } from '../../raft/types.ts';

export interface ClockGuardOptions {
  readonly self: ReplicaId;
  /** Entries expire at this age; null: never. */
  readonly ageMs: number | null;
  /** Clocks further apart than this are wrong. */
  readonly toleranceMs: number;
  readonly logger: Logger;
  /** Names the voters, whose clocks count; null while this node has no configuration. */
  readonly configuration: () => Configuration | null;
  /** The last clock reading of a replica, and when it came; null: none yet. */
  readonly clockOf: (replica: ReplicaId) => ClockReading | null;
}

/** What `look` needs while this node leads. */
export interface Leading {
  /**
   * The entry time up to which everything has expired: that of the base. If nothing was ever trimmed, that of the end
   * of the oldest index window. null: there is nothing that could expire.
   */
  readonly expiredMs: number | null;
}

export interface MedianBounds {
  readonly lower: number;
  readonly upper: number;
}

/** The bounds of the median of `votersCount` clocks, when the unheard ones may show any time; null: none. */
export function medianBounds(heard: readonly number[], votersCount: number): MedianBounds | null {
  const clocks = heard.toSorted((left, right) => left - right);
  const unheard = votersCount - heard.length;
  // An even number of clocks has two in the middle, and the median is between them. Without a majority, the lower one
  // may be an unheard clock, which may show any time.
  const lower = clocks[Math.ceil(votersCount / 2) - 1 - unheard];
  const upper = clocks[Math.floor(votersCount / 2)];
  return lower === undefined || upper === undefined ? null : { lower, upper };
}

/** Whether a majority of `votersCount` clocks can lie within `spreadMs` of each other. Unheard clocks may show any time. */
function canMajorityAgree(heard: readonly number[], votersCount: number, spreadMs: number): boolean {
  const needed = Math.floor(votersCount / 2) + 1 - (votersCount - heard.length);
  const countFrom = (fromMs: number): number => heard.filter((ms) => ms >= fromMs && ms <= fromMs + spreadMs).length;
  return needed <= 1 || heard.some((fromMs) => countFrom(fromMs) >= needed);
}

/** How far a time is outside the bounds: above 0 when it is later, below 0 when it is earlier. */
function beyond(timeMs: number, { lower, upper }: MedianBounds): number {
  return timeMs < lower ? timeMs - lower : Math.max(0, timeMs - upper);
}

const noMajority =
  'this leader has not heard the clocks of a majority of the voters for a minute, so no spans expire by age: start the missing nodes, or check the network';

const noAgreement =
  'no majority of the voters agrees on the time, so no spans expire by age: synchronize their clocks (NTP)';

export class ClockGuard {
  readonly #options: ClockGuardOptions;
  #leadsSinceMs: number | null = null;
  /** The latest time that age could be judged by, and when; null unless this node leads and something can expire. */
  #paced: { readonly timeMs: number; readonly atMs: number } | null = null;
  #lastLook: ClockReading | null = null;
  #jump: { readonly byMs: number; readonly atMs: number } | null = null;
  #expiryTimeMs: number | null = null;
  #alarm: string | null = null;

  constructor(options: ClockGuardOptions) {
    this.#options = options;
  }

  /** The time by which age is judged, as of the last look; null while nothing may expire by age. */
  get expiryTimeMs(): number | null {
    return this.#expiryTimeMs;
  }

  /** What is wrong with the clocks and what to do, as of the last look; null: nothing known. */
  get alarm(): string | null {
    return this.#alarm;
  }

  /** Whether this node knows the clocks of a majority of the voters. Before that it cannot check its own clock. */
  isInformed(now: ClockReading): boolean {
    return this.#boundsAt(now) !== null;
  }

  /**
   * The time for an entry that is appended now, behind one of time `logMs`: this node's clock, kept near the median of
   * the voters. If that is before `logMs` and another voter's clock is not, the other clock counts. Otherwise entries
   * after a pause would look as old as those before it.
   */
  entryTimeMs(now: ClockReading, logMs: number): number {
    const bounds = this.#boundsAt(now);
    // No majority confirms this clock, so entry time stands still: a wrong time could stay in the log for days.
    if (bounds === null) return logMs > 0 ? logMs : now.wallMs;
    const { lower, upper } = bounds;
    const { toleranceMs } = this.#options;
    const ownMs = Math.round(Math.min(Math.max(now.wallMs, lower - toleranceMs), upper + toleranceMs));
    if (ownMs >= logMs) return ownMs;
    // A median that has no majority behind it and is far older than the log is a wrong clock, so it bounds nothing.
    const latestMs = logMs > upper + toleranceMs && !this.#hasAgreement(now) ? Infinity : upper;
    const others = this.#heardOf(this.#voters, now).filter((clockMs) => clockMs >= logMs && clockMs <= latestMs);
    return others.length === 0 ? ownMs : Math.round(Math.min(...others));
  }

  /** A time that no minority of wrong clocks can bring forward; null: this node knows of no majority that agrees. */
  safeTimeMs(now: ClockReading): number | null {
    const bounds = this.#boundsAt(now);
    return bounds === null || !this.#hasAgreement(now) ? null : Math.min(now.wallMs, bounds.lower);
  }

  /** Looks at the clocks. `leading` is null while this node does not lead. */
  look(now: ClockReading, leading: Leading | null): void {
    this.#noteJump(now);
    const bounds = this.#boundsAt(now);
    if (leading === null) this.#leadsSinceMs = null;
    else this.#leadsSinceMs ??= now.monotonicMs;
    this.#setAlarm(this.#alarmAt(now, bounds));
    const isSure = bounds !== null && this.#alarm === null;
    const judgedMs = isSure ? Math.min(now.wallMs, bounds.lower) : null;
    this.#expiryTimeMs = this.#paceOf(now, leading?.expiredMs ?? null, judgedMs);
  }

  /** Limits how fast this time grows. Unused growth is lost, so that a clock that jumps later cannot use it up. */
  #paceOf(now: ClockReading, expiredMs: number | null, judgedMs: number | null): number | null {
    const { ageMs } = this.#options;
    if (ageMs === null || expiredMs === null) {
      this.#paced = null;
      return null;
    }
    const before = Math.max(expiredMs + ageMs, this.#paced?.timeMs ?? 0);
    const elapsedMs = this.#paced === null ? 0 : now.monotonicMs - this.#paced.atMs;
    const timeMs = judgedMs === null ? null : Math.min(judgedMs, before + elapsedMs * limits.expiryPaceMax);
    this.#paced = { timeMs: Math.max(before, timeMs ?? 0), atMs: now.monotonicMs };
    return timeMs;
  }

  #alarmAt(now: ClockReading, bounds: MedianBounds | null): string | null {
    const judges = this.#options.ageMs !== null && this.#leadsSinceMs !== null;
    if (bounds === null) {
      const sinceMs = now.monotonicMs - (this.#leadsSinceMs ?? now.monotonicMs);
      // A new leader may not have heard the other voters yet.
      return judges && sinceMs > limits.clockReportMs ? noMajority : null;
    }
    if (!this.#hasAgreement(now)) return noAgreement;
    const offMs = beyond(now.wallMs, bounds);
    if (Math.abs(offMs) > this.#options.toleranceMs)
      return `the clock of this node is ${seconds(offMs)} ${offMs > 0 ? 'ahead of' : 'behind'} the clocks of the voters: set it right (NTP). Until then no spans expire by age while this node is the leader`;
    if (judges && this.#jump !== null && this.#isAlone(now))
      return `the clock of this node jumped ${seconds(this.#jump.byMs)} ${this.#jump.byMs > 0 ? 'ahead' : 'back'}, and there is no other voter to compare it with: set it right (NTP) if it is wrong. No spans expire by age for a minute`;
    return null;
  }

  /** Notes a jump of the wall clock against the monotonic one. A single voter has no other clock to compare with. */
  #noteJump(now: ClockReading): void {
    const last = this.#lastLook;
    this.#lastLook = now;
    const byMs = last === null ? 0 : now.wallMs - last.wallMs - (now.monotonicMs - last.monotonicMs);
    if (Math.abs(byMs) > this.#options.toleranceMs) this.#jump = { byMs, atMs: now.monotonicMs };
    else if (this.#jump !== null && now.monotonicMs - this.#jump.atMs > limits.clockReportMs) this.#jump = null;
  }

  #setAlarm(alarm: string | null): void {
    const { logger } = this.#options;
    // Logged once: its figures change with every look.
    if (alarm !== null && this.#alarm === null) logger.error({}, alarm);
    if (alarm === null && this.#alarm !== null) logger.info({}, 'the clock alarm is over; no action is needed');
    this.#alarm = alarm;
  }

  /** During a change of the members both halves count: the bounds enclose the median of each. */
  #boundsAt(now: ClockReading): MedianBounds | null {
    const configuration = this.#options.configuration();
    if (configuration === null) return null;
    const halves = getVoterSets(configuration).map((voters) => medianBounds(this.#heardOf(voters, now), voters.length));
    const known = halves.filter((half) => half !== null);
    if (known.length < halves.length) return null;
    return {
      lower: Math.min(...known.map(({ lower }) => lower)),
      upper: Math.max(...known.map(({ upper }) => upper)),
    };
  }

  /** Two clocks that are each within the tolerance of the median agree. In a joint configuration, both halves must. */
  #hasAgreement(now: ClockReading): boolean {
    const configuration = this.#options.configuration();
    const spreadMs = 2 * this.#options.toleranceMs;
    const halves = configuration === null ? [] : getVoterSets(configuration);
    return halves.every((voters) => canMajorityAgree(this.#heardOf(voters, now), voters.length, spreadMs));
  }

  /** What the clocks of these voters show now: their last readings, plus the time since. */
  #heardOf(voters: readonly ReplicaId[], now: ClockReading): number[] {
    const { self, clockOf } = this.#options;
    return voters.flatMap((voter) => {
      const told = voter === self ? now : clockOf(voter);
      const ageMs = told === null ? Infinity : now.monotonicMs - told.monotonicMs;
      return told === null || ageMs > limits.clockReportMs ? [] : [told.wallMs + ageMs];
    });
  }

  get #voters(): readonly ReplicaId[] {
    const configuration = this.#options.configuration();
    return configuration === null ? [] : listVoters(configuration);
  }

  /** Whether this node knows the clock of no other voter. */
  #isAlone(now: ClockReading): boolean {
    const others = this.#voters.filter((voter) => voter !== this.#options.self);
    return this.#heardOf(others, now).length === 0;
  }
}

const seconds = (durationMs: number): string => `${Math.round(Math.abs(durationMs) / 1_000)} s`;
