/**
 * The open alerts of a trace rule (rule AL4 in docs/protocol.md). The first ones have a slot in the state. The others
 * form the overflow, for which the state has only one bit each: their trace IDs are in the events that opened them.
 *
 * Invariant: each change of the state is made together with its transitions, so the round can end or fail anywhere.
 * Rules run concurrently, so the round can become full during any `await`.
 */
import type { AlertCloseReason, AlertTransition } from '../../common/alert-types.ts';
import type { Limits } from '../../common/limits.ts';
import type { Entry } from '../../raft/types.ts';
import { decodeStoredEvent } from './alert-event.ts';
import type { AlertLog } from './alert-log.ts';
import { getRuleKey } from './alert-rule.ts';
import { type AlertState, closeAlert, isOpen, type OverflowBatch, type TraceRuleState } from './alert-state.ts';

export type Caveats = Pick<AlertTransition, 'unconfirmed' | 'unreplicated'>;

/** What the rules of one round share. */
export interface Round {
  readonly state: AlertState;
  readonly nowMs: number;
  readonly limits: Limits;
  /** The transitions of the next event. */
  readonly transitions: AlertTransition[];
  /** Added to each alert that fires. */
  readonly caveats: Pick<AlertTransition, 'unreplicated'>;
}

/** One trace can add two transitions. */
export const isRoundFull = ({ transitions, limits }: Round): boolean =>
  transitions.length + 2 > limits.alertTransitionsMax;

export interface AlertJudge {
  /** Identifies the query. A trace that matched it is read again only if it has new spans. */
  readonly rule: object;
  /** Returns the traces that do not match once their spans in other cells count. */
  readonly findRefuted: (traceIds: readonly string[]) => Promise<ReadonlySet<string> | null>;
  /** Returns why an alert closes, or null if it stays open. Its trace matched at `matchedIndex`. */
  readonly judge: (alert: JudgedAlert, matchedIndex: number, isRefuted: boolean) => Promise<AlertCloseReason | null>;
  /** Called together with the transition that closes an alert. It may add one transition for each successor. */
  readonly onClose?: (alert: JudgedAlert) => void;
}

export interface JudgedAlert extends Caveats {
  readonly traceId: string;
  readonly firedAtMs: number;
  readonly isEdited?: true;
}

/** Closed alerts are kept for Alertmanager too. Together, a rule has at most this multiple of its open ones. */
const keptAlertsFactor = 5;
/** A round rechecks about this many alerts of an overflow that stay open. */
const maxUnchangedPerRound = 1_000;

const lastMatches = new WeakMap<object, { readonly rule: object; readonly index: number }>();
/** The last batch that was rechecked. A new leader starts again with the oldest. */
const sweptIndexes = new WeakMap<TraceRuleState, number>();

const toBit = (offset: number): bigint => 1n << BigInt(offset);
const readBits = ({ open }: OverflowBatch): bigint => BigInt(`0x${open}`);
const countBits = (batch: OverflowBatch): number => readBits(batch).toString(2).replaceAll('0', '').length;

export const countOverflow = ({ overflow }: TraceRuleState): number =>
  (overflow?.batches ?? []).reduce((sum, batch) => sum + countBits(batch), 0);

export const listOverflowBatches = ({ rules }: AlertState): OverflowBatch[][] =>
  Object.values(rules).flatMap((state) => (state.kind === 'trace' && state.overflow ? [state.overflow.batches] : []));

const pickCaveats = ({ unconfirmed, unreplicated }: Caveats): Caveats => ({
  ...(unconfirmed && { unconfirmed }),
  ...(unreplicated && { unreplicated }),
});

export class TraceAlerts {
  readonly #round: Round;
  readonly #log: AlertLog;
  readonly #state: TraceRuleState;
  /** The offset of each trace's firing in the event of a batch. */
  readonly #offsetsByBatch = new Map<OverflowBatch, ReadonlyMap<string | undefined, number>>();

  constructor(round: Round, log: AlertLog, state: TraceRuleState) {
    this.#round = round;
    this.#log = log;
    this.#state = state;
  }

  emit(transition: Pick<AlertTransition, 'state'> & Partial<AlertTransition>): void {
    const { alert, tenant } = this.#state.description;
    const { transitions, nowMs } = this.#round;
    transitions.push({ alert, tenant, timeMs: nowMs, ...transition });
    if (transition.state === 'gap') this.#state.gapAtMs = nowMs;
  }

  /** Also true for an alert that has closed recently. */
  isTracked(traceId: string): boolean {
    return this.#state.traces.some((trace) => trace.traceId === traceId);
  }

