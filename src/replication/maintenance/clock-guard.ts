/**
 * Decides whether this node's wall clock can be trusted to timestamp entries and to compute their age (rule E3 in
 * docs/protocol.md). If one clock jumps eight days ahead, entries must not get that time, and no spans may expire
 * because of it. Invariants:
 *
 *   lower bound <= median of all voters' clocks <= upper bound
 *   entry time    is within `toleranceMs` of these bounds, once a majority has reported and can agree
 *   expiry time   <= own clock, <= lower bound, and advances by at most `expiryPaceMax` seconds per second
 *
 * The median is that of all voters, not only those that have reported. Of five voters, two may have a wrong clock and
 * two may be down, and the median of the remaining three would then be wrong.
 *
 * The median is correct only if a majority of the readings are. A wrong reading can outlive its node: one node goes
 * down with a wrong clock, and a second clock jumps while that reading is still valid. Correct clocks agree with each
 * other, so if no majority can agree, the median is not trusted and nothing expires by age.
 *
 * Usage, where `now` is `readClock(platform.clock)`:
 * - The Raft core's `nowMs` is `() => guard.computeEntryTimeMs(now, time of the last entry)`.
 * - Every node calls `guard.update(now, leaderState)` a few times per second, and the leader calls it right before it
 *   uses `guard.expiryTimeMs` to decide what expires.
 */
import { limits } from '../../common/limits.ts';
import type { Logger } from '../../common/logger.ts';
import type { ClockReading } from '../../platform/clock.ts';
import { listVoters, getVoterSets } from '../../raft/configuration.ts';
import { getQuorumSize } from '../../raft/quorum.ts';
import type { Configuration, ReplicaId } from '../../raft/types.ts';

export interface ClockGuardOptions {
  readonly self: ReplicaId;
  /** Returns the age at which entries expire, or null if they never do. */
  readonly getAgeMs: () => number | null;
  /** The maximum tolerated clock skew. */
  readonly toleranceMs: number;
  readonly logger: Logger;
  /** Returns the configuration whose voters' clocks count, or null if this node has none yet. */
  readonly getConfiguration: () => Configuration | null;
  /** Returns a replica's last clock reading, or null if none has been accepted. */
  readonly getClockReading: (replica: ReplicaId) => ClockReading | null;
  /** Returns the timestamp of the log's last entry. */
  readonly getLogTimeMs: () => number;
}

/** The state that `update` needs while this node is the leader. */
export interface LeaderExpiryState {
  /**
   * The entry time up to which everything has expired. This is the time of the log's base or, if nothing has been
   * trimmed, of the end of the trace index's oldest window. Null if there is nothing that could expire.
   */
  readonly expiredThroughMs: number | null;
}

export interface MedianBounds {
  readonly lowerMs: number;
  readonly upperMs: number;
}

/** Bounds the median of `voterCount` clocks, of which the unreported ones may have any value. Null if unbounded. */
export function computeMedianBounds(reportedClocksMs: readonly number[], voterCount: number): MedianBounds | null {
  const clocks = reportedClocksMs.toSorted((a, b) => a - b);
  const unreportedCount = voterCount - reportedClocksMs.length;
  // With an even number of clocks, the median lies between the middle two. Without a majority of readings, the lower
  // one may be an unreported clock.
  const lowerMs = clocks[Math.ceil(voterCount / 2) - 1 - unreportedCount];
  const upperMs = clocks[Math.floor(voterCount / 2)];
  return lowerMs === undefined || upperMs === undefined ? null : { lowerMs, upperMs };
}

/** Whether a majority of the clocks can be within `spreadMs` of each other. Unreported ones may have any value. */
function canMajorityAgree(reportedClocksMs: readonly number[], voterCount: number, spreadMs: number): boolean {
  const neededCount = getQuorumSize(voterCount) - (voterCount - reportedClocksMs.length);
  const countClocksNear = (fromMs: number): number =>
    reportedClocksMs.filter((ms) => ms >= fromMs && ms <= fromMs + spreadMs).length;
  return neededCount <= 1 || reportedClocksMs.some((fromMs) => countClocksNear(fromMs) >= neededCount);
}

/** Returns how far a time lies outside the bounds: positive if it is later, and negative if it is earlier. */
function getDistanceFromBounds(timeMs: number, { lowerMs, upperMs }: MedianBounds): number {
  return timeMs < lowerMs ? timeMs - lowerMs : Math.max(0, timeMs - upperMs);
}

const noMajorityAlarm =
  'the leader has not received clock readings from a quorum for a minute, so age-based retention is paused: see `quorate cluster status` for the unreachable nodes';

const noAgreementAlarm =
  'no quorum of voters agrees on the time, so age-based retention is paused: synchronize their clocks with NTP';

export class ClockGuard {
  readonly #options: ClockGuardOptions;
  #leaderSinceMs: number | null = null;
  /**
   * The rate limiter's state: the highest expiry time so far, and when it was computed. Null unless this node is the
   * leader and something can expire.
   */
  #rateLimit: { readonly timeMs: number; readonly atMs: number; readonly ageMs: number } | null = null;
  #lastReading: ClockReading | null = null;
  #jump: { readonly deltaMs: number; readonly atMs: number } | null = null;
  #expiryTimeMs: number | null = null;
  #alarm: string | null = null;

