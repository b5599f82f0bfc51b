/**
 * Finds outliers: the values of request attributes whose calls fail or are slow far more often than the other calls of
 * their operation. Most keys have too many values for a row each, so a value gets one only once it stands out.
 *
 * An affected (failed or slow) call makes each of its values a candidate. The later calls with that value are compared
 * with the operation's other calls of the same period, in a sequential likelihood ratio test. A value that all calls
 * have therefore never stands out, and neither does any value in a general outage.
 */
import { computeSignedLikelihoodRoot } from '../../query/compare/likelihood-ratio.ts';
import { invariant } from '../../raft/invariant.ts';
import type { CallObservation, CallTable, WatchedOperation } from './call-table.ts';
import type { CallAttribute, HashedAttribute } from './watched-span.ts';

type Outcome = 'failed' | 'slow';

interface Candidate {
  readonly operation: WatchedOperation;
  readonly id: string;
  readonly outcome: Outcome;
  readonly filterIndex: number;
  /** The minute of the log at which the value became a candidate. */
  readonly sinceMinute: number;
  /** The counts of the operation at that time. */
  readonly earlierCalls: number;
  readonly earlierAffectedCalls: number;
  /** These exclude the call that made the value a candidate, which would bias the test. */
  calls: number;
  affectedCalls: number;
  /** A request that repeats a query is only one piece of evidence, so traces are counted too. */
  affectedTraces: number;
  lastTraceNumber: number;
}

/** For each outcome. The candidates whose last affected call is oldest make room for new ones. */
const maxCandidates = 2_048;
const evictedCandidates = maxCandidates / 8;
/** A candidate is dropped if fewer of its calls are affected. About 5% of all calls are slow by definition. */
const minAffectedRates = { failed: 0.05, slow: 0.15 } as const;
/** An older candidate starts again, so that a past incident does not distort its comparison. */
const maxCandidateMinutes = 20;
const minScore = 4;
const minAffectedTraces = 3;
const filterSize = 32_768;
const noAttributes: readonly CallAttribute[] = [];

/** The candidates of one value in one operation. */
type CandidatePair = Record<Outcome, Candidate | null>;

/** All tenants share the tracker, as they share the table. */
export class OutlierTracker {
  readonly #table: CallTable;
  /** The inner maps are keyed by attribute ID. Both outcomes share them, so that a call needs one lookup per value. */
  readonly #pairs = new Map<WatchedOperation, Map<string, CandidatePair>>();
  /** In order of their last affected call. Separate, so that the frequent slow calls cannot displace the failures. */
  readonly #queues = { failed: new Set<Candidate>(), slow: new Set<Candidate>() };
  /** A counting Bloom filter of the candidates. It spares most calls the lookups, which would dominate the cost. */
  readonly #filter = new Uint16Array(filterSize);
  #traceNumber = 0;
  #nowMinute = 0;

  constructor(table: CallTable) {
    this.#table = table;
  }

  /** `nowMinute` is the log's current time. */
  startTrace(nowMinute: number): void {
    this.#traceNumber += 1;
    this.#nowMinute = nowMinute;
  }

  /** Adds rows for the values that now stand out. The table must already have counted the call. */
  add(
    operation: WatchedOperation,
    attributes: readonly HashedAttribute[],
    { hasFailed, isSlow }: CallObservation,
  ): void {
    for (const attribute of attributes) {
      const mayBeCandidate = this.#filter[toFilterIndex(operation, attribute)] !== 0;
      const pair = mayBeCandidate ? this.#pairs.get(operation)?.get(attribute.id) : undefined;
      if (pair?.failed != null) this.#update(pair.failed, attribute, hasFailed);
      else if (hasFailed) this.#insert(operation, attribute, 'failed');
      if (pair?.slow != null) this.#update(pair.slow, attribute, isSlow);
      else if (isSlow) this.#insert(operation, attribute, 'slow');
    }
  }

