/** The JSON schema of a configuration, used in configuration entries, the base record and the hard state. */
import type { Configuration, IndexedConfiguration, Learner, LogIndex } from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import {
  dictionary,
  list,
  logIndex,
  nodeId,
  nullable,
  withDefault,
  type Read,
  type Reader,
  type ReadersOf,
  storedReplica,
  shape,
  string,
} from '../shape.ts';

export const configuration: Reader<Configuration> = shape({
  voters: list(storedReplica),
  outgoing: list(storedReplica),
  learners: list(shape({ replica: storedReplica, replaces: nullable(storedReplica) } satisfies ReadersOf<Learner>)),
  addresses: dictionary(nodeId, string),
} satisfies ReadersOf<Configuration>);

export const indexedConfiguration: Reader<IndexedConfiguration> = shape({ index: logIndex, configuration });

/**
 * The cluster and replica that `quorate recover` started from. It is stored in the configuration entry that the
 * recovery appends.
 */
export type RecoveryOrigin = Read<typeof recoveryOrigin>;
const recoveryOrigin = shape({ clusterId: string, replica: storedReplica });

/** The origin of a configuration entry. `previous` is the index of the preceding configuration. */
const entryOrigin = shape({ previous: logIndex, recovery: withDefault(recoveryOrigin, null) });

/** Encodes the payload of a configuration entry. */
export function encodeConfiguration(
  members: Configuration,
  previousIndex: LogIndex,
  recovery?: RecoveryOrigin,
): Uint8Array {
  return Buffer.from(JSON.stringify({ ...members, previous: previousIndex, ...(recovery && { recovery }) }), 'utf8');
}

/** Throws `CorruptionError` if the payload is malformed. */
export function decodeConfiguration(
  payload: Uint8Array,
): Read<typeof entryOrigin> & { readonly configuration: Configuration } {
  const location = 'configuration entry';
  const fields = parseJson(payload, location);
  return {
    configuration: validateFields(configuration, fields, location),
    ...validateFields(entryOrigin, fields, location),
  };
}
