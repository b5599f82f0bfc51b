/**
 * How many calls each operation had in each of the last minutes, how many of them failed or were slow, and how long they took:
 * all of them, and those with one value of a key. The memory never grows: once it is full, the rows with the fewest calls go.
 */
import { limits } from '../../common/limits.ts';
import type { Visibility } from '../../query/visibility.ts';
import { invariant } from '../../raft/invariant.ts';
import type { Attribute, CallAttribute } from './watched-span.ts';

/** Three hours, and some minutes before them to compare with. */
export const minutesKept = 184;
const bytesPerMinute = 10;
/** Of the objects that a row needs, about. */
const rowBytes = minutesKept * bytesPerMinute + 128;
/** For the operations, the keys, and the traces that are not complete. */
const otherBytes = 1024 * 1024;
const rowsMax = Math.floor((limits.watchedCallsBytesMax - otherBytes) / rowBytes);
const countMax = 65_535;
/**
 * The first calls of an operation are not told apart by attributes. Otherwise names that are made of ids would fill the table with
 * rows that are never used.
 */
export const callsNotTold = 20;
/** So many rows go at a time. */
const droppedShare = 1 / 8;

/** Calls of one service that have the same name, kind and address. */
export interface Operation {
  /** Its place in the table. */
  readonly id: string;
  readonly service: string;
  /** null: all that the service is asked for. */
  readonly name: string | null;
  readonly kind: number;
  /** Of a call to others. */
  readonly to: Attribute | null;
  /** What others ask of the service, and not what it asks of others. */
  readonly isRequest: boolean;
  readonly usual: UsualDuration;
  /** The service that answers these calls, if it sends spans, too. */
  callee: string | null;
  /** All that the service is asked for, if this is a part of it. */
  readonly whole: Operation | null;
  /** By the id of the attribute; '' stands for all calls. */
  readonly rows: Map<string, Row>;
  calls: number;
  /** Others had more calls. */
  isDropped: boolean;
}

/** What tells operations apart. */
export type OperationLabels = Pick<Operation, 'service' | 'name' | 'kind' | 'to' | 'isRequest'>;

export interface Row {
  readonly attribute: CallAttribute | null;
  readonly slot: number;
}

export interface CountedCall {
  readonly minute: number;
  readonly hasFailed: boolean;
  readonly isSlow: boolean;
  readonly tookMs: number;
}

/** `x[b] - x[a]` is the sum of the minutes from a to b, without b. */
export interface Sums {
  readonly calls: Float64Array;
  readonly failed: Float64Array;
  readonly slow: Float64Array;
  /** Of log2 of the durations in ms. */
  readonly log: Float64Array;
}

const columns = 3;

export class CallTable {
  readonly operations = new Map<string, Operation>();
  /** By minute, column and slot, so that an old minute is cleared at once. */
  readonly #counts = new Uint16Array(minutesKept * columns * rowsMax);
  readonly #logs = new Float32Array(minutesKept * rowsMax);
  readonly #free = Array.from({ length: rowsMax }, (_, slot) => rowsMax - 1 - slot);
  /** The last minute that may have calls, since the Unix epoch. */
  #last = -1;

