/**
 * Finds which calls changed, and since when. For each row of the table, and each part of the time, two shares are compared: the
 * failed or slow calls in it, and those in all other calls of the operation. So a value of a key must differ from itself at other
 * times, and from the other values now. Calls to others are compared by their number for each request.
 *
 * The limits were found with rounds of a made-up bank, and test/service/changes/rounds.test.ts holds them.
 */
import { signedLikelihoodRoot } from '../../query/analysis/likelihood-ratio.ts';
import type { Visibility } from '../../query/visibility.ts';
import { callsNotTold, type CallTable, copyOf, emptySums, type Operation, type Sums } from './call-table.ts';
import type { CallAttribute } from './watched-span.ts';

export type ChangeKind = 'failed' | 'slow' | 'calls';
type FaultKind = Exclude<ChangeKind, 'calls'>;

/** Minutes of the time that is looked at, without `end`. */
export interface Part {
  readonly begin: number;
  readonly end: number;
}

export interface CallChange extends Part {
  readonly kind: ChangeKind;
  readonly operation: Operation;
  /** null: all calls of the operation changed. */
  readonly attribute: CallAttribute | null;
  /** How clear it is. */
  readonly clearness: number;
  /** The first and the last minute in which it may have begun. */
  readonly since: readonly [number, number];
  /** The usual share of such calls, or number of calls for each request, and that of now. */
  readonly before: number;
  readonly now: number;
  /** How long the calls usually take, and how long they took: the geometric mean. */
  readonly usualMs: number;
  readonly tookMs: number;
  /** Of the row, and of all calls of the operation. */
  readonly sums: Sums;
  readonly allSums: Sums;
}

const faults: Readonly<
  Record<
    FaultKind,
    { readonly clear: number; readonly clearAmongOthers: number; readonly least: number; readonly more: number }
  >
> = {
  failed: { clear: 5.5, clearAmongOthers: 3, least: 5, more: 0.02 },
  slow: { clear: 6, clearAmongOthers: 4.5, least: 5, more: 0.1 },
};
const faultKinds = ['failed', 'slow'] as const;
/** A row differs from itself at other times. */
const clearAlone = 3;
/** A service that sends spans says itself when it is slow. What is left is the network. */
const clearIfAnswered = 10;
const callsClear = 6;
/** So many times as many calls for each request. */
const callsFactor = 1.5;
/** Numbers of calls vary by more than chance: by a share of the mean. */
const callsSpread = 0.15;
/** So many times as long, and for a change that lasts. */
const slowFactor = 2;
const slowFactorLong = 1.5;
const longMinutes = 15;
const slowerMsMin = 5;
const callsMin = 5;
const otherCallsMin = 20;
const comparedCallsMin = 10;
const minutesBefore = 5;
/** Changes that begin in these minutes explain the numbers nearly as well. */
const beginsWithin = 15;
const nearlyAsClear = 6;

/** Whether a change of this kind is clear with such numbers. */
export const isClear = (kind: FaultKind, such: number, calls: number, otherSuch: number, otherCalls: number): boolean =>
  such >= faults[kind].least && signedLikelihoodRoot(such, calls, otherSuch, otherCalls) > faults[kind].clear;

/** A part of the table that ends at `end`, without that minute, and the services that count. */
export interface LookedAt extends Part {
  readonly table: CallTable;
  readonly visibility: Visibility;
}

/** The clearest change of each row and kind, the clearest first. A job that can pause. */
export function* findingChanges({ table, visibility, begin, end }: LookedAt): Generator<void, CallChange[], void> {
  const parts = partsOf(end - begin);
  const found: CallChange[] = [];
  // Thousands of rows are looked at, and few have changed.
  const scratch = emptySums(end - begin);
  const requests = new Map<string, Sums>();
  const operations = [...table.operations.values()].filter(({ service }) => visibility.allowsService(service));
  for (const { service, name, rows } of operations) {
    const all = rows.get('');
    if (name === null && all !== undefined) requests.set(service, table.sums(all, begin, end));
  }
  for (const operation of operations) {
    const row = operation.rows.get('');
    if (row === undefined) continue;
    const allSums = table.sums(row, begin, end);
    const rowSearch = new OperationSearch(operation, allSums, parts, visibility);
    for (const { attribute, slot } of operation.rows.values()) {
      const sums = attribute === null ? allSums : table.sums({ attribute, slot }, begin, end, scratch);
      found.push(...rowSearch.changesOf(attribute, sums));
      yield;
    }
    const asked = requests.get(operation.service);
    const more = operation.isRequest || asked === undefined ? null : rowSearch.moreCalls(asked);
    if (more !== null) found.push(more);
  }
  return found.sort((one, other) => other.clearness - one.clearness);
}

