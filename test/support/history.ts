/**
 * Records client operations, and checks them exactly for linearizability. A trace is modeled as a grow-only set with
 * idempotent adds and full reads.
 *
 * A history is legal if every operation can be assigned an instant between its start and its end such that each read
 * returns exactly the elements added before it. An add with an unknown outcome may take effect at any time after its
 * start, or never. A stale read may return an earlier state of the set, but only a state that really existed.
 *
 * No search is needed. The sets read from one trace must form a chain under inclusion. The k-th set of the chain has
 * level 2k, an element first seen in it has level 2k - 1, and an acknowledged element that no read returned has the
 * highest level. The history is legal if and only if no operation ends before the start of an operation with a lower
 * level: operations on one level commute, and the union of level order and real-time order has a cycle only if it has
 * one of length two. The check takes O(n log n) time, where n includes every element returned by a read.
 */

/** The client's view of an add: it took effect, it definitely never will, or either is possible. */
export type AddOutcome = 'ok' | 'fail' | 'unknown';
export type ReadConsistency = 'linearizable' | 'stale';

interface Operation {
  /** A label for error messages, such as `writer 3 through n2`. */
  readonly client: string;
  readonly trace: string;
  /** A logical timestamp. The check compares only `start` and `end`; equal values count as concurrent. */
  readonly start: number;
  /** Infinity until the operation ends. */
  readonly end: number;
  /** The time on the recorder's clock. It does not affect the check. */
  readonly startMs: number;
  readonly endMs: number;
}

export interface AddOperation extends Operation {
  readonly kind: 'add';
  readonly element: string;
  readonly outcome: AddOutcome;
}

/** A successful read. Failed reads carry no information and are not recorded. */
export interface ReadOperation extends Operation {
  readonly kind: 'read';
  readonly consistency: ReadConsistency;
  readonly elements: readonly string[];
  /** True if the response reported that part of the trace has expired (see expiry.ts). */
  readonly expired?: boolean;
}

export type HistoryOperation = AddOperation | ReadOperation;
export type History = readonly HistoryOperation[];

export interface HistoryCounts {
  readonly operations: number;
  readonly traces: number;
  readonly acked: number;
  readonly failed: number;
  readonly unknown: number;
  readonly linearizableReads: number;
  readonly staleReads: number;
  /** The number of distinct sets read, over all traces. A low number means that the history tested little. */
  readonly statesSeen: number;
}

export type Anomaly =
  | 'duplicate'
  | 'phantom'
  | 'refused yet visible'
  | 'long fork'
  | 'lost ack'
  | 'stale read'
  | 'read went backwards'
  | 'read from the future'
  | 'acks out of order';

export type HistoryVerdict =
  | ({ readonly ok: true } & HistoryCounts)
  | {
      readonly ok: false;
      readonly fault: Anomaly;
      readonly trace: string;
      /** A readable description of the operations involved and the missing elements. */
      readonly explanation: string;
      readonly operations: readonly HistoryOperation[];
    };

export interface PendingAdd {
  /** Records the outcome. Later calls are ignored. */
  finish(outcome: AddOutcome): void;
}
export interface PendingRead {
  /** Records the returned elements, including duplicates. A read that never completes is left out of the history. */
  complete(elements: readonly string[], expired?: boolean): void;
}

/**
 * Records the operations of concurrent clients in one process. Events are ordered by a counter, which is stricter than
 * a clock: in simulated time, thousands of events share one instant.
 */
export class HistoryRecorder {
  readonly #nowMs: () => number;
  readonly #completed: HistoryOperation[] = [];
  readonly #pendingAdds = new Set<AddOperation>();
  #eventCount = 0;

