/**
 * What a replica has promised, in a small file beside the log (rule A1). LevelDB can lose data without a sign; this
 * file must not. It has four slots. Generation g is written twice, to slot 2(g mod 2) and the one after it, so a torn
 * write leaves the generation before intact. Must always hold: the state read after a crash is the last one whose write
 * resolved, or one that was passed to `write` later.
 */
import type { SlotFile } from '../../platform/slot-file.ts';
import { formatRange, formatReleases } from '../../raft/format-level.ts';
import { CorruptionError, UnsupportedFormatError } from '../damaged.ts';
import { invariant } from '../../raft/invariant.ts';
import { decodeJsonRecord, encodeJsonRecord, readFields, toDataView } from '../record.ts';
import {
  logIndex,
  storedPosition,
  nullable,
  orElse,
  type Read,
  storedReplica,
  shape,
  term,
  text,
  wholeNumber,
} from '../shape.ts';
import { configurationAt } from './configuration-record.ts';
import { writeFailure } from './write-failure.ts';

export type HardState = Read<typeof hardState>;
const hardState = shape({
  /** null until the cluster is founded. */
  clusterId: nullable(text),
  /** The name of this data directory, in hex. A replaced disk gets another one (rule B2). */
  incarnation: text,
  term,
  vote: nullable(storedReplica),
  /** The promised tail: the end of the log by which this replica votes (rule A2). */
  promised: storedPosition,
  /** min(commit index, durable last index). */
  commit: logIndex,
  /** The epoch of the mode: even is CP, odd is AP. This node acknowledges as it says (rule H6). */
  modeEpoch: wholeNumber,
  /** The end of the own log, or an entry shortly before it; null while there is none (rule H12). */
  own: orElse(nullable(storedPosition), null),
  /** The newest configuration at or below `commit`; null while that is the one in the base of the log (rule G4). */
  configuration: orElse(nullable(configurationAt), null),
  // Before its cluster was founded, 0.2.0-dev did not write the configuration and these two.
  /** The format level of the cluster, as far as it is known to be committed (rule B4). */
  formatLevel: orElse(wholeNumber, 1),
  /** The newest format level that this disk may hold. It is written here before anything of that level is written. */
  formatLevelWritten: orElse(wholeNumber, 1),
});
const writes = shape({ counter: wholeNumber });

/**
 * The condition of the file.
 * - `none`: all that was written is intact. A kill may have interrupted a write between its two copies.
 * - `fresh`: nothing was ever written.
 * - `copy damaged`: the newest generation has one intact copy.
 * - `generation lost`: one generation has no intact copy. A power cut tore its write, or the newest state is damaged.
 * - `unreadable`: something was written, but nothing is intact. The directory becomes a new incarnation (rule A3).
 */
export type HardStateProblem = 'none' | 'fresh' | 'copy damaged' | 'generation lost' | 'unreadable';

export const hardStateSlots = { slotBytes: 4096, slotCount: 4 } as const;
const copies = 2;
const formatVersion = 1;
/**
 * The build 0.2.0-dev wrote format 2, and takes a format 1 of today for damage: it would forget what it has promised. So
 * its directories continue with format 3. That has the fields of format 1, and a number that 0.2.0-dev refuses. The next
 * new format is 4.
 */
const formatAfterEarlyBuild = 3;
const lengthBytes = 4;

export interface Generation {
  readonly counter: number;
  readonly state: HardState;
  readonly format: typeof formatVersion | typeof formatAfterEarlyBuild;
}

export class HardStateFile {
  readonly #slots: SlotFile;
  /** The condition of the file when it was opened. */
  readonly problem: HardStateProblem;
  /** The number of writes before this run, as the file tells it (rule A3). */
  readonly counterFound: number;
  readonly #format: Generation['format'];
  #counter: number;
  #state: HardState | null;
  /** The newest state asked for. */
  #requested: HardState | null;
  #writing: Promise<void> | null = null;
  /** The write after the one in flight. */
  #next: Promise<void> | null = null;
  #failure: Error | null = null;
  /** The copies of the generation that is being written; one write is in flight. */
  readonly #copies = new Uint8Array(copies * hardStateSlots.slotBytes);

  private constructor(slots: SlotFile, newest: Generation | null, problem: HardStateProblem) {
    this.#slots = slots;
    this.problem = problem;
    this.counterFound = newest?.counter ?? 0;
    this.#format = newest?.format ?? formatVersion;
    this.#counter = this.counterFound;
    this.#state = newest?.state ?? null;
    this.#requested = this.#state;
  }

