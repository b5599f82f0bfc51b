/**
 * A replica's Raft hard state, stored in a small file next to the log (rule A1 in docs/protocol.md). LevelDB can lose
 * data silently, and this file must not. The file has four slots. Generation g is written to both slot 2(g mod 2) and
 * the next slot, so a torn write leaves the previous generation intact.
 *
 * Invariant: the state read after a crash is the last one whose write resolved, or one that was passed to `write`
 * later.
 */
import type { SlotFile } from '../../platform/slot-file.ts';
import { supportedFormatLevels, firstReleaseByFormatLevel } from '../../raft/format-level.ts';
import { invariant } from '../../raft/invariant.ts';
import { decodeJsonRecord, encodeJsonRecord, validateFields, toDataView } from '../record.ts';
import {
  list,
  literal,
  logIndex,
  storedPosition,
  nullable,
  optional,
  storedEntryRef,
  withDefault,
  type Read,
  storedReplica,
  shape,
  term,
  string,
  wholeNumber,
} from '../shape.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { indexedConfiguration } from './configuration-record.ts';
import { createWriteError } from './write-failure.ts';

export type HardState = Read<typeof hardState>;
const hardState = shape({
  /** Null until the cluster is bootstrapped. */
  clusterId: nullable(string),
  /** The hex ID of this data directory. A replacement disk gets a new one (rule B2). */
  incarnation: string,
  term,
  vote: nullable(storedReplica),
  /**
   * The durable tail: the last log position that this replica has confirmed as durable. When voting, the replica
   * compares a candidate's log with this position (rule A2).
   */
  promised: storedPosition,
  /** min(commit index, durable last index). */
  commit: logIndex,
  /** The mode epoch: even means CP, and odd means AP. It determines how this node acknowledges writes (rule H6). */
  modeEpoch: wholeNumber,
  /** The end of the local log, or an entry shortly before it. Null if there is no local log (rule H12). */
  own: withDefault(nullable(storedPosition), null),
  /** The newest configuration at or below `commit`. Null while the log's base has that configuration (rule G4). */
  configuration: withDefault(nullable(indexedConfiguration), null),
  // The 0.2.0-dev build omitted `configuration` and the next two fields until its cluster was bootstrapped.
  /** The highest format level of the cluster that is known to be committed (rule B4). */
  formatLevel: withDefault(wholeNumber, 1),
  /**
   * The highest format level that data on this disk may have. It is raised before any data of that level is written.
   */
  formatLevelWritten: withDefault(wholeNumber, 1),
  /** The newest applied `policy` entry at or below `commit`, if there is one (rule SP3). */
  policy: optional(storedEntryRef),
  /** Digests of the safety settings that the leader may record on this node's behalf (rule SP6). */
  reportedSettings: optional(list(string)),
  /** Set while the log is being copied from a donor. The replica has not started yet (rule P10). */
  isTransferring: optional(literal(true)),
});
const counterField = shape({ counter: wholeNumber });

/**
 * The condition of the file:
 *
 * - `none`: everything written is intact, although a kill may have interrupted a write between its two copies.
 * - `fresh`: nothing was ever written.
 * - `copy damaged`: a generation has only one intact copy.
 * - `generation lost`: a generation has no intact copy. Either a power failure tore its write, or the newest state is
 *   corrupt.
 * - `unreadable`: the file was written, but no slot is intact. The directory becomes a new incarnation (rule A3).
 */
export type HardStateProblem = 'none' | 'fresh' | 'copy damaged' | 'generation lost' | 'unreadable';

export const hardStateSlots = { slotBytes: 4096, slotCount: 4 } as const;
const copyCount = 2;
const formatVersion = 1;
/**
 * The 0.2.0-dev build wrote format 2. It treats the current format 1 as corruption, and would discard the hard state
 * after a downgrade. Directories from that build therefore continue with format 3, which has the same fields as format
 * 1, but which 0.2.0-dev rejects as too new. The next new format must be 4.
 */
const prereleaseUpgradeFormat = 3;
const lengthBytes = 4;

export interface HardStateGeneration {
  readonly counter: number;
  readonly state: HardState;
  readonly format: typeof formatVersion | typeof prereleaseUpgradeFormat;
}

export class HardStateFile {
  readonly #slots: SlotFile;
  /** The condition of the file when it was opened. */
  readonly problem: HardStateProblem;
  /** The write counter that the file had when it was opened (rule A3). */
  readonly initialCounter: number;
  readonly #format: HardStateGeneration['format'];
  #counter: number;
  #state: HardState | null;
  /** The newest state passed to `write`. */
  #requestedState: HardState | null;
  #activeWrite: Promise<void> | null = null;
  /** The write queued behind the one in flight. */
  #queuedWrite: Promise<void> | null = null;
  #failure: Error | null = null;
  /** Holds both copies of the generation being written. One buffer is enough, because only one write is in flight. */
  readonly #buffer = new Uint8Array(copyCount * hardStateSlots.slotBytes);

