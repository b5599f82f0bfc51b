/**
 * Encodes the payload of a trim entry, which is the new base of the log (rule E1 in docs/protocol.md). The leader
 * computes the complete base as of that position, so every node installs an identical base, even one that has not seen
 * all earlier entries.
 */
import type { LogBase } from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import { logBase } from './base-record.ts';

export function encodeTrim(base: LogBase): Uint8Array {
  const { position, timeMs, configuration, configurationIndex, formatLevel, facts } = base;
  const fields = { position, timeMs, configuration, configurationIndex, formatLevel, facts };
  return Buffer.from(JSON.stringify(fields), 'utf8');
}

/** Throws `CorruptionError` if the payload is malformed. */
export function decodeTrim(payload: Uint8Array): LogBase {
  const location = 'trim entry';
  return validateFields(logBase, parseJson(payload, location), location);
}