class OperationSearch {
  readonly #operation: Operation;
  readonly #all: Sums;
  readonly #parts: readonly Part[];
  readonly #isAnswered: boolean;
  readonly #minutes: number;
  readonly #weather: number;

  constructor(operation: Operation, all: Sums, parts: readonly Part[], visibility: Visibility) {
    this.#operation = operation;
    this.#all = all;
    this.#parts = parts;
    this.#isAnswered = isAnswered(operation, visibility);
    this.#minutes = all.calls.length - 1;
    this.#weather = Math.sqrt(weatherOf(all));
  }

  changesOf(attribute: CallAttribute | null, sums: Sums): CallChange[] {
    const calls = sums.calls[this.#minutes] as number;
    const isOnlyValue = attribute !== null && (this.#all.calls[this.#minutes] as number) - calls <= callsNotTold;
    if (calls < callsMin || isOnlyValue) return [];
    return faultKinds.flatMap((kind) => {
      // Operations differ in how long they take.
      if (kind === 'slow' && this.#operation.name === null) return [];
      if ((sums[kind][this.#minutes] as number) < faults[kind].least) return [];
      let best: { readonly part: Part; readonly clearness: number } | null = null;
      for (const part of this.#parts) {
        const clearness = this.#clearness(kind, attribute === null, sums, part, best?.clearness ?? 0);
        if (clearness > 0) best = { part, clearness };
      }
      return best === null ? [] : [this.#change(kind, attribute, sums, best.part, best.clearness)];
    });
  }

  /** 0: it is not clear, or not clearer than `least`. */
  #clearness(kind: FaultKind, isAll: boolean, sums: Sums, part: Part, least: number): number {
    const { begin, end } = part;
    const limit = faults[kind];
    const [mine, all, last] = [sums[kind], this.#all[kind], this.#minutes];
    const calls = between(sums.calls, begin, end);
    const such = between(mine, begin, end);
    if (calls < callsMin || such < limit.least) return 0;
    const rest = (this.#all.calls[last] as number) - calls;
    const suchRest = (all[last] as number) - such;
    if (rest < otherCallsMin || such / calls - suchRest / rest < limit.more) return 0;
    // Failures have no weather, or it is news.
    const weather = kind === 'failed' ? 1 : this.#weather;
    // All values have the same weather.
    const clearness = signedLikelihoodRoot(such, calls, suchRest, rest) / (isAll ? weather : 1);
    if (clearness <= limit.clear || clearness <= least) return 0;
    if (kind === 'slow' && !this.#isMuchLonger(sums, part)) return 0;
    const own = (sums.calls[last] as number) - calls;
    if (
      own >= comparedCallsMin &&
      signedLikelihoodRoot(such, calls, (mine[last] as number) - such, own) / weather < clearAlone
    )
      return 0;
    if (kind === 'slow' && clearness < clearIfAnswered && this.#isAnswered) return 0;
    const others = between(this.#all.calls, begin, end) - calls;
    const suchOthers = between(all, begin, end) - such;
    const isLikeOthers =
      !isAll &&
      others >= comparedCallsMin &&
      signedLikelihoodRoot(such, calls, suchOthers, others) < limit.clearAmongOthers;
    return isLikeOthers ? 0 : clearness;
  }

  #isMuchLonger(sums: Sums, { begin, end }: Part): boolean {
    const { usualMs, tookMs } = this.#durations(sums, { begin, end });
    const factor = end - begin >= longMinutes ? slowFactorLong : slowFactor;
    return tookMs >= factor * usualMs && tookMs - usualMs >= slowerMsMin;
  }

  #durations(sums: Sums, { begin, end }: Part): Pick<CallChange, 'usualMs' | 'tookMs'> {
    const last = this.#minutes;
    const log = between(sums.log, begin, end);
    const calls = between(sums.calls, begin, end);
    const rest = (this.#all.calls[last] as number) - calls;
    return { usualMs: 2 ** (((this.#all.log[last] as number) - log) / rest), tookMs: 2 ** (log / calls) };
  }

  #change(kind: FaultKind, attribute: CallAttribute | null, sums: Sums, part: Part, clearness: number): CallChange {
    const { begin, end } = part;
    const [mine, all, last] = [sums[kind], this.#all[kind], this.#minutes];
    const restOf = (from: number): readonly [number, number] => [
      (all[last] as number) - between(mine, from, end),
      (this.#all.calls[last] as number) - between(sums.calls, from, end),
    ];
    const since: [number, number] = [begin, begin];
    for (let from = Math.max(1, begin - beginsWithin); from < Math.min(end, begin + beginsWithin); from += 1) {
      const other = signedLikelihoodRoot(between(mine, from, end), between(sums.calls, from, end), ...restOf(from));
      if (other <= 0 || other ** 2 <= clearness ** 2 - nearlyAsClear) continue;
      since[0] = Math.min(since[0], from);
      since[1] = Math.max(since[1], from);
    }
    const [such, rest] = restOf(begin);
    return {
      kind,
      operation: this.#operation,
      attribute,
      begin,
      end,
      clearness,
      since,
      before: such / rest,
      now: between(mine, begin, end) / between(sums.calls, begin, end),
      ...this.#durations(sums, part),
      sums: copyOf(sums),
      allSums: this.#all,
    };
  }

  /** More calls for each request that the service got. */
  moreCalls({ calls: requests }: Sums): CallChange | null {
    const { calls } = this.#all;
    const last = this.#minutes;
    let best: CallChange | null = null;
    for (const { begin, end } of this.#parts) {
      const made = between(calls, begin, end);
      const asked = between(requests, begin, end);
      const [madeElse, askedElse] = [(calls[last] as number) - made, (requests[last] as number) - asked];
      if (made < otherCallsMin || asked === 0 || madeElse <= 0 || askedElse <= 0) continue;
      const [before, now] = [madeElse / askedElse, made / asked];
      // What ended is no rise: there must have been fewer before, too.
      const atFirst = (calls[begin] as number) / (requests[begin] as number);
      if (!(now > callsFactor * before && now > callsFactor * atFirst)) continue;
      const expected = asked * before;
      const spread = (callsSpread * expected) ** 2 * (1 / (end - begin) + 1 / (last - end + begin));
      const clearness = (made - expected) / Math.sqrt(expected + expected ** 2 / madeElse + spread);
      if (clearness <= callsClear || clearness <= (best?.clearness ?? 0)) continue;
      best = {
        kind: 'calls',
        operation: this.#operation,
        attribute: null,
        begin,
        end,
        clearness,
        since: [begin, begin],
        before,
        now,
        ...this.#durations(this.#all, { begin, end }),
        sums: this.#all,
        allSums: this.#all,
      };
    }
    return best;
  }
}

/** Whether the calls go to a service that sends spans itself. */
export const isAnswered = ({ callee }: Operation, visibility: Visibility): boolean =>
  callee !== null && visibility.allowsService(callee);

export const between = (sums: Float64Array, begin: number, end: number): number =>
  (sums[end] as number) - (sums[begin] as number);

const lengths = [2, 3, 4, 6, 8, 10, 12, 15, 20, 25, 30, 40, 50, 60, 80, 100, 120, 160];
const beginsMax = 32;

/** Parts that last until now, and parts that ended. The longer ago they began, the fewer there are. */
function partsOf(minutes: number): Part[] {
  const parts: Part[] = [];
  let begin = minutesBefore;
  while (begin < minutes) {
    parts.push({ begin, end: minutes });
    for (const length of lengths) if (begin + length < minutes - 1) parts.push({ begin, end: begin + length });
    begin += Math.max(1, Math.floor((minutes - begin) / beginsMax));
  }
  return parts;
}

/**
 * How much more the share of slow calls varies from minute to minute than chance explains: 1 or more. Real systems have caches,
 * neighbours and collections of garbage. The upper quartile over parts of the time, so that one change does not count.
 */
function weatherOf({ calls, slow }: Sums): number {
  const minutes = calls.length - 1;
  const all = calls[minutes] as number;
  const share = (slow[minutes] as number) / all;
  if (!(share > 0 && share < 1)) return 1;
  let step = 2;
  while (step < minutes / 6 && (all / minutes) * step * share < slowCallsMin) step += 1;
  const variations: number[] = [];
  for (let begin = 0; begin + step <= minutes; begin += step) {
    const made = between(calls, begin, begin + step);
    if (made > 0)
      variations.push((between(slow, begin, begin + step) - made * share) ** 2 / (made * share * (1 - share)));
  }
  variations.sort((one, other) => one - other);
  return Math.max(1, (variations[Math.floor(0.75 * variations.length)] ?? 0) / upperQuartile);
}
const slowCallsMin = 3;
/** Of the square of a normal variable. */
const upperQuartile = 1.32;