  /** The first minute in which these services have calls; after all others if they have none. */
  firstMinute(visibility: Visibility): number {
    const all = [...this.operations.values()].filter(({ service }) => visibility.allowsService(service));
    const slots = all.flatMap(({ rows }) => rows.get('')?.slot ?? []);
    for (let minute = Math.max(0, this.#last - minutesKept + 1); minute <= this.#last; minute += 1) {
      const at = (minute % minutesKept) * columns * rowsMax;
      if (slots.some((slot) => this.#counts[at + slot] !== 0)) return minute;
    }
    return this.#last + 1;
  }

  /** Forgets what is too old at this minute. */
  reach(minute: number): void {
    if (minute <= this.#last) return;
    for (let next = Math.max(this.#last + 1, minute - minutesKept + 1); next <= minute; next += 1) {
      const at = next % minutesKept;
      this.#counts.fill(0, at * columns * rowsMax, (at + 1) * columns * rowsMax);
      this.#logs.fill(0, at * rowsMax, (at + 1) * rowsMax);
    }
    this.#last = minute;
  }

  /** Clocks may be wrong, and spans late. */
  counts(minute: number): boolean {
    return minute <= this.#last && minute > this.#last - minutesKept;
  }

  operation(wanted: OperationLabels): Operation {
    const { service, name, kind, to, isRequest } = wanted;
    const id = `${service}\0${kind}\0${name ?? '\0'}\0${to?.value ?? ''}`;
    const known = this.operations.get(id);
    if (known !== undefined) return known;
    const isPart = isRequest && name !== null;
    const whole = isPart ? this.operation({ service, name: null, kind: 0, to: null, isRequest }) : null;
    const rest = { usual: new UsualDuration(), callee: null, whole, rows: new Map(), calls: 0, isDropped: false };
    const operation: Operation = { ...wanted, id, ...rest };
    this.operations.set(id, operation);
    return operation;
  }

  /** A call also counts for each of its attributes. */
  add(given: Operation, attributes: readonly CallAttribute[], call: CountedCall): void {
    invariant(this.counts(call.minute), 'the minute is counted');
    // It may have been dropped since the caller got it.
    const operation = given.isDropped ? this.operation(given) : given;
    operation.calls += 1;
    this.#add(this.#row(operation, null), call);
    if (operation.calls > callsNotTold)
      for (const attribute of attributes) this.#add(this.#row(operation, attribute), call);
  }

  #add({ slot }: Row, { minute, hasFailed, isSlow, tookMs }: CountedCall): void {
    const at = (minute % minutesKept) * columns * rowsMax + slot;
    const calls = this.#counts[at] as number;
    if (calls === countMax) return;
    this.#counts[at] = calls + 1;
    if (hasFailed) this.#counts[at + rowsMax] = (this.#counts[at + rowsMax] as number) + 1;
    if (isSlow) this.#counts[at + 2 * rowsMax] = (this.#counts[at + 2 * rowsMax] as number) + 1;
    const log = (minute % minutesKept) * rowsMax + slot;
    this.#logs[log] = (this.#logs[log] as number) + Math.log2(Math.max(tookMs, shortestMs));
  }

  #row(operation: Operation, attribute: CallAttribute | null): Row {
    if (operation.isDropped) return this.#row(this.operation(operation), attribute);
    const id = attribute === null ? '' : attribute.id;
    const known = operation.rows.get(id);
    if (known !== undefined) return known;
    if (this.#free.length === 0) {
      this.#dropSmallest();
      return this.#row(operation, attribute);
    }
    const slot = this.#free.pop();
    invariant(slot !== undefined, 'there is room for a row');
    const row = { attribute, slot };
    operation.rows.set(id, row);
    return row;
  }

  #dropSmallest(): void {
    const rows = [...this.operations.values()].flatMap((operation) =>
      [...operation.rows].map(([key, row]) => ({ operation, key, row, calls: this.#callsOf(row) })),
    );
    // The row of all calls of an operation goes last.
    rows.sort((one, other) => one.calls - other.calls || (one.key === '' ? 1 : 0) - (other.key === '' ? 1 : 0));
    for (const { operation, key, row } of rows.slice(0, Math.ceil(rowsMax * droppedShare))) {
      operation.rows.delete(key);
      this.#clear(row);
      this.#free.push(row.slot);
    }
    for (const operation of this.operations.values()) if (!operation.rows.has('')) this.#forget(operation);
  }

  #forget(operation: Operation): void {
    for (const row of operation.rows.values()) {
      this.#clear(row);
      this.#free.push(row.slot);
    }
    operation.rows.clear();
    operation.isDropped = true;
    this.operations.delete(operation.id);
  }

  #clear({ slot }: Row): void {
    for (let at = 0; at < minutesKept * columns; at += 1) this.#counts[at * rowsMax + slot] = 0;
    for (let at = 0; at < minutesKept; at += 1) this.#logs[at * rowsMax + slot] = 0;
  }

  #callsOf({ slot }: Row): number {
    let calls = 0;
    for (let at = 0; at < minutesKept; at += 1) calls += this.#counts[at * columns * rowsMax + slot] as number;
    return calls;
  }

  /** Of the minutes from `from` to `to`, without `to`. They are written over `into`. */
  sums({ slot }: Row, from: number, to: number, into = emptySums(to - from)): Sums {
    const { calls, failed, slow, log } = into;
    for (let step = 0; step < to - from; step += 1) {
      const minute = (from + step) % minutesKept;
      const at = minute * columns * rowsMax + slot;
      calls[step + 1] = (calls[step] as number) + (this.#counts[at] as number);
      failed[step + 1] = (failed[step] as number) + (this.#counts[at + rowsMax] as number);
      slow[step + 1] = (slow[step] as number) + (this.#counts[at + 2 * rowsMax] as number);
      log[step + 1] = (log[step] as number) + (this.#logs[minute * rowsMax + slot] as number);
    }
    return into;
  }
}

export function emptySums(minutes: number): Sums {
  const [calls, failed, slow, log] = Array.from({ length: 4 }, () => new Float64Array(minutes + 1));
  return { calls, failed, slow, log } as Sums;
}

export const copyOf = ({ calls, failed, slow, log }: Sums): Sums => ({
  calls: calls.slice(),
  failed: failed.slice(),
  slow: slow.slice(),
  log: log.slice(),
});

const shortestMs = 0.001;

/**
 * The duration that 95 % of the calls of an operation usually do not exceed: the median of that limit over parts of the time, so
 * that some slow minutes do not change it.
 */
const share = 0.95;
const partMinutes = 5;
/** A part has at least as many calls, or lasts longer. */
const callsMin = 20;
/** Of a part, the first ones count. */
const callsMax = 512;
/** Three hours. */
const partsKept = 36;

class UsualDuration {
  /** Until there have been enough calls, none is slow. */
  limitMs = Infinity;
  readonly #limits: number[] = [];
  #open: number[] = [];
  #part = 0;

  add(tookMs: number, minute: number): void {
    const part = Math.floor(minute / partMinutes);
    if (this.#open.length >= callsMin && (part !== this.#part || this.#limits.length === 0)) this.#close();
    this.#part = part;
    if (this.#open.length < callsMax) this.#open.push(tookMs);
  }

  #close(): void {
    const calls = this.#open.sort((a, b) => a - b);
    this.#limits.push(calls[Math.floor(share * calls.length)] as number);
    if (this.#limits.length > partsKept) this.#limits.shift();
    this.#open = [];
    const thresholds = this.#limits.toSorted((a, b) => a - b);
    this.limitMs = thresholds[Math.floor((thresholds.length - 1) / 2)] as number;
  }
}