  /**
   * Reads the file. If it holds a state, `open` writes that state once more: the read may have come from memory that
   * the system had not yet written to disk, and the write heals a damaged copy. `slots` has the shape `hardStateSlots`.
   * `newest` is the newest format level that this binary reads. Rejects with `UnsupportedFormatError`, before anything
   * is written, when the directory may hold a newer one.
   */
  static async open(slots: SlotFile, newest = formatRange.newest): Promise<HardStateFile> {
    const { slotBytes, slotCount } = hardStateSlots;
    invariant(
      slots.slotBytes === slotBytes && slots.slotCount === slotCount,
      'the hard-state file has four slots of 4096 bytes',
    );
    const found = readHardState(await slots.read(), newest);
    const file = new HardStateFile(slots, found.newest, found.problem);
    if (found.newest !== null) await file.write(found.newest.state);
    return file;
  }

  /** The newest durable state; null before the first write, and when the file was unreadable. */
  get state(): HardState | null {
    return this.#state;
  }
  /** The newest state asked for, durable or on its way. */
  get requested(): HardState | null {
    return this.#requested;
  }
  /** Writes so far, those before this opening included. */
  get counter(): number {
    return this.#counter;
  }

  /**
   * Resolves when this state, or one requested after it, is durable. One write is in flight at a time. After it, only
   * the newest of the states requested meanwhile is written. A rejection is final: every later call rejects, too (rule
   * A5).
   */
  write(state: HardState): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    assertFollows(this.#requested, state);
    this.#requested = state;
    if (this.#next !== null) return this.#next;
    if (this.#writing === null) return this.#start();
    this.#next = this.#writing.then(() => this.#start());
    return this.#next;
  }

  /**
   * Begins another life of this directory, at an operator's request (`quorate recover`). It gets another cluster and
   * incarnation, so that no node takes it for the voter that it was: a voter never takes a promise back. Only while
   * nothing else is written.
   */
  refound(state: HardState): Promise<void> {
    const before = this.#requested;
    invariant(this.#writing === null && this.#next === null, 'a hard state is founded again before it is used');
    invariant(
      before === null || (before.incarnation !== state.incarnation && before.clusterId !== state.clusterId),
      'another life has another incarnation and another cluster',
    );
    this.#requested = null;
    return this.write(state);
  }

  #start(): Promise<void> {
    this.#next = null;
    this.#writing = this.#writeRequested();
    return this.#writing;
  }

  async #writeRequested(): Promise<void> {
    const state = this.#requested;
    invariant(state !== null, 'a write has a state');
    const counter = this.#counter + 1;
    this.#encode({ counter, state, format: this.#format });
    try {
      await this.#slots.write(copies * (counter % 2), this.#copies);
    } catch (error) {
      this.#failure ??= writeFailure('the hard state', error);
      throw this.#failure;
    }
    this.#counter = counter;
    this.#state = state;
    this.#writing = null;
  }

  #encode(generation: Generation): void {
    const { slotBytes } = hardStateSlots;
    encodeSlot(generation, this.#copies.subarray(0, slotBytes));
    for (let copy = 1; copy < copies; copy += 1) this.#copies.copyWithin(copy * slotBytes, 0, slotBytes);
  }

  async close(): Promise<void> {
    this.#failure ??= new Error('the hard-state file is closed');
    await (this.#next ?? this.#writing)?.catch(() => undefined);
    await this.#slots.close();
  }
}

/**
 * The newest intact generation in the slots of a hard-state file, and the condition of the slots. Throws
 * `UnsupportedFormatError` when the directory may hold data above the format level `newest`.
 */
export function readHardState(
  slots: readonly Uint8Array[],
  newest = formatRange.newest,
): { newest: Generation | null; problem: HardStateProblem } {
  return judge(slots.map((slot, position) => readSlot(slot, position, newest)));
}

/** What may never be taken back: an incarnation, a cluster, a term, a vote (thesis figure 3.1). */
function assertFollows(before: HardState | null, after: HardState): void {
  if (before === null) return;
  invariant(after.incarnation === before.incarnation, 'hard state belongs to one incarnation');
  invariant(before.clusterId === null || after.clusterId === before.clusterId, 'hard state belongs to one cluster');
  invariant(after.term >= before.term, `term ${after.term} would take back term ${before.term}`);
  invariant(
    after.term > before.term || before.vote === null || after.vote === before.vote,
    `a second vote in term ${after.term}`,
  );
  invariant(
    (after.configuration?.index ?? 0) >= (before.configuration?.index ?? 0),
    'the committed configuration never goes back',
  );
  invariant(
    after.formatLevel >= before.formatLevel && after.formatLevelWritten >= before.formatLevelWritten,
    'a format level never goes back',
  );
  invariant(after.modeEpoch >= before.modeEpoch, `mode epoch ${after.modeEpoch} would take back ${before.modeEpoch}`);
}

/** Slot: length u32 of the record | JSON record | zeros. */
function encodeSlot({ counter, state, format }: Generation, slot: Uint8Array): void {
  invariant(state.formatLevel <= state.formatLevelWritten, 'what is in force was written');
  // For an older binary, which cannot read the rest: it tells the operator to start this release.
  const release = formatReleases[state.formatLevelWritten];
  // Quorate 0.2 reads level 1 and needs `sealed`, which never meant anything.
  const forOld = state.formatLevelWritten < 2 ? { sealed: false } : {};
  const record = encodeJsonRecord({ format, counter, release, ...state, ...forOld });
  invariant(lengthBytes + record.length <= slot.length, 'hard state must fit into a slot');
  toDataView(slot).setUint32(0, record.length);
  slot.set(record, lengthBytes);
  slot.fill(0, lengthBytes + record.length);
}

type Slot = Generation | 'empty' | 'damaged';

function readSlot(slot: Uint8Array, position: number, newest: number): Slot {
  if (slot.every((byte) => byte === 0)) return 'empty';
  try {
    const length = toDataView(slot).getUint32(0);
    const where = `slot ${position} of the hard state`;
    if (length > slot.length - lengthBytes) throw new CorruptionError(where, 'its length does not fit');
    const generation = decodeGeneration(slot.subarray(lengthBytes, lengthBytes + length), where, newest);
    return generation.counter % 2 === Math.floor(position / copies) ? generation : 'damaged';
  } catch (error) {
    if (error instanceof CorruptionError) return 'damaged';
    throw error;
  }
}

function decodeGeneration(record: Uint8Array, where: string, newest: number): Generation {
  const fields = decodeJsonRecord(record, where);
  const { format, formatLevelWritten } = fields;
  const release = typeof fields['release'] === 'string' ? fields['release'] : undefined;
  if (typeof format === 'number' && format > formatAfterEarlyBuild) {
    throw new UnsupportedFormatError(where, `hard-state format ${format}`, release);
  }
  if (typeof formatLevelWritten === 'number' && formatLevelWritten > newest) {
    throw new UnsupportedFormatError(where, `format level ${formatLevelWritten}`, release);
  }
  return {
    ...readFields(writes, fields, where),
    state: readFields(hardState, fields, where),
    format: format === formatVersion ? formatVersion : formatAfterEarlyBuild,
  };
}

function judge(slots: readonly Slot[]): { newest: Generation | null; problem: HardStateProblem } {
  const intact = slots.filter((slot): slot is Generation => typeof slot === 'object');
  const newest = intact.reduce<Generation | null>(
    (best, slot) => (slot.counter > (best?.counter ?? 0) ? slot : best),
    null,
  );
  if (newest === null) return { newest, problem: slots.every((slot) => slot === 'empty') ? 'fresh' : 'unreadable' };
  const copiesOf = (counter: number): number => intact.filter((slot) => slot.counter === counter).length;
  const before = newest.counter - 1;
  if (before > 0 && copiesOf(before) === 0) return { newest, problem: 'generation lost' };
  const isWhole = (counter: number): boolean => copiesOf(counter) === copies || isInterrupted(slots, counter);
  const whole = isWhole(newest.counter) && (before === 0 || isWhole(before));
  return { newest, problem: whole ? 'none' : 'copy damaged' };
}

/** The kernel checks for SIGKILL between the pages of a write, so the second slot can still hold what it held before. */
function isInterrupted(slots: readonly Slot[], counter: number): boolean {
  const [first, second] = slots.slice(copies * (counter % 2));
  if (typeof first !== 'object' || first.counter !== counter) return false;
  // Generations 1 and 2 are the first in their slots.
  return typeof second === 'object' ? second.counter < counter : second === 'empty' && counter <= 2;
}
