/**
 * Builds the base record for a trim: the snapshot metadata from which the trimmed log starts. It reflects the state as
 * of the last trimmed entry (rule E1 in docs/protocol.md). Only the format level may be newer.
 */
import type { IndexedConfiguration, Entry, LogBase, LogIndex } from '../../raft/types.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import { decodeConfiguration } from '../../store/log/configuration-record.ts';
import { getPosition } from '../../store/log/entry.ts';

export interface BuildBaseOptions {
  readonly readRange: (first: LogIndex, last: LogIndex) => Promise<readonly Entry[]>;
  /** The current base. */
  readonly base: LogBase;
  /** The newest configuration in the log, whether or not it is committed. */
  readonly configuration: IndexedConfiguration;
  readonly formatLevel: number;
}

/**
 * Builds the base for a trim up to `index`, which must be applied and above the current base. Rejects with
 * `NotInLogError` if that entry has been trimmed in the meantime.
 */
export async function buildBase(index: LogIndex, options: BuildBaseOptions): Promise<LogBase> {
  const entry = await readEntry(index, options);
  const effectiveConfiguration = await findConfiguration(index, options);
  return {
    position: getPosition(entry),
    timeMs: entry.timeMs,
    configuration: effectiveConfiguration.configuration,
    configurationIndex: effectiveConfiguration.index,
    formatLevel: options.formatLevel,
  };
}

/** Finds the configuration in effect at `index`, by following each configuration entry's link to its predecessor. */
async function findConfiguration(index: LogIndex, options: BuildBaseOptions): Promise<IndexedConfiguration> {
  const { base, configuration } = options;
  const baseConfiguration: IndexedConfiguration = { index: base.configurationIndex, configuration: base.configuration };
  for (let current = configuration; ;) {
    if (current.index <= base.position.index) return baseConfiguration;
    if (current.index <= index) return current;
    const { previous } = decodeConfiguration((await readEntry(current.index, options)).payload);
    if (previous <= base.position.index) return baseConfiguration;
    const { payload } = await readEntry(previous, options);
    current = { index: previous, configuration: decodeConfiguration(payload).configuration };
  }
}

async function readEntry(index: LogIndex, { readRange }: BuildBaseOptions): Promise<Entry> {
  const [entry] = await readRange(index, index);
  if (entry === undefined) throw new NotInLogError(`entry ${index} is no longer in the log`);
  return entry;
}