  constructor(options: ClockGuardOptions) {
    this.#options = options;
  }

  /** The time against which age is measured, as of the last update. Null while nothing may expire by age. */
  get expiryTimeMs(): number | null {
    return this.#expiryTimeMs;
  }

  /** A description of the clock problem and its remedy as of the last update, or null if there is none. */
  get alarm(): string | null {
    return this.#alarm;
  }

  /** Until a majority of the voters have reported their clocks, this node cannot validate its own. */
  hasQuorumOfReadings(now: ClockReading): boolean {
    return this.#computeBounds(now) !== null;
  }

  /**
   * Returns the timestamp for an entry that follows one with time `lastEntryMs`: this node's clock, clamped near the
   * voters' median. If that is earlier than `lastEntryMs` but another voter's clock is not, uses that clock instead.
   * Otherwise entries written after an idle period would appear as old as those before it.
   */
  computeEntryTimeMs(now: ClockReading, lastEntryMs: number): number {
    const bounds = this.#computeBounds(now);
    // No majority confirms this clock, so freeze the entry time. A wrong time could affect the log for days.
    if (bounds === null) return lastEntryMs > 0 ? lastEntryMs : now.wallMs;
    const { lowerMs, upperMs } = bounds;
    const { toleranceMs } = this.#options;
    const localMs = Math.round(Math.min(Math.max(now.wallMs, lowerMs - toleranceMs), upperMs + toleranceMs));
    if (localMs >= lastEntryMs) return localMs;
    // If the median is far behind the last entry's timestamp and no majority agrees with it, the median comes from a
    // wrong clock, so it must not cap the new timestamp.
    const latestMs = lastEntryMs > upperMs + toleranceMs && !this.#hasAgreement(now) ? Infinity : upperMs;
    const laterClocksMs = this.#estimateClocks(this.#voters, now).filter(
      (clockMs) => clockMs >= lastEntryMs && clockMs <= latestMs,
    );
    return laterClocksMs.length === 0 ? localMs : Math.round(Math.min(...laterClocksMs));
  }

  /** Returns a time that no minority of wrong clocks can advance, or null if no majority is known to agree. */
  computeSafeTimeMs(now: ClockReading): number | null {
    const bounds = this.#computeBounds(now);
    return bounds === null || !this.#hasAgreement(now) ? null : Math.min(now.wallMs, bounds.lowerMs);
  }

  /** Reevaluates the clocks. `leaderState` is null unless this node is the leader. */
  update(now: ClockReading, leaderState: LeaderExpiryState | null): void {
    this.#detectJump(now);
    const bounds = this.#computeBounds(now);
    if (leaderState === null) this.#leaderSinceMs = null;
    else this.#leaderSinceMs ??= now.monotonicMs;
    const alarm = this.#computeAlarm(now, bounds);
    // Entries with a future timestamp do not keep earlier ones from expiring.
    this.#setAlarm(alarm ?? this.#computeLogTimeAlarm(bounds));
    const isTrusted = bounds !== null && alarm === null;
    const trustedMs = isTrusted ? Math.min(now.wallMs, bounds.lowerMs) : null;
    this.#expiryTimeMs = this.#limitExpiryRate(now, leaderState?.expiredThroughMs ?? null, trustedMs);
  }

  /**
   * Limits how fast the expiry time advances. Unused allowance does not accumulate, so a later clock jump cannot expire
   * much data at once.
   */
  #limitExpiryRate(now: ClockReading, expiredThroughMs: number | null, trustedMs: number | null): number | null {
    const ageMs = this.#options.getAgeMs();
    // The allowance of a longer period would let a clock jump expire the difference at once.
    if (this.#rateLimit?.ageMs !== ageMs) this.#rateLimit = null;
    if (ageMs === null || expiredThroughMs === null) {
      this.#rateLimit = null;
      return null;
    }
    const previousMs = Math.max(expiredThroughMs + ageMs, this.#rateLimit?.timeMs ?? 0);
    const elapsedMs = this.#rateLimit === null ? 0 : now.monotonicMs - this.#rateLimit.atMs;
    const timeMs = trustedMs === null ? null : Math.min(trustedMs, previousMs + elapsedMs * limits.expiryPaceMax);
    this.#rateLimit = { timeMs: Math.max(previousMs, timeMs ?? 0), atMs: now.monotonicMs, ageMs };
    return timeMs;
  }

  #computeAlarm(now: ClockReading, bounds: MedianBounds | null): string | null {
    const isEnforcingAge = this.#options.getAgeMs() !== null && this.#leaderSinceMs !== null;
    if (bounds === null) {
      const leaderDurationMs = now.monotonicMs - (this.#leaderSinceMs ?? now.monotonicMs);
      // A new leader may not have received the other voters' clocks yet.
      return isEnforcingAge && leaderDurationMs > limits.clockReportMs ? noMajorityAlarm : null;
    }
    if (!this.#hasAgreement(now)) return noAgreementAlarm;
    const skewMs = getDistanceFromBounds(now.wallMs, bounds);
    if (Math.abs(skewMs) > this.#options.toleranceMs)
      return `this node's clock is ${formatSeconds(skewMs)} ${skewMs > 0 ? 'ahead of' : 'behind'} the voters' clocks: synchronize it with NTP. Until then, age-based retention is paused whenever this node is the leader`;
    if (isEnforcingAge && this.#jump !== null && this.#hasNoPeerReadings(now))
      return `this node's clock jumped ${this.#jump.deltaMs > 0 ? 'forward' : 'back'} by ${formatSeconds(this.#jump.deltaMs)}, and there is no other voter to compare it with: synchronize it with NTP if it is wrong. Age-based retention is paused for a minute`;
    return null;
  }

  /**
   * Entry times never decrease, so they stand still while the clocks are behind the log. This alarm is derived from the
   * log, and therefore survives a restart.
   */
  #computeLogTimeAlarm(bounds: MedianBounds | null): string | null {
    const logTimeMs = this.#options.getLogTimeMs();
    // A leader with a fast clock may be ahead by the tolerance, and has its own alarm.
    if (bounds === null || logTimeMs <= bounds.upperMs + 2 * this.#options.toleranceMs) return null;
    return `the log's time is ${formatSeconds(logTimeMs - bounds.upperMs)} ahead of the voters' clocks. Until they reach it, new spans do not expire by age and are not archived on schedule: correct the clocks if they are behind, or see docs/retention.md`;
  }

  /** Detects a jump of the wall clock relative to the monotonic clock, the only check available to a single voter. */
  #detectJump(now: ClockReading): void {
    const last = this.#lastReading;
    this.#lastReading = now;
    const deltaMs = last === null ? 0 : now.wallMs - last.wallMs - (now.monotonicMs - last.monotonicMs);
    if (Math.abs(deltaMs) > this.#options.toleranceMs) this.#jump = { deltaMs, atMs: now.monotonicMs };
    else if (this.#jump !== null && now.monotonicMs - this.#jump.atMs > limits.clockReportMs) this.#jump = null;
  }

  #setAlarm(alarm: string | null): void {
    const { logger } = this.#options;
    // Log only the transition, because the numbers in the message change with every update.
    if (alarm !== null && this.#alarm === null) logger.error({}, alarm);
    if (alarm === null && this.#alarm !== null) logger.info({}, 'clock alarm cleared');
    this.#alarm = alarm;
  }

  /**
   * Returns the bounds on the median of the voters' clocks, or null without a majority of readings. During joint
   * consensus, the bounds enclose the medians of both voter sets.
   */
  #computeBounds(now: ClockReading): MedianBounds | null {
    const configuration = this.#options.getConfiguration();
    if (configuration === null) return null;
    const boundsPerSet = getVoterSets(configuration).map((voters) =>
      computeMedianBounds(this.#estimateClocks(voters, now), voters.length),
    );
    const knownBounds = boundsPerSet.filter((setBounds) => setBounds !== null);
    if (knownBounds.length < boundsPerSet.length) return null;
    return {
      lowerMs: Math.min(...knownBounds.map(({ lowerMs }) => lowerMs)),
      upperMs: Math.max(...knownBounds.map(({ upperMs }) => upperMs)),
    };
  }

  /**
   * Whether a majority of the voters' clocks can agree, which means that they are all within the tolerance of one point
   * in time. During joint consensus, both voter sets need such a majority.
   */
  #hasAgreement(now: ClockReading): boolean {
    const configuration = this.#options.getConfiguration();
    const spreadMs = 2 * this.#options.toleranceMs;
    const voterSets = configuration === null ? [] : getVoterSets(configuration);
    return voterSets.every((voters) => canMajorityAgree(this.#estimateClocks(voters, now), voters.length, spreadMs));
  }

  /** Estimates the current time on each voter's clock from its last reading plus the time elapsed since. */
  #estimateClocks(voters: readonly ReplicaId[], now: ClockReading): number[] {
    const { self, getClockReading } = this.#options;
    return voters.flatMap((voter) => {
      const reading = voter === self ? now : getClockReading(voter);
      const ageMs = reading === null ? Infinity : now.monotonicMs - reading.monotonicMs;
      return reading === null || ageMs > limits.clockReportMs ? [] : [reading.wallMs + ageMs];
    });
  }

  get #voters(): readonly ReplicaId[] {
    const configuration = this.#options.getConfiguration();
    return configuration === null ? [] : listVoters(configuration);
  }

  /** Whether this node has no clock reading from any other voter. */
  #hasNoPeerReadings(now: ClockReading): boolean {
    const otherVoters = this.#voters.filter((voter) => voter !== this.#options.self);
    return this.#estimateClocks(otherVoters, now).length === 0;
  }
}

const formatSeconds = (durationMs: number): string => `${Math.round(Math.abs(durationMs) / 1_000)} s`;
