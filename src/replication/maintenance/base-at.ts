/** Makes the base for a trim up to an entry, as of that entry (rule E1). Only the format level may be newer. */
import type { IndexedConfiguration, Entry, LogBase, LogIndex } from '../../raft/types.ts';
import { decodeConfiguration } from '../../store/log/configuration-record.ts';
import { getPosition } from '../../store/log/entry.ts';

export interface BaseAtOptions {
  /** Reads an entry above the base. */
  readonly read: (index: LogIndex) => Promise<Entry>;
  /** Where the log begins now. */
  readonly base: LogBase;
  /** The newest configuration in the log, committed or not. */
  readonly configuration: IndexedConfiguration;
  readonly formatLevel: number;
}

/** `index` is applied, and above the base. Rejects as `read` does: with `NotInLogError` if it is trimmed by now. */
export async function baseAt(index: LogIndex, options: BaseAtOptions): Promise<LogBase> {
  const entry = await options.read(index);
  const inForce = await configurationAt(index, options);
  return {
    position: getPosition(entry),
    timeMs: entry.timeMs,
    configuration: inForce.configuration,
    configurationIndex: inForce.index,
    formatLevel: options.formatLevel,
  };
}

/** The configuration in force at `index`, searched from the newest down: each entry names the one before it. */
async function configurationAt(
  index: LogIndex,
  { read, base, configuration }: BaseAtOptions,
): Promise<IndexedConfiguration> {
  const inBase: IndexedConfiguration = { index: base.configurationIndex, configuration: base.configuration };
  for (let at = configuration; ;) {
    if (at.index <= base.position.index) return inBase;
    if (at.index <= index) return at;
    const { previous } = decodeConfiguration((await read(at.index)).payload);
    if (previous <= base.position.index) return inBase;
    at = { index: previous, configuration: decodeConfiguration((await read(previous)).payload).configuration };
  }
}