  private constructor(slots: SlotFile, newest: HardStateGeneration | null, problem: HardStateProblem) {
    this.#slots = slots;
    this.problem = problem;
    this.initialCounter = newest?.counter ?? 0;
    this.#format = newest?.format ?? formatVersion;
    this.#counter = this.initialCounter;
    this.#state = newest?.state ?? null;
    this.#requestedState = this.#state;
  }

  /**
   * Reads the file and rewrites its state, if it has one: the read may have come from unsynced page cache, and the
   * write also repairs a corrupt copy. `slots` must have the layout `hardStateSlots`. Rejects with
   * `UnsupportedFormatError`, before writing anything, if the directory may contain data above `maxFormatLevel`.
   */
  static async open(slots: SlotFile, maxFormatLevel = supportedFormatLevels.newest): Promise<HardStateFile> {
    const { slotBytes, slotCount } = hardStateSlots;
    invariant(
      slots.slotBytes === slotBytes && slots.slotCount === slotCount,
      'the hard-state file must have four slots of 4096 bytes',
    );
    const storedState = readHardState(await slots.read(), maxFormatLevel);
    const file = new HardStateFile(slots, storedState.newest, storedState.problem);
    if (storedState.newest !== null) await file.write(storedState.newest.state);
    return file;
  }

  /** The newest durable state. Null before the first write, or if the file was unreadable. */
  get state(): HardState | null {
    return this.#state;
  }
  /** The newest state passed to `write`, which may not be durable yet. */
  get requestedState(): HardState | null {
    return this.#requestedState;
  }
  get isWriting(): boolean {
    return this.#activeWrite !== null;
  }
  /** The total number of writes, including those of earlier runs. */
  get counter(): number {
    return this.#counter;
  }

  /**
   * Resolves when this state or a later one is durable. Only one write is in flight at a time, and states submitted in
   * the meantime are coalesced into the newest. A failure is permanent: all later calls reject too (rule A5).
   */
  write(state: HardState): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    assertNoRegression(this.#requestedState, state);
    this.#requestedState = state;
    if (this.#queuedWrite !== null) return this.#queuedWrite;
    if (this.#activeWrite === null) return this.#startWrite();
    this.#queuedWrite = this.#activeWrite.then(() => this.#startWrite());
    return this.#queuedWrite;
  }

  /**
   * Gives the directory a new cluster ID and incarnation, for `quorate recover`. This resets the term, vote and tail,
   * which a voter must never do, so the new identity keeps other nodes from mistaking the directory for the old voter.
   * No other write may be in flight.
   */
  reinitialize(state: HardState): Promise<void> {
    const previousState = this.#requestedState;
    invariant(
      this.#activeWrite === null && this.#queuedWrite === null,
      'cannot reinitialize the hard state while a write is pending',
    );
    invariant(
      previousState === null ||
        (previousState.incarnation !== state.incarnation && previousState.clusterId !== state.clusterId),
      'a reinitialized hard state must have a new incarnation and cluster ID',
    );
    this.#requestedState = null;
    return this.write(state);
  }

  #startWrite(): Promise<void> {
    this.#queuedWrite = null;
    this.#activeWrite = this.#writeRequestedState();
    return this.#activeWrite;
  }

  async #writeRequestedState(): Promise<void> {
    const state = this.#requestedState;
    invariant(state !== null, 'no hard state to write');
    const counter = this.#counter + 1;
    this.#encode({ counter, state, format: this.#format });
    try {
      await this.#slots.write(copyCount * (counter % 2), this.#buffer);
    } catch (error) {
      this.#failure ??= createWriteError('the hard state', error);
      throw this.#failure;
    }
    this.#counter = counter;
    this.#state = state;
    this.#activeWrite = null;
  }

  #encode(generation: HardStateGeneration): void {
    const { slotBytes } = hardStateSlots;
    encodeSlot(generation, this.#buffer.subarray(0, slotBytes));
    for (let copy = 1; copy < copyCount; copy += 1) this.#buffer.copyWithin(copy * slotBytes, 0, slotBytes);
  }

