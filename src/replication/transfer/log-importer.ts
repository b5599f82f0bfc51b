/**
 * Verifies the log chunks of a state transfer, and appends them to the log (rule P11 in docs/protocol.md). The order of
 * the writes leaves a valid data directory after a crash at any point:
 *
 *   term and format level -> journal copies -> packs or entries -> durable tail, commit index and configuration
 */
import { toError } from '../../common/errors.ts';
import type { Platform } from '../../platform/platform.ts';
import { invariant } from '../../raft/invariant.ts';
import { asTerm, type Entry, type LogPosition, type Term } from '../../raft/types.ts';
import type { BlockLog } from '../../store/log/block-log.ts';
import { decodeConfiguration } from '../../store/log/configuration-record.ts';
import { decodeVerifiedEntry, verifyEntry } from '../../store/log/entry.ts';
import type { HardState, HardStateFile } from '../../store/log/hard-state.ts';
import { getJournalKind } from '../../store/log/log-keys.ts';
import { createPackInfo } from '../../store/packs/pack-catalog.ts';
import { describePack } from '../../store/packs/pack-format.ts';
import { Pack } from '../../store/packs/pack.ts';
import type { PackCandidate, PackedLogStore } from '../../store/packs/packed-log-store.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { Chunk } from './chunk.ts';

export interface LogImporterOptions {
  readonly platform: Pick<Platform, 'codec' | 'executor' | 'random'>;
  readonly log: BlockLog;
  readonly packs: PackedLogStore;
  readonly hardState: HardStateFile;
}

/** One block is rebuilt from every Nth pack, to show that this binary reads the donor's packs correctly. */
const samplePackInterval = 16;

export class LogImporter {
  readonly #options: LogImporterOptions;
  /** The newest configuration entry in the log, unless the hard state or the base already has it. */
  #configurationEntry: Entry | undefined;
  #packCount = 0;

  constructor(options: LogImporterOptions) {
    this.#options = options;
    // After a crash, the log can be one chunk ahead of the hard state.
    this.#configurationEntry = options.log.recoveryResult.configurations.at(-1);
  }

  get #state(): HardState {
    const { state } = this.#options.hardState;
    invariant(state !== null, 'a state transfer requires a hard state');
    return state;
  }

  /** Rejects with `CorruptionError` if the chunk is invalid. Any other error is a failure of this node's disk. */
  async append({ header, parts }: Chunk<'log'>): Promise<void> {
    const { log } = this.#options;
    await this.#adoptTermAndFormatLevel(header);
    if (header.base.position.index > log.last.index) await log.adoptBase(header.base);
    else if (parts.length === 0) throw new CorruptionError('transferred chunk', 'it has no entries');
    else if (header.form === 'packs') await this.#appendPacks(parts, header.term);
    else await this.#appendEntries(parts, header.term);
    await this.#recordTail();
  }

  /** A replica that knows an entry to be committed must reject the leaders of all terms before that commit. */
  async #adoptTermAndFormatLevel({ term, formatLevel }: Chunk<'log'>['header']): Promise<void> {
    const state = this.#state;
    const highestLevel = Math.max(state.formatLevel, formatLevel);
    if (state.isTransferring === true && state.term >= term && state.formatLevel === highestLevel) return;
    await this.#options.hardState.write({
      ...state,
      isTransferring: true,
      term: asTerm(Math.max(state.term, term)),
      formatLevel: highestLevel,
      formatLevelWritten: Math.max(state.formatLevelWritten, formatLevel),
    });
  }

  async #appendEntries(records: readonly Uint8Array[], term: Term): Promise<void> {
    const { log } = this.#options;
    const entries = records.map((record) => decodeVerifiedEntry(record, 'transferred entry'));
    verifyChain(log.last, entries, term);
    log.stage({ sequence: 1, truncateFrom: null, entries });
    while (log.hasStagedWrites) await log.flush();
    this.#trackConfiguration(entries);
  }

  async #appendPacks(records: readonly Uint8Array[], term: Term): Promise<void> {
    const { log, packs } = this.#options;
    const candidates: (PackCandidate & { readonly controlEntries: readonly Entry[] })[] = [];
    for (const record of records)
      candidates.push(await this.#verifyPack(record, candidates.at(-1)?.info.end ?? log.last, term));
    for (const entry of candidates.flatMap(({ controlEntries }) => controlEntries))
      if (getJournalKind(entry) !== null) await log.journal.put(entry);
    packs.beginPacking({ first: log.last.index, last: candidates.at(-1)?.info.last ?? log.last.index });
    const failure = await packs.install(candidates).then(() => null, toError);
    // The packs before a failure are installed, and therefore part of the log.
    for (const { info, controlEntries } of candidates) {
      if (packs.catalog.find(info.first) === null) break;
      log.extendOverPack(info);
      this.#trackConfiguration(controlEntries);
    }
    if (failure === null) return;
    await this.#recordTail();
    throw new Error(`failed to install a pack: ${failure.message}`, { cause: failure });
  }

  async #verifyPack(
    record: Uint8Array,
    previous: LogPosition,
    term: Term,
  ): Promise<PackCandidate & { readonly controlEntries: readonly Entry[] }> {
    const { platform, packs } = this.#options;
    const pack = new Pack(record, platform.codec);
    const table = await platform.executor.run(pack.readEntryTable());
    verifyChain(previous, table, term);
    const controlEntries = table.filter((entry) => 'payload' in entry);
    for (const entry of controlEntries) verifyEntry(entry);
    const blocks = table.filter(({ kind }) => kind === 'block');
    const isSampled = blocks.length > 0 && this.#packCount % samplePackInterval === 0;
    const sample = isSampled ? blocks[platform.random.below(blocks.length)] : undefined;
    if (sample !== undefined) await packs.packStore.rebuild(pack, sample.index, sample.index);
    if (blocks.length > 0) this.#packCount += 1;
    const verify = async (storedRecord: Uint8Array): Promise<void> => {
      if (Buffer.compare(storedRecord, record) !== 0)
        throw new Error(`the disk returned different bytes for the ${describePack(pack)}`);
    };
    return { info: createPackInfo(table, pack.sizes), record, verify, controlEntries };
  }

  #trackConfiguration(entries: readonly Entry[]): void {
    this.#configurationEntry = entries.findLast(({ kind }) => kind === 'configuration') ?? this.#configurationEntry;
  }

  /** Startup does not search committed entries for configurations, so the hard state must have the newest one. */
  async #recordTail(): Promise<void> {
    const { log, hardState } = this.#options;
    const [state, entry] = [this.#state, this.#configurationEntry];
    const configuration =
      entry !== undefined && entry.index > (state.configuration?.index ?? 0)
        ? { index: entry.index, configuration: decodeConfiguration(entry.payload).configuration }
        : state.configuration;
    await hardState.write({ ...state, promised: log.durable, commit: log.durable.index, configuration });
  }
}

/** Throws `CorruptionError` unless the entries continue the log at `end`, with ascending terms up to `maxTerm`. */
function verifyChain(end: LogPosition, entries: readonly Omit<Entry, 'payload'>[], maxTerm: Term): void {
  let previous = end;
  for (const entry of entries) {
    const isChained = entry.index === previous.index + 1 && entry.previousHash === previous.hash;
    if (!isChained || entry.term < previous.term || entry.term > maxTerm)
      throw new CorruptionError(`transferred entry ${entry.index}`, `it does not follow entry ${previous.index}`);
    previous = entry;
  }
}