  /** @param nowMs a monotonic clock */
  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Starts recording an add. Call it before sending the request. */
  add(client: string, trace: string, element: string): PendingAdd {
    const pendingAdd: AddOperation = {
      kind: 'add',
      client,
      trace,
      element,
      outcome: 'unknown',
      start: (this.#eventCount += 1),
      end: Infinity,
      startMs: this.#nowMs(),
      endMs: Infinity,
    };
    this.#pendingAdds.add(pendingAdd);
    return {
      finish: (outcome) => {
        if (!this.#pendingAdds.delete(pendingAdd)) return;
        const endTimes = outcome === 'unknown' ? {} : { end: (this.#eventCount += 1), endMs: this.#nowMs() };
        this.#completed.push({ ...pendingAdd, outcome, ...endTimes });
      },
    };
  }

  /** Starts recording a read. Call it before sending the request. */
  read(client: string, trace: string, consistency: ReadConsistency): PendingRead {
    const start = (this.#eventCount += 1);
    const startMs = this.#nowMs();
    let isComplete = false;
    return {
      complete: (elements, expired = false) => {
        if (isComplete) return;
        isComplete = true;
        const end = (this.#eventCount += 1);
        const endMs = this.#nowMs();
        this.#completed.push({
          kind: 'read',
          client,
          trace,
          consistency,
          elements,
          expired,
          start,
          end,
          startMs,
          endMs,
        });
      },
    };
  }

  /** Returns all operations so far. Pending adds have an unknown outcome. */
  history(): History {
    return [...this.#completed, ...this.#pendingAdds];
  }
}

/**
 * All attempts to add one element. If `acked`, the add took effect within [start, end]; otherwise at or after `start`,
 * or never.
 */
interface MergedAdd {
  readonly element: string;
  start: number;
  end: number;
  firstAttempt: AddOperation | undefined;
  acked: AddOperation | undefined;
  rejected: AddOperation | undefined;
  /** The index of the first set in the chain that contains the element, or -1 if there is none yet. */
  chainIndex: number;
  /** The last scanned read that contained the element. This detects duplicates without a set per read. */
  lastRead: ReadOperation | undefined;
}

interface TraceHistory {
  readonly adds: Map<string, MergedAdd>;
  readonly reads: ReadOperation[];
}

type Violation = Extract<HistoryVerdict, { ok: false }>;

/** Checks each trace independently, and reports the first anomaly. Has no side effects. */
export function checkHistory(history: History): HistoryVerdict {
  const traces = new Map<string, TraceHistory>();
  const counts = { acked: 0, failed: 0, unknown: 0, linearizableReads: 0, staleReads: 0, statesSeen: 0 };
  for (const operation of history) {
    let trace = traces.get(operation.trace);
    if (trace === undefined) traces.set(operation.trace, (trace = { adds: new Map(), reads: [] }));
    if (operation.kind === 'read') {
      trace.reads.push(operation);
      if (operation.consistency === 'stale') counts.staleReads += 1;
      else counts.linearizableReads += 1;
    } else {
      mergeAdd(trace.adds, operation);
      if (operation.outcome === 'ok') counts.acked += 1;
      else if (operation.outcome === 'fail') counts.failed += 1;
      else counts.unknown += 1;
    }
  }
  for (const [id, trace] of traces) {
    const result = checkTrace(id, trace);
    if (typeof result !== 'number') return result;
    counts.statesSeen += result;
  }
  return { ok: true, operations: history.length, traces: traces.size, ...counts };
}

/** Returns the counts, or throws the explanation if the history is not linearizable. */
export function assertLinearizable(history: History): HistoryCounts {
  const verdict = checkHistory(history);
  if (!verdict.ok) throw new Error(verdict.explanation);
  return verdict;
}

function mergeAdd(adds: Map<string, MergedAdd>, operation: AddOperation): void {
  let merged = adds.get(operation.element);
  if (merged === undefined) {
    merged = {
      element: operation.element,
      start: Infinity,
      end: Infinity,
      firstAttempt: undefined,
      acked: undefined,
      rejected: undefined,
      lastRead: undefined,
      chainIndex: -1,
    };
    adds.set(operation.element, merged);
  }
  if (operation.outcome === 'fail') {
    merged.rejected = operation;
    return;
  }
  if (merged.firstAttempt === undefined || operation.start < merged.start) {
    merged.start = operation.start;
    merged.firstAttempt = operation;
  }
  if (operation.outcome === 'ok' && (merged.acked === undefined || operation.end < merged.end)) {
    merged.end = operation.end;
    merged.acked = operation;
  }
}

/** Returns the number of distinct sets read, or the violation. */
function checkTrace(traceId: string, { adds, reads }: TraceHistory): number | Violation {
  // Build the chain from the smallest set up. Each set must contain the previous one.
  const readsBySize = reads.toSorted((a, b) => a.elements.length - b.elements.length || a.start - b.start);
  const chain: ReadOperation[] = [];
  const leveledOperations: LeveledOperation[] = [];
  for (const read of readsBySize) {
    const previous = chain.at(-1);
    const isLarger = previous === undefined || read.elements.length > previous.elements.length;
    const index = isLarger ? chain.length : chain.length - 1;
    let seenCount = 0;
    for (const element of read.elements) {
      const add = adds.get(element);
      if (add === undefined) {
        return createViolation(
          'phantom',
          traceId,
          [read],
          `${describeRead(read)} holds ${element}, which nobody ever sent`,
        );
      }
      if (add.firstAttempt === undefined) {
        const rejected = add.rejected === undefined ? [] : [add.rejected];
        const explanation = `${describeRead(read)} holds ${element}, which was refused to everyone who sent it`;
        return createViolation('refused yet visible', traceId, [...rejected, read], explanation);
      }
      if (add.lastRead === read)
        return createViolation('duplicate', traceId, [read], `${describeRead(read)} holds ${element} twice`);
      add.lastRead = read;
      if (add.chainIndex >= 0) seenCount += 1;
      else if (isLarger) add.chainIndex = index;
      else return createForkViolation(traceId, previous, read);
    }
    if (previous !== undefined && seenCount !== previous.elements.length)
      return createForkViolation(traceId, previous, read);
    if (isLarger) chain.push(read);
    // A stale read may take effect before its start, so operations that ended earlier do not constrain it.
    const start = read.consistency === 'stale' ? -Infinity : read.start;
    leveledOperations.push({ level: 2 * index, start, end: read.end, operation: read });
  }
  for (const add of adds.values()) {
    if (add.firstAttempt === undefined || (add.chainIndex < 0 && add.acked === undefined)) continue;
    const level = 2 * (add.chainIndex < 0 ? chain.length : add.chainIndex) - 1;
    leveledOperations.push({ level, start: add.start, end: add.end, operation: add });
  }
  return checkOrder(traceId, leveledOperations, chain);
}

interface LeveledOperation {
  readonly level: number;
  readonly start: number;
  readonly end: number;
  readonly operation: MergedAdd | ReadOperation;
}

function checkOrder(
  traceId: string,
  leveledOperations: LeveledOperation[],
  chain: readonly ReadOperation[],
): number | Violation {
  leveledOperations.sort((a, b) => a.level - b.level);

  let latestBelow: LeveledOperation | undefined; // the last to start among all lower levels
  let latestOnLevel: LeveledOperation | undefined; // the last to start on the current level
  let level = -Infinity;
  for (const item of leveledOperations) {
    if (item.level > level) {
      if (latestOnLevel !== undefined && (latestBelow === undefined || latestOnLevel.start > latestBelow.start))
        latestBelow = latestOnLevel;
      latestOnLevel = undefined;
      level = item.level;
    }
    if (latestBelow !== undefined && item.end < latestBelow.start)
      return explainOrder(traceId, item.operation, latestBelow.operation, chain);
    if (latestOnLevel === undefined || item.start > latestOnLevel.start) latestOnLevel = item;
  }
  return chain.length;
}

/**
 * Describes a violation in which `earlierOperation` ended before `laterOperation` started, but took effect after it.
 */
function explainOrder(
  traceId: string,
  earlierOperation: MergedAdd | ReadOperation,
  laterOperation: MergedAdd | ReadOperation,
  chain: readonly ReadOperation[],
): Violation {
  if ('kind' in earlierOperation) {
    if ('kind' in laterOperation) {
      const missing = formatDifference(earlierOperation.elements, laterOperation.elements);
      const explanation = `${describeRead(laterOperation)} lacks ${missing}, which ${describeRead(earlierOperation)} had already returned`;
      return createViolation('read went backwards', traceId, [earlierOperation, laterOperation], explanation);
    }
    const firstAttempt = laterOperation.firstAttempt;
    const explanation = `${describeRead(earlierOperation)} holds ${laterOperation.element}, which was first sent later, by ${describeAdd(firstAttempt)}`;
    return createViolation(
      'read from the future',
      traceId,
      firstAttempt === undefined ? [earlierOperation] : [firstAttempt, earlierOperation],
      explanation,
    );
  }
  const acked = earlierOperation.acked;
  const ackDescription = `${earlierOperation.element}, acked to ${describeAdd(acked)}`;
  const ackedOperation = acked === undefined ? [] : [acked];
  if ('kind' in laterOperation) {
    const firstObservingRead = chain[earlierOperation.chainIndex];
    if (firstObservingRead === undefined) {
      const explanation = `${describeRead(laterOperation)} lacks ${ackDescription}; no read ever returned it`;
      return createViolation('lost ack', traceId, [...ackedOperation, laterOperation], explanation);
    }
    const explanation = `${describeRead(laterOperation)} lacks ${ackDescription}; ${describeRead(firstObservingRead)} does hold it`;
    return createViolation('stale read', traceId, [...ackedOperation, laterOperation, firstObservingRead], explanation);
  }
  const observingRead = chain[laterOperation.chainIndex];
  const laterAddDescription = `${laterOperation.element}, which was sent only after that by ${describeAdd(laterOperation.firstAttempt)}`;
  const explanation = `${observingRead === undefined ? 'a read' : describeRead(observingRead)} lacks ${ackDescription}, but holds ${laterAddDescription}`;
  const involvedOperations = [
    ...ackedOperation,
    ...(laterOperation.firstAttempt === undefined ? [] : [laterOperation.firstAttempt]),
  ];
  return createViolation(
    'acks out of order',
    traceId,
    observingRead === undefined ? involvedOperations : [...involvedOperations, observingRead],
    explanation,
  );
}

function createForkViolation(traceId: string, smaller: ReadOperation | undefined, larger: ReadOperation): Violation {
  if (smaller === undefined) throw new Error('a fork needs two reads');
  const onlyInSmaller = formatDifference(smaller.elements, larger.elements);
  const onlyInLarger = formatDifference(larger.elements, smaller.elements);
  const explanation = `${describeRead(smaller)} holds ${onlyInSmaller} but not ${onlyInLarger}; ${describeRead(larger)} the other way round`;
  return createViolation('long fork', traceId, [smaller, larger], explanation);
}

function createViolation(
  fault: Anomaly,
  trace: string,
  operations: readonly HistoryOperation[],
  explanation: string,
): Violation {
  return { ok: false, fault, trace, operations, explanation: `trace ${trace}: ${fault}: ${explanation}` };
}

function formatDifference(a: readonly string[], b: readonly string[]): string {
  const excluded = new Set(b);
  const remaining = a.filter((element) => !excluded.has(element));
  const examples = remaining.slice(0, 3).join(', ');
  return remaining.length > 3 ? `${examples} and ${remaining.length - 3} more` : examples;
}

function describeRead(read: ReadOperation): string {
  const size = read.elements.length === 1 ? '1 span' : `${read.elements.length} spans`;
  return `the ${read.consistency} read by ${read.client} [${formatInterval(read)}, ${size}]`;
}

function describeAdd(add: AddOperation | undefined): string {
  return add === undefined ? 'somebody' : `${add.client} [${formatInterval(add)}]`;
}

function formatInterval(operation: Operation): string {
  const end = operation.endMs === Infinity ? 'open' : operation.endMs.toFixed(1);
  return `${operation.startMs.toFixed(1)} to ${end} ms`;
}