  async close(): Promise<void> {
    this.#failure ??= new Error('the hard-state file is closed');
    await (this.#queuedWrite ?? this.#activeWrite)?.catch(() => undefined);
    await this.#slots.close();
  }
}

/**
 * Returns the newest intact generation and the condition of the slots. Throws `UnsupportedFormatError` if the directory
 * may contain data above `maxFormatLevel`.
 */
export function readHardState(
  slots: readonly Uint8Array[],
  maxFormatLevel = supportedFormatLevels.newest,
): { newest: HardStateGeneration | null; problem: HardStateProblem } {
  return assessSlots(slots.map((slot, position) => readSlot(slot, position, maxFormatLevel)));
}

/** Asserts that the incarnation, cluster, term and vote never regress (Raft thesis, figure 3.1). */
function assertNoRegression(previousState: HardState | null, nextState: HardState): void {
  if (previousState === null) return;
  invariant(nextState.incarnation === previousState.incarnation, 'the incarnation must not change');
  invariant(
    previousState.clusterId === null || nextState.clusterId === previousState.clusterId,
    'the cluster ID must not change',
  );
  invariant(
    nextState.term >= previousState.term,
    `the term must not decrease from ${previousState.term} to ${nextState.term}`,
  );
  invariant(
    nextState.term > previousState.term || previousState.vote === null || nextState.vote === previousState.vote,
    `cannot vote twice in term ${nextState.term}`,
  );
  invariant(
    (nextState.configuration?.index ?? 0) >= (previousState.configuration?.index ?? 0),
    'the committed configuration index must not decrease',
  );
  invariant(
    nextState.formatLevel >= previousState.formatLevel &&
      nextState.formatLevelWritten >= previousState.formatLevelWritten,
    'the format level must not decrease',
  );
  invariant(
    nextState.modeEpoch >= previousState.modeEpoch,
    `the mode epoch must not decrease from ${previousState.modeEpoch} to ${nextState.modeEpoch}`,
  );
}

/** Slot layout: record length u32 | JSON record | zero padding. */
function encodeSlot({ counter, state, format }: HardStateGeneration, slot: Uint8Array): void {
  invariant(
    state.formatLevel <= state.formatLevelWritten,
    'the active format level must not exceed the written format level',
  );
  // An older binary that cannot read this state uses the `release` field to report which release is required.
  const release = firstReleaseByFormatLevel[state.formatLevelWritten];
  // Quorate 0.2 reads level 1 and requires the field `sealed`, which has no meaning.
  const legacyFields = state.formatLevelWritten < 2 ? { sealed: false } : {};
  const record = encodeJsonRecord({ format, counter, release, ...state, ...legacyFields });
  invariant(lengthBytes + record.length <= slot.length, 'hard state must fit into a slot');
  toDataView(slot).setUint32(0, record.length);
  slot.set(record, lengthBytes);
  slot.fill(0, lengthBytes + record.length);
}

type Slot = HardStateGeneration | 'empty' | 'damaged';

function readSlot(slot: Uint8Array, position: number, maxFormatLevel: number): Slot {
  if (slot.every((byte) => byte === 0)) return 'empty';
  try {
    const length = toDataView(slot).getUint32(0);
    const location = `hard state slot ${position}`;
    if (length > slot.length - lengthBytes) throw new CorruptionError(location, 'record length exceeds the slot size');
    const generation = decodeGeneration(slot.subarray(lengthBytes, lengthBytes + length), location, maxFormatLevel);
    return generation.counter % 2 === Math.floor(position / copyCount) ? generation : 'damaged';
  } catch (error) {
    if (error instanceof CorruptionError) return 'damaged';
    throw error;
  }
}

function decodeGeneration(record: Uint8Array, location: string, maxFormatLevel: number): HardStateGeneration {
  const fields = decodeJsonRecord(record, location);
  const { format, formatLevelWritten } = fields;
  const release = typeof fields['release'] === 'string' ? fields['release'] : undefined;
  if (typeof format === 'number' && format > prereleaseUpgradeFormat) {
    throw new UnsupportedFormatError(location, `hard-state format ${format}`, release);
  }
  if (typeof formatLevelWritten === 'number' && formatLevelWritten > maxFormatLevel) {
    throw new UnsupportedFormatError(location, `format level ${formatLevelWritten}`, release);
  }
  return {
    ...validateFields(counterField, fields, location),
    state: validateFields(hardState, fields, location),
    format: format === formatVersion ? formatVersion : prereleaseUpgradeFormat,
  };
}

function assessSlots(slots: readonly Slot[]): { newest: HardStateGeneration | null; problem: HardStateProblem } {
  const intactSlots = slots.filter((slot): slot is HardStateGeneration => typeof slot === 'object');
  const newest = intactSlots.reduce<HardStateGeneration | null>(
    (newestSoFar, slot) => (slot.counter > (newestSoFar?.counter ?? 0) ? slot : newestSoFar),
    null,
  );
  if (newest === null) return { newest, problem: slots.every((slot) => slot === 'empty') ? 'fresh' : 'unreadable' };
  const countCopies = (counter: number): number => intactSlots.filter((slot) => slot.counter === counter).length;
  const previousCounter = newest.counter - 1;
  if (previousCounter > 0 && countCopies(previousCounter) === 0) return { newest, problem: 'generation lost' };
  const isIntact = (counter: number): boolean =>
    countCopies(counter) === copyCount || wasWriteInterrupted(slots, counter);
  const areBothIntact = isIntact(newest.counter) && (previousCounter === 0 || isIntact(previousCounter));
  return { newest, problem: areBothIntact ? 'none' : 'copy damaged' };
}

/**
 * Whether a kill interrupted the write of this generation between its two copies. The kernel checks for SIGKILL between
 * the pages of a write, so the second slot may still have its previous contents.
 */
function wasWriteInterrupted(slots: readonly Slot[], counter: number): boolean {
  const [firstCopy, secondCopy] = slots.slice(copyCount * (counter % 2));
  if (typeof firstCopy !== 'object' || firstCopy.counter !== counter) return false;
  // Generations 1 and 2 are written to empty slots.
  return typeof secondCopy === 'object' ? secondCopy.counter < counter : secondCopy === 'empty' && counter <= 2;
}
