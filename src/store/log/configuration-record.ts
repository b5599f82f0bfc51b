/** Configurations as JSON: the payload of their entries, and a part of the base record and of the hard state. */
import type { Configuration, IndexedConfiguration, Learner, LogIndex } from '../../raft/types.ts';
import { parseJson, readFields } from '../record.ts';
import {
  dictionary,
  list,
  logIndex,
  nodeId,
  nullable,
  orElse,
  type Read,
  type Reader,
  type ReadersOf,
  storedReplica,
  shape,
  text,
} from '../shape.ts';

export const configuration: Reader<Configuration> = shape({
  voters: list(storedReplica),
  outgoing: list(storedReplica),
  learners: list(shape({ replica: storedReplica, replaces: nullable(storedReplica) } satisfies ReadersOf<Learner>)),
  addresses: dictionary(nodeId, text),
} satisfies ReadersOf<Configuration>);

export const configurationAt: Reader<IndexedConfiguration> = shape({ index: logIndex, configuration });

/** In the entry that `quorate recover` appends: the cluster and the replica that it was made from. */
export type RecoveryMark = Read<typeof recoveryMark>;
const recoveryMark = shape({ clusterId: text, replica: storedReplica });

/** Where the configuration of an entry comes from. `previous` is the index of the configuration before it. */
const provenance = shape({ previous: logIndex, recovery: orElse(recoveryMark, null) });

/** The payload of a configuration entry. */
export function encodeConfiguration(members: Configuration, previous: LogIndex, recovery?: RecoveryMark): Uint8Array {
  return Buffer.from(JSON.stringify({ ...members, previous, ...(recovery && { recovery }) }), 'utf8');
}

/** Throws `DamagedError` for a payload that no version writes. */
export function decodeConfiguration(
  payload: Uint8Array,
): Read<typeof provenance> & { readonly configuration: Configuration } {
  const where = 'a configuration entry';
  const fields = parseJson(payload, where);
  return { configuration: readFields(configuration, fields, where), ...readFields(provenance, fields, where) };
}