  #update(candidate: Candidate, attribute: HashedAttribute, isAffected: boolean): void {
    const { operation, outcome } = candidate;
    candidate.calls += 1;
    if (isAffected) candidate.affectedCalls += 1;
    const isStale =
      this.#nowMinute - candidate.sinceMinute > maxCandidateMinutes ||
      candidate.affectedCalls + 1 < minAffectedRates[outcome] * candidate.calls;
    if (isStale) {
      this.#remove(candidate);
      if (isAffected) this.#insert(operation, attribute, outcome);
      return;
    }
    if (!isAffected) return;
    if (candidate.lastTraceNumber !== this.#traceNumber) candidate.affectedTraces += 1;
    candidate.lastTraceNumber = this.#traceNumber;
    if (candidate.affectedTraces < minAffectedTraces || computeScore(candidate) < minScore) {
      this.#queues[outcome].delete(candidate);
      this.#queues[outcome].add(candidate);
      return;
    }
    this.#remove(candidate);
    if (isOutlier(operation, attribute)) return;
    // A customer's failures are often spread over several operations, so the service's total gets a row too.
    for (const target of [operation, operation.serviceTotal])
      if (target !== null) this.#table.addOutlierRow(target, attribute, candidate.affectedCalls + 1);
  }

  #insert(operation: WatchedOperation, attribute: HashedAttribute, outcome: Outcome): void {
    if (isOutlier(operation, attribute)) return;
    const queue = this.#queues[outcome];
    if (queue.size === maxCandidates) for (const oldest of queue.values().take(evictedCandidates)) this.#remove(oldest);
    const candidate = {
      operation,
      id: attribute.id,
      outcome,
      filterIndex: toFilterIndex(operation, attribute),
      sinceMinute: this.#nowMinute,
      earlierCalls: operation.callCount,
      earlierAffectedCalls: operation.affectedCounts[outcome],
      calls: 0,
      affectedCalls: 0,
      affectedTraces: 1,
      lastTraceNumber: this.#traceNumber,
    };
    queue.add(candidate);
    this.#filter[candidate.filterIndex] = (this.#filter[candidate.filterIndex] as number) + 1;
    const pairs = this.#pairs.getOrInsertComputed(operation, () => new Map());
    pairs.getOrInsert(attribute.id, { failed: null, slow: null })[outcome] = candidate;
  }

  #remove(candidate: Candidate): void {
    const { operation, id, outcome, filterIndex } = candidate;
    this.#filter[filterIndex] = (this.#filter[filterIndex] as number) - 1;
    this.#queues[outcome].delete(candidate);
    const pairs = this.#pairs.get(operation);
    const pair = pairs?.get(id);
    invariant(pairs !== undefined && pair !== undefined, 'a queued candidate must be indexed');
    pair[outcome] = null;
    if (pair.failed === null && pair.slow === null) pairs.delete(id);
    if (pairs.size === 0) this.#pairs.delete(operation);
  }
}

const toFilterIndex = (operation: WatchedOperation, { hash }: HashedAttribute): number =>
  (hash ^ operation.hash) & (filterSize - 1);

function computeScore(candidate: Candidate): number {
  const { operation, outcome, calls, affectedCalls, earlierCalls, earlierAffectedCalls } = candidate;
  const otherAffectedCalls = operation.affectedCounts[outcome] - earlierAffectedCalls - affectedCalls;
  const otherCalls = operation.callCount - earlierCalls - calls;
  return computeSignedLikelihoodRoot(affectedCalls, calls, otherAffectedCalls, otherCalls);
}

const isOutlier = ({ rows, hasOutliers }: WatchedOperation, { id }: CallAttribute): boolean =>
  hasOutliers && rows.get(id)?.attribute?.source === 'outlier';

/** Returns the attributes that have an outlier's row in the operation. */
export const selectOutliers = (
  operation: WatchedOperation,
  attributes: readonly CallAttribute[],
): readonly CallAttribute[] =>
  operation.hasOutliers ? attributes.filter((attribute) => isOutlier(operation, attribute)) : noAttributes;
