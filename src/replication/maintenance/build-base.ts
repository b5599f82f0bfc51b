/**
 * Builds the base record for a trim: the snapshot metadata from which the trimmed log starts. It reflects the state as
 * of the last trimmed entry (rule E1 in docs/protocol.md). Only the format level may be newer.
 */
import type { IndexedConfiguration, Entry, LogBase, LogIndex } from '../../raft/types.ts';
import { decodeConfiguration } from '../../store/log/configuration-record.ts';
import { getPosition } from '../../store/log/entry.ts';

export interface BuildBaseOptions {
  /** Reads an entry above the current base. */
  readonly read: (index: LogIndex) => Promise<Entry>;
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
  const entry = await options.read(index);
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
async function findConfiguration(
  index: LogIndex,
  { read, base, configuration }: BuildBaseOptions,
): Promise<IndexedConfiguration> {
  const baseConfiguration: IndexedConfiguration = { index: base.configurationIndex, configuration: base.configuration };
  for (let current = configuration; ;) {
    if (current.index <= base.position.index) return baseConfiguration;
    if (current.index <= index) return current;
    const { previous } = decodeConfiguration((await read(current.index)).payload);
    if (previous <= base.position.index) return baseConfiguration;
    current = { index: previous, configuration: decodeConfiguration((await read(previous)).payload).configuration };
  }
}
