/**
 * Keeps the faults that this node has found across restarts: corrupt log entries, lost blocks of the local log, and
 * faulty archive files (rule F5 in docs/protocol.md). They have their own preallocated file, which can be written even
 * if the disk is full or the log's store is corrupt. Losing the file never stops the node.
 */
import { type FileFault, fileProblems } from '../../common/archive-faults.ts';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Disk } from '../../platform/platform.ts';
import { createMutex } from '../../platform/semaphore.ts';
import type { SlotFile } from '../../platform/slot-file.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { LogReader } from '../../store/log/log-reader.ts';
import { decodeJsonRecord, encodeJsonRecord, toDataView, validateFields } from '../../store/record.ts';
import { list, literal, logIndex, oneOf, optional, type Read, shape, string } from '../../store/shape.ts';
import { ignoreCorruption } from '../../store/storage-errors.ts';

/** Two copies that are written in turn, so that a crash leaves one intact. Each is a length and a JSON record. */
const layout = { slotBytes: 16_384, slotCount: 2 };
const lengthBytes = 4;
const maxStoredEntries = 100;
const maxStoredFiles = 100;

const faultRecord = shape({
  entries: list(logIndex),
  files: list(shape({ name: string, problem: oneOf(fileProblems), reason: string })),
  hasLostLocalBlocks: optional(literal(true)),
});
type FaultRecord = Read<typeof faultRecord>;

interface KnownFaultsOptions {
  readonly disk: Pick<Disk, 'openSlotFile'>;
  readonly logReader: Pick<LogReader, 'corruptIndexes' | 'reportCorruption'>;
  readonly logger: Logger;
}

export class KnownFaults {
  readonly #options: KnownFaultsOptions;
  readonly #withFileLock = createMutex();
  #file: SlotFile | null = null;
  #archiveFaults: readonly FileFault[] = [];
  /** Entries from the file that cannot be repaired yet, because they are not known to be committed. */
  #pendingEntries: readonly LogIndex[] = [];
  #savedJson = JSON.stringify({ entries: [], files: [] });
  #hasLostLocalBlocks = false;
  #isClosed = false;

  constructor(options: KnownFaultsOptions) {
    this.#options = options;
  }

  /** Never rejects. */
  async load(): Promise<void> {
    await this.#useFile(async (file) => {
      const [record] = (await file.read()).flatMap((slot) => decodeSlot(slot) ?? []);
      if (record === undefined) return;
      this.#pendingEntries = record.entries;
      this.#archiveFaults = record.files;
      this.#hasLostLocalBlocks = record.hasLostLocalBlocks === true;
      this.#savedJson = JSON.stringify(record);
    });
  }

  get corruptEntries(): readonly LogIndex[] {
    return [...this.#pendingEntries, ...this.#options.logReader.corruptIndexes];
  }

  /** Such a loss cannot be repaired, so it is reported until an operator deletes the file. */
  get hasLostLocalBlocks(): boolean {
    return this.#hasLostLocalBlocks;
  }

  recordLostLocalBlock(): void {
    this.#hasLostLocalBlocks = true;
    this.#saveChanges();
  }

  get archiveFaults(): readonly FileFault[] {
    return this.#archiveFaults;
  }

  /** If not all faults fit into the file, the first ones are kept. */
  setArchiveFaults(faults: readonly FileFault[]): void {
    this.#archiveFaults = faults.slice(0, maxStoredFiles);
    this.#saveChanges();
  }

  /** Resumes the repairs that a restart interrupted. A repair ends by itself if its entry turns out to be intact. */
  poll(commitIndex: LogIndex, lastIndex: LogIndex): void {
    for (const index of this.#pendingEntries)
      if (index <= commitIndex) this.#options.logReader.reportCorruption(index, 'it was corrupt before the restart');
    // The log may have been cut before a corrupt entry while the node was down.
    this.#pendingEntries = this.#pendingEntries.filter((index) => index > commitIndex && index <= lastIndex);
    this.#saveChanges();
  }

  async close(): Promise<void> {
    this.#saveChanges();
    this.#isClosed = true;
    await this.#withFileLock(() => this.#closeFile());
  }

  #saveChanges(): void {
    const record: FaultRecord = {
      entries: this.corruptEntries.slice(0, maxStoredEntries),
      files: this.#archiveFaults,
      ...(this.#hasLostLocalBlocks && { hasLostLocalBlocks: true }),
    };
    const json = JSON.stringify(record);
    if (json === this.#savedJson || this.#isClosed) return;
    this.#savedJson = json;
    void this.#useFile(async (file) => {
      // Skip a write that a later one supersedes.
      if (json !== this.#savedJson) return;
      const bytes = encodeSlot(record);
      for (let slot = 0; slot < layout.slotCount; slot += 1) await file.write(slot, bytes);
    });
  }

  #useFile(operation: (file: SlotFile) => Promise<void>): Promise<void> {
    const { disk, logger } = this.#options;
    return this.#withFileLock(async () => {
      try {
        await operation((this.#file ??= await disk.openSlotFile('faults', layout)));
      } catch (error) {
        logger.warn({ error: toError(error).message }, 'failed to access the list of known faults');
        // A handle rejects all writes after a failed one.
        await this.#closeFile();
      }
    });
  }

  async #closeFile(): Promise<void> {
    await this.#file?.close().catch(() => undefined);
    this.#file = null;
  }
}

function encodeSlot(faults: FaultRecord): Uint8Array {
  const record = encodeJsonRecord(faults);
  if (lengthBytes + record.length > layout.slotBytes)
    return encodeSlot({ ...faults, files: faults.files.slice(0, -1) });
  const slot = new Uint8Array(layout.slotBytes);
  toDataView(slot).setUint32(0, record.length);
  slot.set(record, lengthBytes);
  return slot;
}

/** Returns null if the slot is empty or corrupt. */
function decodeSlot(slot: Uint8Array): FaultRecord | null {
  const location = 'list of known faults';
  try {
    const record = slot.subarray(lengthBytes, lengthBytes + toDataView(slot).getUint32(0));
    return validateFields(faultRecord, decodeJsonRecord(record, location), location);
  } catch (error) {
    return ignoreCorruption(null)(error);
  }
}