  isListedAsOpen(traceId: string): boolean {
    return this.#state.traces.some((trace) => trace.traceId === traceId && isOpen(trace));
  }

  /** Reads the event of each selected batch. */
  async isInOverflow(traceId: string, isSelected: (batch: OverflowBatch) => boolean): Promise<boolean> {
    for (const batch of this.#state.overflow?.batches.filter(isSelected) ?? []) {
      const isCommitted = batch.index > 0 && batch.index <= this.#log.lastIndex;
      if (isCommitted && !this.#offsetsByBatch.has(batch)) {
        const entry = await this.#log.readEntry(batch.index);
        const [transitions, bits] = [(entry && decodeStoredEvent(entry))?.transitions ?? [], readBits(batch)];
        const offsets = [...transitions.keys()].filter((offset) => (bits & toBit(offset)) !== 0n);
        this.#offsetsByBatch.set(batch, new Map(offsets.map((offset) => [transitions[offset]?.traceId, offset])));
      }
      const offset = this.#offsetsByBatch.get(batch)?.get(traceId);
      if (offset !== undefined && (readBits(batch) & toBit(offset)) !== 0n) return true;
    }
    return false;
  }

  /** The round must not be full, and the trace must have no open alert. */
  open(traceId: string, timeMs: number, alertCaveats: Caveats): void {
    const [state, { nowMs, transitions }, caveats] = [this.#state, this.#round, pickCaveats(alertCaveats)];
    const bit = toBit(transitions.length);
    this.emit({ state: 'firing', timeMs, traceId, ...caveats });
    state.traces = state.traces.filter((trace) => trace.traceId !== traceId);
    if (this.#hasFreeSlot) return void state.traces.push({ traceId, firedAtMs: nowMs, ...caveats });
    if (state.overflow === null || !isOpen(state.overflow)) state.overflow = { firedAtMs: nowMs, batches: [] };
    const { batches } = state.overflow;
    const last = batches.at(-1);
    if (last?.index === 0) last.open = (readBits(last) | bit).toString(16);
    else batches.push({ index: 0, firedAtMs: nowMs, open: bit.toString(16) });
  }

  /** Rechecks the alerts that have a slot. */
  async recheckTracked(judge: AlertJudge): Promise<void> {
    const traces = this.#state.traces.filter(isOpen);
    const refutedIds = await judge.findRefuted(traces.map(({ traceId }) => traceId));
    for (const trace of traces) {
      if (isRoundFull(this.#round)) return;
      const isRefuted = refutedIds?.has(trace.traceId) === true;
      const reason = await judge.judge(trace, this.#findMatchedIndex(trace, judge), isRefuted);
      if (reason === null) this.#recordMatch(trace, judge);
      else if (!isRoundFull(this.#round)) {
        this.#emitClosing(trace, reason, judge);
        closeAlert(trace, this.#round.nowMs, reason);
      }
    }
  }

  /** Rechecks a part of the overflow, continuing where the previous round stopped. Yields after each batch. */
  async *sweepOverflow(judge: AlertJudge): AsyncGenerator<void, void, void> {
    const state = this.#state;
    const { overflow } = state;
    if (overflow === null || !isOpen(overflow)) return;
    const committed = overflow.batches.filter(({ index }) => index > 0 && index <= this.#log.lastIndex);
    // All rules share the limit, so that the size of the state does not depend on their number.
    const maxBatches = this.#round.limits.alertOverflowEventsMax / listOverflowBatches(this.#round.state).length;
    const excess = committed.splice(0, Math.max(0, Math.ceil(committed.length - maxBatches)));
    const start = committed.findIndex(({ index }) => index > (sweptIndexes.get(state) ?? 0));
    const expireAll: AlertJudge = { ...judge, judge: async (...args) => (await judge.judge(...args)) ?? 'expired' };
    let unchangedCount = 0;
    for (const batch of [
      ...excess,
      ...committed.slice(Math.max(0, start)),
      ...committed.slice(0, Math.max(0, start)),
    ]) {
      if (unchangedCount >= maxUnchangedPerRound) break;
      const isExcess = excess.includes(batch);
      if (!(await this.#recheckBatch(batch, isExcess ? expireAll : judge))) break;
      if (!isExcess) sweptIndexes.set(state, batch.index);
      unchangedCount += countBits(batch);
      if (batch.open === '0') overflow.batches.splice(overflow.batches.indexOf(batch), 1);
      if (overflow.batches.length > 0) yield;
    }
    if (overflow.batches.length === 0) closeAlert(overflow, this.#round.nowMs, overflow.reason ?? 'recovered');
  }

  /** Resolves with false if the round became full first. */
  async #recheckBatch(batch: OverflowBatch, judge: AlertJudge): Promise<boolean> {
    const [round, state] = [this.#round, this.#state];
    const entry = await this.#log.readEntry(batch.index);
    const recordReason = (reason: AlertCloseReason): void => void (state.overflow && (state.overflow.reason = reason));
    if (isRoundFull(round)) return false;
    if (entry === null) {
      this.emit({ state: 'expired', reason: 'expired', count: countBits(batch) });
      recordReason('expired');
      batch.open = '0';
      return true;
    }
    const [{ firedAtMs, isEdited }, bits] = [batch, readBits(batch)];
    const alerts = (decodeStoredEvent(entry)?.transitions ?? []).flatMap(({ traceId = '', ...transition }, offset) =>
      (bits & toBit(offset)) === 0n
        ? []
        : { offset, alert: { traceId, firedAtMs, ...pickCaveats(transition), ...(isEdited && { isEdited }) } },
    );
    let refutedIds: ReadonlySet<string> | null = null;
    for (const [position, { offset, alert }] of alerts.entries()) {
      const { alertTracesMax } = round.limits;
      if (position % alertTracesMax === 0) {
        const chunk = alerts.slice(position, position + alertTracesMax);
        refutedIds = await judge.findRefuted(chunk.map((item) => item.alert.traceId));
      }
      const isRefuted = refutedIds?.has(alert.traceId) === true;
      const reason = await judge.judge(alert, this.#findMatchedIndex(batch, judge), isRefuted);
      if (isRoundFull(round)) return false;
      if (reason !== null) {
        this.#emitClosing(alert, reason, judge);
        recordReason(reason);
      } else if (this.#hasFreeSlot && !this.isTracked(alert.traceId)) {
        state.traces.push(alert);
        this.#recordMatch(alert, judge);
      } else continue;
      batch.open = (readBits(batch) & ~toBit(offset)).toString(16);
    }
    this.#recordMatch(batch, judge);
    return true;
  }

  #emitClosing(alert: JudgedAlert, reason: AlertCloseReason, judge: AlertJudge): void {
    this.emit({ state: reason === 'expired' ? 'expired' : 'resolved', reason, traceId: alert.traceId });
    judge.onClose?.(alert);
  }

  #findMatchedIndex(alerts: object, { rule }: AlertJudge): number {
    const lastMatch = lastMatches.get(alerts);
    return lastMatch?.rule === rule ? lastMatch.index : 0;
  }

  #recordMatch(alerts: { isEdited?: true }, { rule }: AlertJudge): void {
    lastMatches.set(alerts, { rule, index: this.#log.lastIndex });
    delete alerts.isEdited;
  }

  get #hasFreeSlot(): boolean {
    const [{ traces }, { alertTracesMax }] = [this.#state, this.#round.limits];
    return traces.length < keptAlertsFactor * alertTracesMax && traces.filter(isOpen).length < alertTracesMax;
  }
}

/** Derives the batches of each open overflow from the events, because a state that 1.0.0 stored lacks them. */
export async function rebuildOverflows(
  { rules, lastEventIndex }: AlertState,
  readEntry: (index: number) => Promise<Entry | null>,
): Promise<void> {
  const overflows = Object.values(rules).flatMap((state) => {
    if (state.kind !== 'trace' || state.overflow === null || !isOpen(state.overflow)) return [];
    state.overflow.batches = [];
    const knownIds = new Set(state.traces.map(({ traceId }) => traceId));
    return { key: getRuleKey(state.description), overflow: state.overflow, knownIds };
  });
  const fromMs = Math.min(...overflows.map(({ overflow }) => overflow.firedAtMs));
  for (let index = overflows.length === 0 ? 0 : lastEventIndex; index > 0;) {
    const entry = await readEntry(index);
    const event = entry && decodeStoredEvent(entry);
    if (entry === null || event === null || entry.timeMs < fromMs) return;
    for (const { key, overflow, knownIds } of overflows) {
      let bits = 0n;
      for (const [offset, transition] of [...event.transitions.entries()].toReversed()) {
        const { traceId, state } = transition;
        if (getRuleKey(transition) !== key || traceId === undefined || state === 'gap') continue;
        if (state === 'firing' && !knownIds.has(traceId) && entry.timeMs >= overflow.firedAtMs) bits |= toBit(offset);
        knownIds.add(traceId);
      }
      if (bits !== 0n) overflow.batches.unshift({ index, firedAtMs: entry.timeMs, open: bits.toString(16) });
    }
    index = event.previousIndex;
  }
}
